//! A function that breaks a rule of sagas pauses.

use catga_host::Host;
use catga_tests::office::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "unhandled", reply = String, error = Refused)]
struct Unhandled {}

/// The function pauses with this reason, and the next release goes on.
fn assert_pauses(why: &str, function: Function) {
    run(1, async |host| {
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        app.assert_blocked(SagaState::Paused, why).await;
        assert!(!app.partner.calls().contains(&"never".to_owned()));
        app.release(function!(|_, _, _| ok("mended"))).await;
        assert_eq!(app.answer().await, ok("mended"));
    });
}

#[test]
fn awaiting_no_step_pauses() {
    let function = function!(|saga, partner, _| {
        saga.run("a", || partner.call("a")).await?;
        partner.call("slow").await
    });
    assert_pauses("after `a` the function awaits a future that is not a saga step", function);
}

#[test]
fn awaiting_no_step_beside_a_step_pauses() {
    let function = function!(|saga, partner, _| {
        join(saga.send(tell("slow")), partner.host.sleep(SECOND)).await.0
    });
    assert_pauses("awaits a future that is not a saga step", function);
}

#[test]
fn a_repeated_name_pauses() {
    let function = function!(|saga, partner, _| {
        saga.run("a", || partner.call("a")).await?;
        saga.run("a", || partner.call("never")).await
    });
    assert_pauses("two steps are called `a`", function);
}

#[test]
fn a_step_within_a_call_pauses() {
    let function = function!(|saga, _, _| saga.run("a", || saga.send(tell("never"))).await);
    assert_pauses("inside of `saga.run(…)`", function);
}

#[test]
fn a_decision_by_the_clock_pauses() {
    let function = function!(|saga, partner, _| {
        let name = if partner.host.now() < MINUTE { "a" } else { "never" };
        saga.run(name, || partner.call(name)).await?;
        saga.sleep(2 * MINUTE).await;
        ok("")
    });
    assert_pauses(
        "step `a` is recorded, but a replay by the same build requests `never`",
        function,
    );
}

#[test]
fn a_panic_pauses() {
    let function = function!(|saga, _, _| {
        saga.send(tell("a")).compensate(tell("never")).await?;
        panic!("oops")
    });
    assert_pauses("the function panicked: oops", function);
}

#[test]
fn a_compensation_without_a_handler_pauses() {
    let function = function!(|saga, _, _| saga.send(tell("never")).compensate(Unhandled {}).await);
    assert_pauses("handles the command `unhandled`", function);
}

#[test]
fn a_result_past_the_limit_pauses() {
    let function =
        function!(|saga, _, _| saga.run("a", || async { Ok("x".repeat(2 << 20)) }).await);
    assert_pauses("`limits.answer_bytes`", function);
}

#[test]
fn a_sleep_of_centuries_pauses() {
    let function = function!(|saga, _, _| {
        saga.sleep(Duration::MAX).await;
        ok("")
    });
    assert_pauses("the limit is 100", function);
}

#[test]
fn a_loop_without_again_pauses() {
    let function = function!(|saga, _, _| {
        loop {
            saga.sleep(Duration::ZERO).await;
        }
    });
    assert_pauses("`saga.again(…)`", function);
}
