//! What a saga has done before it pauses stays recorded.

use catga_host::Host;

use crate::fixture::*;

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
        let rig = Rig::start(&host, PANICS_BESIDE_A_COMMAND).await;
        rig.begin().await;
        rig.assert_blocked(SagaState::Paused, "oops").await;
        rig.partner.call("mended").await.expect("called");
        rig.saga().retry().await.expect("paused");
        assert_eq!(rig.answer().await, ok("1"));
        assert_eq!(rig.notes().await, ["slow"]);
    });
}

#[test]
fn a_command_beside_a_call_that_panics_is_compensated() {
    run(1, async |host| {
        let rig = Rig::start(&host, PANICS_BESIDE_A_COMMAND).await;
        rig.begin().await;
        rig.assert_blocked(SagaState::Paused, "oops").await;
        rig.saga().cancel("called").await.expect("open");
        rig.reach(SagaState::Ended).await;
        assert_eq!(rig.notes().await, ["slow", "undo"]);
    });
}
