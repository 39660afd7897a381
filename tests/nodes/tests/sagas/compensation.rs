//! Which steps a saga compensates, and in which order.

use catga_host::Host;
use catga_tests::office::*;

#[test]
fn a_failure_compensates_in_reverse_whatever_may_have_had_an_effect() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            saga.compensate(note("sorry"));
            saga.run("a", || partner.call("a")).compensate(note("undo a")).await?;
            saga.send(note("b")).compensate(note("undo b")).await?;
            let _ = saga.send(note("no c")).compensate(note("undo c")).await;
            saga.run("d", || partner.call("no d")).compensate(note("undo d")).await
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(app.answer().await, REFUSED);
        app.pass(25 * HOUR).await;
        assert_eq!(app.notes().await, ["b", "undo d", "undo b", "undo a", "sorry"]);
    });
}

#[test]
fn a_reply_compensates_the_calls_without_success_now_and_a_day_later() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let late = saga.run("a", || partner.call("slow a")).compensate(tell("undo a"));
            assert_eq!(code(&late.within(SECOND).await), Some(FaultCode::StepTimedOut));
            select(saga.send(tell("slow b")).compensate(tell("undo b")), saga.sleep(SECOND)).await;
            saga.run("c", || partner.call("c")).compensate(tell("undo c")).await
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(app.answer().await, ok("c"));
        app.pass(23 * HOUR).await;
        assert_eq!(app.partner.calls(), ["slow a", "slow b", "c", "undo b", "undo a"]);
        app.pass(2 * HOUR).await;
        assert_eq!(app.partner.calls().len(), 7);
    });
}

#[test]
fn another_command_that_replaces_a_compensation_is_not_repeated() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let _ = saga.run("a", || partner.call("no a")).compensate(tell("no undo a")).await;
            saga.run("b", || partner.call("no b")).compensate(note("no undo b")).await
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(app.answer().await, REFUSED);
        app.assert_blocked(SagaState::Stuck, "`note` of step `b` ").await;
        let misspelt = app.saga().replace_json("tell", r#"{"text":"x","txet":"y"}"#).await;
        assert!(misspelt.expect_err("refused").message().contains("no field `txet`"));
        app.saga().replace(tell("voucher")).await.expect("stuck");
        app.assert_blocked(SagaState::Stuck, "`tell` of step `a` ").await;
        app.saga().replace(tell("undo a")).await.expect("stuck");
        app.pass(25 * HOUR).await;
        assert_eq!(app.partner.calls()[2..], ["voucher", "no undo a", "undo a", "undo a"]);
    });
}

#[test]
fn keep_covers_the_steps_that_have_succeeded() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.send(tell("a")).compensate(note("undo a")).await?;
            let _ = saga.send(tell("no b")).compensate(note("undo b")).await;
            saga.keep();
            saga.send(tell("c")).compensate(note("undo c")).await?;
            REFUSED
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(app.answer().await, REFUSED);
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["undo c", "undo b"]);
    });
}

#[test]
fn a_cancel_waits_for_the_running_call_and_is_too_late_after_the_answer() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            saga.run("a", || partner.call("slow")).compensate(tell("undo")).await?;
            saga.send(tell("never")).await
        });
        let app = TestApp::start(&host, function).await;
        let cancel = async || app.saga().cancel("called").await.map_err(|fault| fault.code());
        assert_eq!(cancel().await, Err(FaultCode::NotFound));
        app.begin().await;
        assert_eq!(cancel().await, Ok(()));
        assert_eq!(code(&app.answer().await), Some(FaultCode::SagaCancelled));
        assert_eq!(host.now().as_secs(), 5);
        app.reach(SagaState::Ended).await;
        assert_eq!(app.partner.calls(), ["slow", "undo"]);
        assert_eq!(cancel().await, Err(FaultCode::WrongState));
    });
}

#[test]
fn a_deadline_cancels_even_a_paused_saga() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.deadline(HOUR);
            saga.send(note("a")).compensate(note("undo")).await?;
            std::future::pending().await
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(code(&app.answer().await), Some(FaultCode::SagaCancelled));
        assert_eq!(host.now().as_secs(), 3600);
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["a", "undo"]);
    });
}

#[test]
fn a_stuck_compensation_holds_up_the_others_until_an_operator_helps() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.compensate(note("last"));
            saga.compensate(note("down"));
            saga.compensate(tell("no, skip it"));
            saga.compensate(note("no, replace it"));
            REFUSED
        });
        let mut app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["down"]);
        assert_eq!(app.answer().await, REFUSED);
        app.assert_blocked(SagaState::Stuck, "`note` was rejected: refused").await;
        app.restart().await;
        app.assert_warns("stuck sagas: 1").await;
        assert!(app.saga().replace_json("note", "{}").await.is_err());
        app.saga().replace(note("other")).await.expect("stuck");
        app.assert_blocked(SagaState::Stuck, "`tell` was rejected").await;
        app.saga().skip().await.expect("stuck");
        app.assert_blocked(SagaState::Stuck, "the partner is down").await;
        assert_eq!(app.notes().await, ["other"]);
        app.partner.fail_only(&[]);
        app.saga().retry().await.expect("stuck");
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["other", "down", "last"]);
    });
}

#[test]
fn a_success_that_the_function_never_sees_is_compensated() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let charge = saga.send(tell("slow")).compensate(note("undo"));
            let _with_loser = select(charge, saga.sleep(SECOND)).await;
            saga.send(tell("slow too")).await
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(app.answer().await, ok("slow too"));
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["undo"]);
    });
}

#[test]
fn a_cancel_during_the_pivot_step_compensates_nothing() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            saga.send(note("charge")).compensate(note("refund")).await?;
            saga.run("ship", || partner.call("slow")).await?;
            saga.keep();
            saga.send(note("never")).await
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.saga().cancel("called").await.expect("open");
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["charge"]);
    });
}

#[test]
fn a_cancel_gives_the_function_the_result_of_a_step_that_it_has_held() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            saga.send(note("charge")).compensate(note("refund")).await?;
            let first = select(saga.send(tell("slow ship")), saga.sleep(SECOND)).await;
            let Either::Right(((), ship)) = first else { return REFUSED };
            saga.run("x", || partner.call("slow x")).await?;
            ship.await?;
            saga.keep();
            saga.send(note("never")).await
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.pass(2 * SECOND).await;
        assert_eq!(app.partner.calls(), ["slow ship", "slow x"]);
        app.saga().cancel("called").await.expect("open");
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["charge"]);
    });
}

#[test]
fn only_operators_read_the_reason_of_a_cancel() {
    run(1, async |host| {
        let function = function!(|saga, _, _| Ok(saga.next::<Noted>("in").await?.text));
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        let cancel = async { app.saga().cancel("fraud").await.expect("open") };
        let (waited, ()) = join(app.answer(), cancel).await;
        let status = app.reach(SagaState::Ended).await;
        for answer in [waited, app.answer().await, status.answer_of::<Flow>().expect("answered")] {
            let failure = answer.expect_err("cancelled");
            assert_eq!(failure.to_string(), "saga-cancelled: saga flow/k was cancelled");
        }
        assert!(format!("{:?}", status.answer).contains("cancelled: fraud"));
    });
}

#[test]
fn the_caller_reads_a_reason_that_is_told() {
    run(1, async |host| {
        let function = function!(|saga, _, _| Ok(saga.next::<Noted>("in").await?.text));
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.saga().cancel_and_tell("sold out").await.expect("open");
        let failure = app.answer().await.expect_err("cancelled");
        assert_eq!(failure.to_string(), "saga-cancelled: saga flow/k was cancelled: sold out");
    });
}
