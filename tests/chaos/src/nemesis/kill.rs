use anyhow::Result;
use fastrand::Rng;

use super::{FaultOutcome, Nemesis, Target, drawn, names};
use crate::cluster::Cluster;

/// Kills nodes simultaneously and restarts them later, sometimes before the others notice.
pub(super) async fn inject(
    cluster: &Cluster,
    rng: &mut Rng,
    target: Target,
) -> Result<FaultOutcome> {
    let away = if rng.u8(..4) == 0 { drawn(rng, 0, 20) } else { drawn(rng, 100, 3_000) };
    let mut held = target.hold(cluster, rng).await;
    for node in &mut held.nodes {
        node.server.kill()?;
    }
    tokio::time::sleep(away).await;
    for node in &mut held.nodes {
        node.server.spawn()?;
    }
    let what = format!("{} were down for {away:?}", names(&held.numbers));
    Ok(match (target, held.leads) {
        (Target::Leader, false) => FaultOutcome::OtherKind(Nemesis::KillFollower, what),
        (Target::Follower, true) => FaultOutcome::OtherKind(Nemesis::KillLeader, what),
        _ => FaultOutcome::Installed(what),
    })
}
