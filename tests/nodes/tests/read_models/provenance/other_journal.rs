//! State of effects that the journal has lost.

use super::*;

/// Lets the journal lose `lost` and record `instead` at the same offsets, and puts the files with `part` back.
async fn diverge(app: &mut TestApp, part: &str, lost: &[Op], instead: &[Op]) {
    change(app.node(), 1, &[Create]).await.expect("created");
    let earlier = files_after_stop(app, "").await;
    app.restart().await;
    change(app.node(), 1, lost).await.expect("changed");
    let mut derived = files_after_stop(app, part).await;
    // `.view` selects only the checkpoints.
    derived.retain(|(path, _)| part != ".view" || path.to_string_lossy().ends_with(part));
    assert!(!derived.is_empty());
    app.host.disk().wipe();
    restart_with(app, &earlier).await;
    change(app.node(), 1, instead).await.expect("changed");
    files_after_stop(app, part).await;
    restart_with(app, &derived).await;
}

#[test]
fn a_checkpoint_of_effects_that_the_journal_has_lost_is_rebuilt() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        diverge(&mut app, "deposits.view", &[Fill(5)], &[Fill(2), Fill(1)]).await;
        assert_eq!(app.node().ask(GetDeposits {}).await, Ok(3));
        assert_eq!(findings(app.node()), [""; 0]);
    });
}

#[test]
fn a_checkpoint_of_another_history_is_rebuilt_also_without_its_proof() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        diverge(&mut app, ".view", &[Fill(5)], &[Fill(2), Fill(1)]).await;
        assert_eq!(app.node().ask(GetDeposits {}).await, Ok(3));
    });
}

#[test]
fn a_snapshot_of_effects_that_the_journal_has_lost_is_not_used() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        diverge(&mut app, ".snapshot", &[Append(1100), Load], &[BeginAgain, Append(1100)]).await;
        assert_eq!(change(app.node(), 1, &[Load]).await, Ok((1100, 1102)));
    });
}

#[test]
fn a_cursor_past_effects_that_the_journal_has_lost_pauses_its_subscriber() {
    run(1, async |host| {
        let mut app = app(&host).await;
        app.dir = Some("/data");
        app.configure = |builder| with_ledger(builder).service(|_| Auditors::default());
        app.restart().await;
        diverge(&mut app, "display.cursor", &[Fill(1)], &[Fill(1), Fill(1)]).await;
        app.assert_warns("the journal has lost effects that were delivered").await;
    });
}
