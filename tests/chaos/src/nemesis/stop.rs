use anyhow::Result;
use fastrand::Rng;

use super::{FaultOutcome, Target, drawn, names};
use crate::cluster::{Cluster, Node};

/// Shuts a node down gracefully and restarts it later.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng) -> Result<FaultOutcome> {
    let away = drawn(rng, 0, 2_000);
    let victims = Target::Any.choose(cluster, rng).await;
    let mut held = cluster.hold_all(&victims).await;
    for node in &mut held {
        stop(cluster, node).await?;
    }
    tokio::time::sleep(away).await;
    for node in &mut held {
        node.server.spawn()?;
    }
    Ok(FaultOutcome::Installed(format!("{} were down for {away:?}", names(&victims))))
}

/// Shuts a node down. If that fails, records a failure and kills it.
pub(crate) async fn stop(cluster: &Cluster, node: &mut Node) -> Result<()> {
    match node.server.stop().await {
        Ok(()) => Ok(()),
        Err(why) => cluster.report_exit(node, why),
    }
}
