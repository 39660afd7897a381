use crate::outside::fixture::*;

#[test]
fn five_failures_open_the_breaker_for_a_minute() {
    with(
        |bank| bank.breaker(is_outage),
        async |app| {
            app.fail(4).await;
            assert_eq!(app.node.health().degraded, [""; 0]);
            app.fail(1).await;
            let (fault, _) = app.fault().await;
            assert_eq!(fault.code(), FaultCode::DependencyUnavailable);
            assert_eq!((fault.retry_after(), app.calls()), (Some(MINUTE), 5));
            let health = app.node.health();
            assert!(health.ready);
            assert_eq!(
                health.degraded,
                [
                    "the circuit breaker of `bank` is open after 5 failures in a row; last error: connection refused"
                ]
            );
            app.assert_metric(r#"catga_outside_breaker_open{name="bank"} 1"#);
            app.assert_metric(r#"catga_outside_rejected_total{name="bank",reason="breaker"} 1"#);

            app.set_error(None);
            app.host.advance(59 * SECOND).await;
            assert_eq!(app.fault().await.0.retry_after(), Some(SECOND));
            app.host.advance(SECOND).await;
            assert_eq!(app.charge().await, Ok(()));
            assert_eq!(app.node.health().degraded, [""; 0]);
            app.assert_metric(r#"catga_outside_breaker_open{name="bank"} 0"#);
            app.fail(5).await;
        },
    );
}

#[test]
fn one_call_probes_and_its_failure_opens_the_breaker_again() {
    with(
        |bank| bank.breaker_with(Breaker::new(2, HOUR), is_outage),
        async |app| {
            app.fail(2).await;
            app.host.advance(HOUR).await;
            app.bank.state().latency = MINUTE;
            join_all((0..10).map(|_| app.fault())).await;
            assert_eq!((app.calls(), app.fault().await.0.retry_after()), (3, Some(HOUR)));
        },
    );
}

#[test]
fn declined_cards_are_answers() {
    with(
        |bank| bank.breaker(is_outage),
        async |app| {
            for (failures, pause) in [(4, MS), (5, MINUTE)] {
                app.fail(failures).await;
                app.host.advance(pause).await;
                app.set_error(Some(BankError::Declined));
                for _ in 0..10 {
                    assert!(app.fault().await.0.message().ends_with("card declined"));
                }
            }
        },
    );
}

#[test]
fn short_deadlines_of_callers_do_not_open_the_breaker_or_block_its_probe() {
    with(
        |bank| bank.breaker(is_outage),
        async |app| {
            app.bank.state().latency = SECOND;
            for _ in 0..10 {
                assert!(app.node.send(Charge(0)).deadline(MS).await.is_err());
            }
            app.fail(5).await;
            app.host.advance(MINUTE).await;
            app.set_error(None);
            assert!(app.node.send(Charge(0)).deadline(MS).await.is_err());
            assert_eq!((app.charge().await, app.calls()), (Ok(()), 17));
        },
    );
}

#[test]
fn a_call_from_before_the_outage_does_not_close_the_breaker() {
    with(
        |bank| bank.breaker(is_outage),
        async |app| {
            app.bank.state().latency = 5 * SECOND;
            let outage = async {
                app.bank.state().latency = Duration::ZERO;
                app.fail(5).await;
            };
            assert_eq!(join(app.charge(), outage).await.0, Ok(()));
            assert_eq!(app.fault().await.0.retry_after(), Some(55 * SECOND));
        },
    );
}

#[test]
fn retries_end_when_the_breaker_opens() {
    with(
        |bank| bank.retry(is_outage).breaker_with(Breaker::new(1, MINUTE), is_outage),
        async |app| {
            app.set_error(Some(BankError::Down));
            assert_eq!((app.fault().await.1, app.calls()), (Duration::ZERO, 1));
        },
    );
}

struct Idle;

#[service]
impl Idle {
    async fn charge(&self, _cmd: Charge) -> Answer<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn guards_of_one_name_share_the_breaker() {
    let (sender, guards) = std::sync::mpsc::channel::<Guard>();
    let builder = Catga::builder().service(move |n| {
        for name in ["bank", "bank", "mail"] {
            let guard = n.outside(name).breaker_with(Breaker::new(1, MINUTE), is_outage);
            sender.send(guard).expect("the test receives");
        }
        Idle
    });
    let _node = builder.start().await.expect("equal values do not conflict");
    let mut called = Vec::new();
    for guard in guards.try_iter() {
        let answer = guard.call(async || Err::<(), _>(BankError::Down)).await;
        called.push(matches!(answer, Err(OutsideError::Failed(_))));
    }
    assert_eq!(called, [true, false, true]);
}

#[tokio::test]
async fn two_values_of_a_shared_setting_prevent_the_start() {
    let builder = Catga::builder().service(|n| {
        let _: [Guard; 2] = [5, 6].map(|rate| n.outside("bank").rate(Rate::per_second(rate)));
        Idle
    });
    let error = builder.start().await.expect_err("two rates").to_string();
    assert!(
        error.contains("bank") && error.contains("different values with `.rate(…)`"),
        "{error}"
    );
}
