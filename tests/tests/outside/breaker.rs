use crate::fixture::*;

#[test]
fn five_failures_open_the_breaker_for_a_minute() {
    with(
        |bank| bank.breaker(is_outage),
        async |rig| {
            rig.fail(4).await;
            assert_eq!(rig.node.health().degraded, [""; 0]);
            rig.fail(1).await;
            let (fault, _) = rig.fault().await;
            assert_eq!(fault.code(), FaultCode::DependencyUnavailable);
            assert_eq!((fault.retry_after(), rig.calls()), (Some(MINUTE), 5));
            let health = rig.node.health();
            assert!(health.ready);
            assert_eq!(
                health.degraded,
                [
                    "the circuit breaker of `bank` is open after 5 failures in a row; last error: connection refused"
                ]
            );
            rig.assert_metric(r#"catga_outside_breaker_open{name="bank"} 1"#);
            rig.assert_metric(r#"catga_outside_rejected_total{name="bank",reason="breaker"} 1"#);

            rig.set_error(None);
            rig.host.advance(59 * SECOND).await;
            assert_eq!(rig.fault().await.0.retry_after(), Some(SECOND));
            rig.host.advance(SECOND).await;
            assert_eq!(rig.charge().await, Ok(()));
            assert_eq!(rig.node.health().degraded, [""; 0]);
            rig.assert_metric(r#"catga_outside_breaker_open{name="bank"} 0"#);
            rig.fail(5).await;
        },
    );
}

#[test]
fn one_call_probes_and_its_failure_opens_the_breaker_again() {
    with(
        |bank| bank.breaker_with(Breaker::new(2, HOUR), is_outage),
        async |rig| {
            rig.fail(2).await;
            rig.host.advance(HOUR).await;
            rig.bank.state().latency = MINUTE;
            join_all((0..10).map(|_| rig.fault())).await;
            assert_eq!((rig.calls(), rig.fault().await.0.retry_after()), (3, Some(HOUR)));
        },
    );
}

#[test]
fn declined_cards_are_answers() {
    with(
        |bank| bank.breaker(is_outage),
        async |rig| {
            for (failures, pause) in [(4, MS), (5, MINUTE)] {
                rig.fail(failures).await;
                rig.host.advance(pause).await;
                rig.set_error(Some(BankError::Declined));
                for _ in 0..10 {
                    assert!(rig.fault().await.0.message().ends_with("card declined"));
                }
            }
        },
    );
}

#[test]
fn short_deadlines_of_callers_do_not_open_the_breaker_or_block_its_probe() {
    with(
        |bank| bank.breaker(is_outage),
        async |rig| {
            rig.bank.state().latency = SECOND;
            for _ in 0..10 {
                assert!(rig.node.send(Charge(0)).deadline(MS).await.is_err());
            }
            rig.fail(5).await;
            rig.host.advance(MINUTE).await;
            rig.set_error(None);
            assert!(rig.node.send(Charge(0)).deadline(MS).await.is_err());
            assert_eq!((rig.charge().await, rig.calls()), (Ok(()), 17));
        },
    );
}

#[test]
fn a_call_from_before_the_outage_does_not_close_the_breaker() {
    with(
        |bank| bank.breaker(is_outage),
        async |rig| {
            rig.bank.state().latency = 5 * SECOND;
            let outage = async {
                rig.bank.state().latency = Duration::ZERO;
                rig.fail(5).await;
            };
            assert_eq!(join(rig.charge(), outage).await.0, Ok(()));
            assert_eq!(rig.fault().await.0.retry_after(), Some(55 * SECOND));
        },
    );
}

#[test]
fn retries_end_when_the_breaker_opens() {
    with(
        |bank| bank.retry(is_outage).breaker_with(Breaker::new(1, MINUTE), is_outage),
        async |rig| {
            rig.set_error(Some(BankError::Down));
            assert_eq!((rig.fault().await.1, rig.calls()), (Duration::ZERO, 1));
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
