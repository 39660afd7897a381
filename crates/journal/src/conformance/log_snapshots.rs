use super::fixture::Fixture;
use super::report::PASSED;
use super::report::ensure;
use super::{Check, Finding, LogHarness};
use crate::Log;

/// A node that catches up by a snapshot gets exactly the entries after it.
pub async fn log_8_an_installed_snapshot_is_followed_by_what_is_above_it<H: LogHarness>(
    harness: H,
) -> Check {
    if !harness.abilities().install {
        return Ok(Finding::NotApplicable("the harness cannot install a snapshot"));
    }
    let mut fixture = Fixture::open(harness).await?;
    for _ in 0..2 {
        fixture.acknowledge_many(20).await?;
        let leader = fixture.leader().await?;
        let node = (leader + 1) % fixture.nodes();
        let before = fixture.recorder.installs(node);
        fixture.harness.install_snapshot(node).await;
        let installed = || fixture.recorder.installs(node) > before;
        fixture.until(8, &format!("node {node} installs a snapshot"), installed).await?;
        fixture.acknowledge_many(20).await?;
        fixture.caught_up().await?;
    }
    fixture.judge().await?;
    PASSED
}

/// Each node trims its log up to its applier's checkpoint. No entry that it needs later is lost,
/// also after a restart.
pub async fn log_9_trimming_drops_only_what_restarts_can_do_without<H: LogHarness>(
    harness: H,
) -> Check {
    let mut fixture = Fixture::open(harness).await?;
    for _ in 0..2 {
        fixture.acknowledge_many(50).await?;
        fixture.caught_up().await?;
        let crash = fixture.harness.abilities().crash;
        for node in 0..fixture.nodes() {
            let upto = fixture.recorder.checkpoint(node);
            ensure!(3, upto.is_some(), "node {node} got no entries");
            if let (Some(log), Some(upto)) = (fixture.harness.log(node), upto) {
                log.trim(upto).await;
            }
            // The first restart has no entries after the checkpoint. The restart below has some.
            if crash {
                fixture.crash(node).await;
                fixture.restart(node).await;
                fixture.caught_up().await?;
            }
        }
        fixture.acknowledge_many(20).await?;
        if crash {
            for node in 0..fixture.nodes() {
                fixture.crash(node).await;
                fixture.restart(node).await;
                fixture.caught_up().await?;
            }
        }
    }
    fixture.judge().await?;
    PASSED
}
