//! The lease that the parent lets a node acquire.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use catga::{Lease, Node};
use tokio::time::{sleep, timeout};

/// Acquires the lease. It fails after three lease times, so that a benchmark does not hang.
pub(super) async fn acquire(node: &Node, lease_time: Duration) -> Result<Lease> {
    let acquired = timeout(lease_time * 3, node.lease("bench").acquire()).await;
    Ok(acquired.context("the lease was not granted within three lease times")??)
}

/// Acquires the lease, and returns as soon as this node has applied a renewal. The journal must be idle.
pub(super) async fn hold(node: &Node, lease_time: Duration) -> Result<Lease> {
    let lease = acquire(node, lease_time).await?;
    // The renewal is due after a third of the time. What a start records comes earlier.
    sleep(lease_time * 3 / 10).await;
    let before = node.position().offset;
    while node.position().offset == before {
        ensure!(lease.is_held(), "the lease was lost before its first renewal");
        sleep(Duration::from_millis(1)).await;
    }
    Ok(lease)
}
