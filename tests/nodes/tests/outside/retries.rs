use crate::outside::fixture::*;

#[test]
fn an_attempt_has_ten_seconds_and_is_not_retried_by_default() {
    with(
        |bank| bank,
        async |app| {
            app.bank.state().latency = 9 * SECOND;
            assert_eq!(app.charge().await, Ok(()));
            app.bank.state().latency = HOUR;
            let (fault, took) = app.fault().await;
            assert_eq!(
                (fault.code(), took, app.calls()),
                (FaultCode::DeadlineInDoubt, 10 * SECOND, 2)
            );
            assert_eq!(fault.message(), "`bank` did not answer within 10s");
            app.assert_metric(r#"catga_outside_attempts_total{name="bank",outcome="timeout"} 1"#);
        },
    );
}

#[test]
fn a_retry_makes_three_attempts_with_random_delays_from_two_seconds() {
    with(
        |bank| bank.retry(is_outage),
        async |app| {
            app.fail(50).await;
            assert_eq!(app.calls(), 150);
            for (retry, most) in [(0, 2 * SECOND), (1, 4 * SECOND)] {
                let mut delays: Vec<_> = app.gaps().into_iter().skip(retry).step_by(3).collect();
                delays.sort();
                assert!((most / 2..most.mul_f32(0.6)).contains(&delays[0]), "{delays:?}");
                assert!((most.mul_f32(0.9)..=most + MS).contains(&delays[49]), "{delays:?}");
            }
        },
    );
}

#[test]
fn a_retry_returns_the_first_success_and_no_answer_is_retried() {
    with(
        |bank| bank.retry(is_outage),
        async |app| {
            app.set_error(Some(BankError::Down));
            let recovery = async {
                app.host.advance(MS).await;
                app.set_error(None);
            };
            assert_eq!((join(app.charge(), recovery).await.0, app.calls()), (Ok(()), 2));
            app.set_error(Some(BankError::Declined));
            assert!(app.fault().await.0.message().ends_with("card declined"));
            assert_eq!(app.calls(), 3);
        },
    );
}

#[test]
fn timeouts_are_retried_with_the_numbers_of_the_program() {
    with(
        |bank| bank.timeout(SECOND).retry_with(Retry::new(5, 10 * MS), is_outage),
        async |app| {
            app.bank.state().latency = HOUR;
            let (_, took) = app.fault().await;
            assert_eq!((app.calls(), took.as_secs()), (5, 5));
        },
    );
}

#[test]
fn all_attempts_end_within_the_deadline_of_the_caller() {
    with(
        |bank| bank.retry(is_outage),
        async |app| {
            for (error, latency, took) in [(Some(BankError::Down), MS, MS), (None, HOUR, 900 * MS)]
            {
                app.set_error(error);
                app.bank.state().latency = latency;
                let began = catga_host::Host::now(&*app.host);
                assert!(app.node.send(Charge(0)).deadline(900 * MS).await.is_err());
                assert_eq!(catga_host::Host::now(&*app.host) - began, took);
            }
            assert_eq!(app.calls(), 2);
        },
    );
}

#[test]
fn a_rejected_retry_returns_the_error_of_the_attempt_that_was_made() {
    with(
        |bank| bank.retry(is_outage).rate(Rate::per_minute(1)),
        async |app| {
            app.set_error(Some(BankError::Down));
            assert_eq!((app.fault().await.0.outcome(), app.calls()), (Outcome::Unknown, 1));
        },
    );
}

#[test]
fn a_handler_with_a_tx_gets_a_fault_that_says_where_the_call_belongs() {
    with(
        |bank| bank,
        async |app| {
            let fault = app.node.send(ChargeInTx(1)).await.expect_err("it has a Tx").into_fault();
            assert!(fault.message().contains("cannot call `bank`"), "{fault}");
            assert!(fault.message().contains("in a subscriber, in a step of a saga"), "{fault}");
            assert_eq!((app.calls(), app.charge().await), (0, Ok(())));
        },
    );
}

#[tokio::test(start_paused = true)]
async fn a_detached_guard_works_without_a_node() {
    let answer = Guard::detached("bank").call(std::future::pending::<Result<(), _>>).await;
    assert!(matches!(answer, Err(OutsideError::TimedOut(_))));
}
