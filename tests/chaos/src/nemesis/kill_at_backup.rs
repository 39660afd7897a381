use anyhow::Result;
use fastrand::Rng;

use super::{FaultOutcome, Target, drawn, names};
use crate::backups;
use crate::cluster::Cluster;

/// Kills a node during a backup and restarts it later. Later backups must cope with the incomplete
/// files.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng) -> Result<FaultOutcome> {
    // A small backup takes about 40 ms.
    let (at, away) = (drawn(rng, 0, 60), drawn(rng, 0, 2_000));
    let victims = Target::Any.choose(cluster, rng).await;
    let mut held = cluster.hold_all(&victims).await;
    let answered = tokio::time::timeout(at, backups::request(cluster, victims[0])).await;
    for node in &mut held {
        node.server.kill()?;
    }
    tokio::time::sleep(away).await;
    for node in &mut held {
        node.server.spawn()?;
    }
    let state = if answered.is_ok() { "had answered" } else { "was still making it" };
    let what = format!("{} {state} {at:?} after it was asked", names(&victims));
    Ok(FaultOutcome::Installed(format!("{what}, and was down for {away:?}")))
}
