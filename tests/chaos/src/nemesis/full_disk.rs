use anyhow::Result;
use fastrand::Rng;

use super::{FaultOutcome, Target, drawn, names};
use crate::cluster::Cluster;

/// Fills a disk almost completely for a while. The process continues.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng) -> Result<FaultOutcome> {
    let (lasts, left) = (drawn(rng, 500, 4_000), rng.u64(0..300 << 10));
    let victims = Target::Any.choose(cluster, rng).await;
    let mut held = cluster.hold_all(&victims).await;
    for node in &mut held {
        if !node.fill(left)? {
            let why = cluster.no_disks_reason.clone().unwrap_or_default();
            return Ok(FaultOutcome::Skipped(format!("no disk of its own: {why}")));
        }
    }
    // Unlocked, so that other faults can restart the node on a full disk.
    drop(held);
    tokio::time::sleep(lasts).await;
    for mut node in cluster.hold_all(&victims).await {
        node.free()?;
    }
    Ok(FaultOutcome::Installed(format!("{} had {left} bytes for {lasts:?}", names(&victims))))
}
