//! What a saga has done before it pauses stays recorded.

use catga_host::Host;
use catga_tests::office::*;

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

#[derive(Command, Serialize, Deserialize)]
#[command(name = "enrol", reply = catga::Personal<String>)]
struct Enrol;

struct Registry;

#[service]
impl Registry {
    async fn enrol(&self, _cmd: Enrol, tx: &mut Tx) -> Answer<catga::Personal<String>> {
        Ok(tx.numbered_person(&1_u32).await?.encrypt(&"Ann".to_owned())?)
    }
}

#[test]
fn an_erasure_withholds_only_what_the_reason_of_a_pause_quotes() {
    async fn after(saga: &Saga, text: &str) -> Reply {
        saga.send(note(text)).await?;
        Ok(saga.next::<Noted>("in").await?.text)
    }
    let former = function!(|saga, _, _| after(saga, "a").await);
    let changed = function!(|saga, _, _| after(saga, "secret").await);
    let panics = function!(|_, _, _| panic!("a secret: with a colon"));
    let fails = function!(|saga, _, _| {
        saga.send(note("a")).await?;
        saga.run("call", || async { Err(Fault::internal("secret").into()) }).await
    });
    let repeats = function!(|saga, partner, _| loop {
        saga.send(note("a")).named("twice").await.and(partner.call("a").await)?;
    });
    for (new, explanation, quotes) in [
        (changed, "`sagas accept` to keep the recorded step, or `sagas skip`", true),
        (panics, "the function panicked", true),
        (fails, "step `call` has failed", true),
        (repeats, "two steps are called `twice`; give each its own name", false),
    ] {
        run(1, async |host| {
            let with_keys = |it: catga::Builder| {
                it.personal_data(catga::RootKeys::parse(&"01".repeat(32)).expect("a key"))
                    .service(|_| Registry)
            };
            let mut app = TestApp::start_with(&host, former, with_keys).await;
            app.begin().await;
            app.release(new).await;
            app.node().send(Enrol).await.expect("enrolled");
            app.publish("in", "paid").await;
            let reason = app.reach(SagaState::Paused).await.summary.reason.unwrap_or_default();
            assert_eq!(reason.contains("secret"), quotes, "{reason}");
            app.node().people().erase(&1_u32, "asked").await.expect("erased");
            let reason = app.reach(SagaState::Paused).await.summary.reason.unwrap_or_default();
            assert!(reason.contains(explanation) && !reason.contains("secret"), "{reason}");
            assert_eq!(reason.contains("withheld"), quotes, "{reason}");
        });
    }
}
