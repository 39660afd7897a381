//! Deliveries, sends and steps, which the node retries.

use catga::Limits;
use catga::status::SubscriberState;
use catga_fuzz::by_tier;

use crate::outside::fixture::*;

#[derive(Clone, Copy, Debug)]
enum Job {
    ClusterSubscriber,
    NodeSubscriber,
    Send,
    SagaCall,
    SagaCommand,
}

const JOBS: [Job; 5] =
    [Job::ClusterSubscriber, Job::NodeSubscriber, Job::Send, Job::SagaCall, Job::SagaCommand];

async fn begin(app: &TestApp, job: Job, order: u32) {
    let node = &app.node;
    match job {
        Job::ClusterSubscriber => {
            node.publish(Placed { order, charges: 1 }).await.expect("recorded")
        }
        Job::NodeSubscriber => node.publish(Shipped { order }).await.expect("recorded"),
        Job::Send => node.send(ChargeBySend(order)).await.expect("recorded"),
        Job::SagaCall | Job::SagaCommand => {
            let saga = ChargeBySaga { order, by_command: matches!(job, Job::SagaCommand) };
            // The saga goes on after the deadline of its caller.
            let _ = node.send(saga).deadline(MS).await;
        }
    }
}

#[track_caller]
fn assert_each_charged_once(app: &TestApp, job: Job, orders: u32) {
    let mut charged = app.bank.state().charged.clone();
    charged.sort_unstable();
    assert_eq!(charged, Vec::from_iter(0..orders), "{job:?}");
    assert_eq!(app.node.health().degraded, [""; 0], "{job:?}");
}

#[test]
fn a_job_is_retried_by_the_node_and_not_by_the_guard() {
    for job in JOBS {
        with(
            |bank| bank.retry(is_outage),
            async |app| {
                app.set_error(Some(BankError::Down));
                begin(app, job, 0).await;
                app.host.advance(800 * MS).await;
                // The delays of the node begin at 100 ms, and those of the guard at 1 s or more.
                assert!(app.calls() >= 4, "{job:?}: {:?}", app.gaps());
            },
        );
    }
}

#[test]
fn an_outage_of_two_retry_periods_makes_no_dead_letter_and_pauses_nothing() {
    /// With an hour between two probes, the retry period is the default of a day.
    fn pause() -> Duration {
        by_tier(10 * MINUTE, HOUR)
    }
    for job in JOBS {
        let mut limits = Limits::default();
        limits.retry_period = 24 * pause();
        with_limits(
            limits,
            |bank| bank.breaker_with(Breaker::new(5, pause()), is_outage),
            async |app| {
                app.set_error(Some(BankError::Down));
                for order in 0..3 {
                    begin(app, job, order).await;
                }
                app.host.advance(48 * pause() + MINUTE).await;
                assert_eq!(app.calls(), 5 + 48, "{job:?}: one probe after each pause");
                let mut codes: Vec<_> =
                    app.node.health().findings.iter().map(|it| it.code).collect();
                codes.retain(|code| !code.starts_with("work-") && *code != "delivery-failing");
                assert_eq!(codes, ["breaker-open"], "{job:?}");
                app.set_error(None);
                app.host.advance(HOUR).await;
                assert_each_charged_once(app, job, 3);
            },
        );
    }
}

#[test]
fn a_subscriber_at_an_open_breaker_uses_no_attempt_and_does_not_delay_the_shutdown() {
    with(
        |bank| bank.breaker(is_outage),
        async |app| {
            app.fail(5).await;
            begin(app, Job::ClusterSubscriber, 0).await;
            begin(app, Job::NodeSubscriber, 1).await;
            app.host.advance(HOUR + SECOND).await;
            for status in app.node.subscribers() {
                let is_waiting =
                    matches!(status.state, SubscriberState::Retrying { attempts: 0, .. });
                assert!(is_waiting || status.deferred == 1, "{status:?}");
            }
        },
    );
}

#[test]
fn an_answer_that_a_subscriber_cannot_process_still_makes_a_dead_letter() {
    with(
        |bank| bank.breaker(is_outage),
        async |app| {
            app.set_error(Some(BankError::Declined));
            begin(app, Job::ClusterSubscriber, 0).await;
            app.host.advance(10 * MINUTE).await;
            assert_eq!((app.node.subscribers()[0].dead_letters, app.calls()), (1, 10));
        },
    );
}

#[test]
fn jobs_run_at_the_rate_without_failing() {
    for job in JOBS {
        with(
            |bank| bank.rate(Rate::per_minute(1)),
            async |app| {
                for order in 0..8 {
                    begin(app, job, order).await;
                }
                app.host.advance(8 * MINUTE).await;
                assert_each_charged_once(app, job, 8);
                assert!(
                    app.gaps().iter().all(|gap| *gap > 59 * SECOND),
                    "{job:?}: {:?}",
                    app.gaps()
                );
                // A backlog that came back all at once would be refused 28 times. A parked job may be refused again, if
                // the scanner returns for another job of the same millisecond.
                let text = app.node.metrics_text();
                let series = r#"catga_outside_rejected_total{name="bank",reason="rate"} "#;
                let refusals = text.lines().find_map(|line| line.strip_prefix(series));
                let refusals: u32 = refusals.expect("a metric").parse().expect("a number");
                assert!((7..=14).contains(&refusals), "{job:?}: {refusals}");
            },
        );
    }
}

#[test]
fn a_delivery_with_more_calls_than_the_burst_completes() {
    with(
        |bank| bank.rate(Rate::per_minute(1)),
        async |app| {
            app.node.publish(Placed { order: 0, charges: 3 }).await.expect("recorded");
            app.host.advance(10 * MINUTE).await;
            assert_eq!(app.gaps(), [MINUTE, MINUTE]);
        },
    );
}

#[test]
fn jobs_that_open_the_breaker_leave_a_probe_to_others() {
    for job in [Job::ClusterSubscriber, Job::Send, Job::SagaCall] {
        with(
            |bank| bank.breaker_with(Breaker::new(3, MINUTE), is_outage),
            async |app| {
                for order in [POISON, POISON + 1, POISON + 2, 1] {
                    begin(app, job, order).await;
                    app.host.advance(SECOND).await;
                }
                app.host.advance(HOUR).await;
                assert_eq!(app.bank.state().charged, [1], "{job:?}");
            },
        );
    }
}

#[test]
fn a_deferred_event_gets_a_probe_and_can_be_skipped() {
    with(
        |bank| bank.breaker_with(Breaker::new(1, MINUTE), is_outage),
        async |app| {
            app.fail(1).await;
            begin(app, Job::ClusterSubscriber, POISON).await;
            begin(app, Job::ClusterSubscriber, 1).await;
            app.host.advance(HOUR).await;
            app.set_error(None);
            app.host.advance(HOUR).await;
            assert_eq!(app.bank.state().charged, [1]);
            assert!(app.node.skip_event("placed"));
            app.host.advance(SECOND).await;
            assert_eq!(app.node.subscribers()[0].dead_letters, 1);
        },
    );
}

#[test]
fn an_operator_skips_an_event_that_keeps_the_breaker_open() {
    for (job, name) in [(Job::ClusterSubscriber, "placed"), (Job::NodeSubscriber, "shipped")] {
        with(
            |bank| bank.breaker_with(Breaker::new(1, MINUTE), is_outage),
            async |app| {
                begin(app, job, POISON).await;
                begin(app, job, 1).await;
                app.host.advance(SECOND).await;
                assert!(app.node.skip_event(name));
                app.host.advance(2 * MINUTE).await;
                assert_eq!(app.bank.state().charged, [1]);
                assert!(!app.node.skip_event(name));
            },
        );
    }
}

#[test]
fn a_job_that_other_calls_keep_from_its_turn_is_a_finding() {
    for job in JOBS {
        with(
            |bank| bank.concurrency(1, 0),
            async |app| {
                app.bank.state().latency = 1777 * MS;
                let callers = async {
                    for _ in 0..50 {
                        app.charge().await.expect("it is first");
                    }
                };
                join(callers, begin(app, job, 1)).await;
                let findings = app.node.health().findings;
                assert!(findings.iter().any(|it| it.code.starts_with("work-")), "{job:?}");
                app.host.advance(MINUTE).await;
                assert_eq!(app.node.health().degraded, [""; 0], "{job:?}");
            },
        );
    }
}

#[test]
fn a_backlog_at_a_low_rate_is_no_finding() {
    for job in [Job::Send, Job::SagaCall] {
        with(
            |bank| bank.rate(Rate::per_hour(20).burst(1)),
            async |app| {
                for order in 0..40 {
                    begin(app, job, order).await;
                    app.host.advance(10 * SECOND).await;
                    assert_eq!(app.node.health().degraded, [""; 0], "{job:?}");
                }
            },
        );
    }
}
