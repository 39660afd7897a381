use crate::outside::fixture::*;

async fn successes(app: &TestApp, calls: usize) -> usize {
    join_all((0..calls).map(|_| app.charge())).await.iter().flatten().count()
}

#[test]
fn a_hundred_calls_run_at_once_and_a_thousand_wait() {
    with(
        |bank| bank,
        async |app| {
            app.bank.state().latency = 500 * MS;
            let meanwhile = async {
                app.host.advance(MS).await;
                assert_eq!(app.calls(), 100);
                app.assert_metric(r#"catga_outside_waiting{name="bank"} 1000"#);
                let warning = "1000 calls of `bank` are waiting; the limit is 1000";
                assert_eq!(app.node.health().degraded, [warning]);
                let (fault, took) = app.fault().await;
                assert_eq!(
                    (fault.code(), took),
                    (FaultCode::DependencyUnavailable, Duration::ZERO)
                );
            };
            assert_eq!(join(successes(app, 1200), meanwhile).await.0, 1100);
            app.assert_metric(r#"catga_outside_waiting{name="bank"} 0"#);
        },
    );
}

#[test]
fn a_call_waits_in_the_queue_for_the_time_of_an_attempt() {
    with(
        |bank| bank.concurrency(1, 50),
        async |app| {
            app.bank.state().latency = 4 * SECOND;
            assert_eq!(successes(app, 10).await, 3);
        },
    );
}

#[test]
fn the_program_can_raise_the_concurrency_and_do_without_a_queue() {
    with(
        |bank| bank.concurrency(150, 0),
        async |app| {
            app.bank.state().latency = SECOND;
            assert_eq!(successes(app, 200).await, 150);
        },
    );
}

#[test]
fn the_default_rate_is_a_hundred_a_second_with_a_burst_of_two_hundred() {
    with(
        |bank| bank.rate(Rate::default()),
        async |app| {
            for (pause, allowed) in [(MS, 200), (SECOND, 100), (HOUR, 200)] {
                app.host.advance(pause).await;
                assert_eq!(successes(app, 300).await, allowed);
            }
            let (fault, _) = app.fault().await;
            assert_eq!(fault.code(), FaultCode::DependencyUnavailable);
            assert_eq!(fault.retry_after(), Some(10 * MS));
        },
    );
}

#[test]
fn a_command_that_has_charged_is_never_reported_as_not_executed() {
    with(
        |bank| bank.rate(Rate::per_hour(1)),
        async |app| {
            app.bank.state().latency = MS;
            let outcome = async |command: ChargeAfter| {
                let answer = app.node.send(command).await;
                let fault = answer.expect_err("the rate is reached").into_fault();
                assert_eq!(fault.code(), FaultCode::DependencyUnavailable);
                fault.outcome()
            };
            for command in [ChargeAfter::Call, ChargeAfter::Command, ChargeAfter::DroppedCommand] {
                app.host.advance(HOUR).await;
                assert_eq!(outcome(command).await, Outcome::Unknown);
            }
            assert_eq!(outcome(ChargeAfter::Event).await, Outcome::Unknown);
            assert_eq!(outcome(ChargeAfter::Call).await, Outcome::NotExecuted);
            assert_eq!(outcome(ChargeAfter::Command).await, Outcome::NotExecuted);
        },
    );
}
