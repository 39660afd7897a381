use anyhow::{Result, anyhow};
use fastrand::Rng;

use super::{FaultOutcome, Target, drawn, names};
use crate::cluster::Cluster;

/// Kills nodes simultaneously, discards their unsynced writes, and restarts them.
pub(super) async fn inject(
    cluster: &Cluster,
    rng: &mut Rng,
    target: Target,
) -> Result<FaultOutcome> {
    let away = drawn(rng, 0, 2_000);
    let victims = target.choose(cluster, rng).await;
    let mut held = cluster.hold_all(&victims).await;
    if held.iter().any(|node| node.disk.is_none()) {
        let why = cluster.no_disks_reason.clone().unwrap_or_default();
        return Ok(FaultOutcome::Skipped(format!("no disk of its own: {why}")));
    }
    for node in &mut held {
        node.server.kill()?;
    }
    // Cuts the power immediately, because the kernel continues to write back.
    for node in &mut held {
        if let Some(disk) = &mut node.disk {
            disk.cut_power().map_err(|why| anyhow!(why))?;
        }
    }
    tokio::time::sleep(away).await;
    for node in &mut held {
        node.server.spawn()?;
    }
    Ok(FaultOutcome::Installed(format!("{} were down for {away:?}", names(&victims))))
}
