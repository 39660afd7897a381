//! What a saga has done before it pauses stays recorded.

use catga_host::Host;

use crate::agenda::fixture::*;

/// The call panics while the command runs, until the partner has had a call.
const PANICS_BESIDE_A_COMMAND: Function = function!(|saga, partner, _| {
    let call = || async {
        partner.host.sleep(2 * SECOND).await;
        assert!(!partner.calls().is_empty(), "oops");
        ok("x")
    };
    join(saga.run("x", call), saga.send(note("slow")).compensate(note("undo"))).await.1
});

#[test]
fn a_command_beside_a_call_that_panics_runs_once() {
    run(1, async |host| {
        let app = TestApp::start(&host, PANICS_BESIDE_A_COMMAND).await;
        app.begin().await;
        app.assert_blocked(SagaState::Paused, "oops").await;
        app.partner.call("mended").await.expect("called");
        app.saga().retry().await.expect("paused");
        assert_eq!(app.answer().await, ok("1"));
        assert_eq!(app.notes().await, ["slow"]);
    });
}

#[test]
fn a_command_beside_a_call_that_panics_is_compensated() {
    run(1, async |host| {
        let app = TestApp::start(&host, PANICS_BESIDE_A_COMMAND).await;
        app.begin().await;
        app.assert_blocked(SagaState::Paused, "oops").await;
        app.saga().cancel("called").await.expect("open");
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["slow", "undo"]);
    });
}

async fn charge_and_ship(saga: &Saga, partner: &Partner) -> Reply {
    saga.send(note("charge")).compensate(note("refund")).await?;
    saga.run("ship", || partner.call("ship")).await
}

fn keep_and_compensate(saga: &Saga) {
    saga.keep();
    saga.compensate(note("sorry"));
}

/// The function pauses after [`keep_and_compensate`]. A retry adds no step, and a cancel refunds nothing.
fn assert_keeps(why: &str, function: Function) {
    run(1, async |host| {
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.assert_blocked(SagaState::Paused, why).await;
        app.saga().retry().await.expect("paused");
        app.assert_blocked(SagaState::Paused, why).await;
        app.saga().cancel("called").await.expect("open");
        let steps = app.reach(SagaState::Ended).await.steps;
        assert_eq!(app.notes().await, ["charge", "sorry"]);
        assert_eq!(steps.len(), 4, "{steps:#?}");
    });
}

#[test]
fn keep_stands_before_a_panic() {
    let function = function!(|saga, partner, _| {
        charge_and_ship(saga, partner).await?;
        keep_and_compensate(saga);
        panic!("oops")
    });
    assert_keeps("oops", function);
}

#[test]
fn keep_stands_before_an_await_of_no_step() {
    let function = function!(|saga, partner, _| {
        charge_and_ship(saga, partner).await?;
        keep_and_compensate(saga);
        std::future::pending().await
    });
    assert_keeps("a future that is not a saga step", function);
}

#[test]
fn keep_stands_before_a_repeated_name() {
    let function = function!(|saga, partner, _| {
        charge_and_ship(saga, partner).await?;
        keep_and_compensate(saga);
        saga.run("ship", || partner.call("never")).await
    });
    assert_keeps("two steps are called `ship`", function);
}

#[test]
fn keep_stands_beside_a_step_that_cannot_be_planned() {
    let function = function!(|saga, partner, _| {
        charge_and_ship(saga, partner).await?;
        let too_large = saga.send(tell(&"x".repeat(2 << 20)));
        join(too_large, async { keep_and_compensate(saga) }).await.0
    });
    assert_keeps("`limits.command_bytes`", function);
}

#[test]
fn a_deadline_stands_before_a_panic() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.deadline(MINUTE);
            panic!("oops")
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(code(&app.answer().await), Some(FaultCode::SagaCancelled));
    });
}
