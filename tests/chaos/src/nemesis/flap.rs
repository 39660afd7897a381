use anyhow::Result;
use fastrand::Rng;

use super::partition::links_between;
use super::{FaultOutcome, Target, drawn, names};
use crate::cluster::Cluster;

/// Repeatedly isolates a node, for about the duration of an election each time.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng) -> Result<FaultOutcome> {
    let victim = Target::Any.choose(cluster, rng).await[0];
    let times = rng.usize(4..=12);
    for _ in 0..times {
        let (cut, whole) = (drawn(rng, 50, 400), drawn(rng, 50, 400));
        cluster.interconnect.cut(&links_between(&[victim], cluster.len()))?;
        tokio::time::sleep(cut).await;
        cluster.interconnect.heal()?;
        tokio::time::sleep(whole).await;
    }
    Ok(FaultOutcome::Installed(format!("{} was cut off {times} times", names(&[victim]))))
}
