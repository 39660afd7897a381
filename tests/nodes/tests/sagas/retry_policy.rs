//! A step with a retry policy of its own.

use std::sync::OnceLock;

use catga::RootKeys;
use catga::resilience::{Rate, Retry};
use catga_tests::office::*;
use catga_vocabulary::CallSite;

#[test]
fn a_step_ends_after_its_last_attempt_and_is_compensated_by_the_policy_of_the_node() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let retry = Retry::new(3, SECOND);
            let call = saga.run("a", || partner.call("a")).compensate(tell("undo a"));
            let answers = [
                call.retry(retry).await,
                saga.send(tell("b")).retry(Retry::new(1, SECOND)).await,
                saga.send(note("c")).compensate(tell("undo c")).retry(retry).await,
            ];
            for answer in answers {
                assert_eq!(code(&answer), Some(FaultCode::StepTimedOut));
                let message = answer.expect_err("given up").to_string();
                assert!(
                    message.contains("last attempt") && message.contains("is down"),
                    "{message}"
                );
            }
            ok("gave up")
        });
        let app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["a", "b", "c", "undo a"]);
        app.begin().await;
        app.pass(MINUTE).await;
        assert_eq!(app.answer().await, ok("gave up"));
        let calls = app.partner.calls();
        assert_eq!(calls[..4], ["a", "a", "a", "b"]);
        assert!(calls.len() > 10 && calls[4..].iter().all(|it| it == "undo a"), "{calls:?}");
        assert!(app.notes().await.is_empty());
    });
}

#[test]
fn the_attempts_and_the_delays_outlast_restarts_and_the_retry_period() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let retry = Retry::new(4, 10 * MINUTE).delay_max(20 * MINUTE);
            saga.run("a", || partner.call("a")).retry(retry).await.or_else(|_| ok("gave up"))
        });
        let mut app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["a"]);
        app.begin().await;
        let mut minutes_of_attempts = vec![0];
        for minute in 1..60 {
            app.pass(MINUTE).await;
            if minute % 4 == 0 {
                app.restart().await;
            }
            minutes_of_attempts.resize(app.partner.calls().len(), minute);
        }
        let delays: Vec<_> = minutes_of_attempts.windows(2).map(|it| it[1] - it[0]).collect();
        assert!(matches!(delays[..], [4..=11, 9..=21, 9..=21]), "{delays:?}");
        assert_eq!(app.answer().await, ok("gave up"));
    });
}

#[test]
fn a_reply_a_rejection_or_the_time_limit_ends_the_attempts() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let retry = Retry::new(100, 10 * SECOND);
            assert_eq!(saga.run("no", || partner.call("no")).retry(retry).await, REFUSED);
            let late = saga.run("a", || partner.call("a")).retry(retry).within(4 * SECOND).await;
            assert!(late.expect_err("late").to_string().contains("in time"));
            saga.run("b", || partner.call("b")).retry(retry).await
        });
        let app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["a", "b"]);
        app.begin().await;
        app.pass(5 * SECOND).await;
        app.partner.fail_only(&[]);
        assert_eq!(app.answer().await, ok("b"));
        assert_eq!(app.partner.calls(), ["no", "a", "b", "b"]);
    });
}

#[test]
fn many_parallel_steps_get_exactly_their_attempts_without_a_delay() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let retry = Retry::new(3, Duration::ZERO);
            let step = |item: u32| saga.run(&item, || partner.call("a")).retry(retry);
            let answers = join_all((0..1000).map(step)).await;
            Ok(answers.iter().filter(|it| it.is_err()).count().to_string())
        });
        let app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["a"]);
        assert_eq!(app.answer().await, ok("1000"));
        assert_eq!(app.partner.calls().len(), 3000);
    });
}

#[test]
fn a_release_gives_a_failing_step_a_policy() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| saga.run("a", || partner.call("a")).await);
        let mut app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["a"]);
        app.begin().await;
        app.pass(MINUTE).await;
        let before = app.partner.calls().len();
        app.release(function!(|saga, partner, _| {
            let step = saga.run("a", || partner.call("a"));
            step.retry(Retry::new(3, SECOND)).await.or_else(|_| ok("gave up"))
        }))
        .await;
        assert_eq!(app.answer().await, ok("gave up"));
        assert_eq!(app.partner.calls().len(), before + 1);
    });
}

#[test]
fn a_policy_that_cannot_be_followed_pauses_the_saga() {
    let child = function!(|saga, _, _| saga.send(Flow { number: 1 }).retry(Retry::default()).await);
    let endless = function!(|saga, _, _| {
        saga.send(tell("a")).retry(Retry::default().delay_max(Duration::MAX)).await
    });
    for (function, why) in [(child, "is a saga, which runs once"), (endless, "the limit is 100")] {
        run(1, async |host| {
            let app = TestApp::start(&host, function).await;
            app.begin().await;
            app.assert_blocked(SagaState::Paused, why).await;
        });
    }
}

#[test]
fn a_postponed_attempt_counts_and_the_next_one_waits_for_the_guard() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let call = || async {
                CallSite::postpone(MINUTE); // as an open circuit breaker does
                partner.call("a").await
            };
            saga.run("a", call).retry(Retry::new(2, SECOND)).await.or_else(|_| ok("gave up"))
        });
        let app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["a"]);
        app.begin().await;
        app.pass(50 * SECOND).await;
        assert_eq!(app.partner.calls().len(), 1);
        assert_eq!(app.answer().await, ok("gave up"));
        assert_eq!(app.partner.calls().len(), 2);
    });
}

#[test]
fn an_outage_of_the_node_uses_up_no_attempt() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let outage = |_| Fault::new(FaultCode::ProjectionQuarantined, "no view").into();
            let call = || async { partner.call("a").await.map_err(outage) };
            saga.run("a", call).retry(Retry::new(2, SECOND)).await
        });
        let app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["a"]);
        app.begin().await;
        app.pass(20 * MINUTE).await;
        app.partner.fail_only(&[]);
        assert_eq!(app.answer().await, ok("a"));
    });
}

#[test]
fn an_overload_of_the_node_uses_up_no_attempt_until_the_retry_period_ends() {
    for (minutes, answer) in [(9, "a"), (11, "gave up")] {
        run(1, async |host| {
            let function = function!(|saga, partner, _| {
                let overload = |_| Fault::no_room("the node is full").into();
                let call = || async { partner.call("a").await.map_err(overload) };
                let reply: Reply = saga.run("a", call).retry(Retry::new(2, SECOND)).await;
                reply.or_else(|_| ok("gave up"))
            });
            let app = TestApp::start(&host, function).await;
            app.partner.fail_only(&["a"]);
            app.begin().await;
            app.pass(minutes * MINUTE).await;
            app.partner.fail_only(&[]);
            assert_eq!(app.answer().await, ok(answer));
        });
    }
}

#[test]
fn the_wait_for_a_turn_at_a_guard_uses_up_no_attempt() {
    static GUARD: OnceLock<Outside<Failure<Refused>>> = OnceLock::new();
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let guard = GUARD.get().expect("the node has started");
            let call = move || async move { Ok(guard.call(|| partner.call("a")).await?) };
            let step = |item: u32| saga.run(&item, call).retry(Retry::new(1, SECOND));
            let answers: Vec<Reply> = join_all((0..10).map(step)).await;
            Ok(answers.iter().flatten().count().to_string())
        });
        let app = TestApp::start_with(&host, function, |builder| {
            builder.personal_data(RootKeys::random()).service(|wiring| {
                GUARD.get_or_init(|| wiring.outside("bank").rate(Rate::per_minute(2)));
                Idle
            })
        })
        .await;
        assert_eq!(app.answer().await, ok("10"));
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "rest")]
struct Rest {}

struct Idle;

#[service]
impl Idle {
    async fn rest(&self, _cmd: Rest) -> Answer<()> {
        Ok(())
    }
}
