use anyhow::Result;
use fastrand::Rng;

use super::{FaultOutcome, Nemesis, Target, drawn, names};
use crate::cluster::Cluster;

/// Pauses processes, as a long garbage collection or the migration of a virtual machine does. They resume with stale
/// state.
pub(super) async fn inject(
    cluster: &Cluster,
    rng: &mut Rng,
    target: Target,
) -> Result<FaultOutcome> {
    let still = if rng.bool() { drawn(rng, 100, 600) } else { drawn(rng, 600, 5_000) };
    let mut held = target.hold(cluster, rng).await;
    for node in &mut held.nodes {
        node.server.pause()?;
    }
    tokio::time::sleep(still).await;
    for node in &mut held.nodes {
        node.server.resume()?;
    }
    let what = format!("{} was paused for {still:?}", names(&held.numbers));
    Ok(match (target, held.leads) {
        (Target::Leader, false) => FaultOutcome::OtherKind(Nemesis::PauseAny, what),
        _ => FaultOutcome::Installed(what),
    })
}
