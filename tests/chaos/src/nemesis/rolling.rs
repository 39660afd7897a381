use std::time::Duration;

use anyhow::Result;

use super::FaultOutcome;
use super::stop::stop;
use crate::cluster::Cluster;

/// Time limit for a node to become ready before the next is stopped. Other faults may keep it from becoming ready.
const WAIT: Duration = Duration::from_secs(3);

/// Restarts all nodes one after the other.
pub(super) async fn inject(cluster: &Cluster) -> Result<FaultOutcome> {
    let mut ready = 0;
    for number in 0..cluster.len() {
        let mut node = cluster.hold(number).await;
        stop(cluster, &mut node).await?;
        node.server.spawn()?;
        let waited = tokio::time::timeout(WAIT, node.server.wait_until_ready()).await;
        ready += usize::from(matches!(waited, Ok(Ok(_))));
    }
    let count = cluster.len();
    Ok(FaultOutcome::Installed(format!(
        "all {count} were stopped, {ready} were ready before the next"
    )))
}
