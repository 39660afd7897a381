//! Fails Redis over to a replica that lacks acknowledged orders. The running nodes must write them again.
//!
//! No node may have a fault meanwhile: a node keeps the records for that only in its memory.

use std::time::Duration;

use anyhow::{Result, bail};
use catga_cli::client::Client;
use catga_fleet::ServerError;
use catga_servers::Redis;
use tokio::time::sleep;

use super::PATIENCE;
use super::customers::{Customers, ledgers};
use crate::nodes::Nodes;

/// What a node logs when it repairs the journal.
const REPAIRS: &str = "the store has lost records: writing them again";
/// What a node says when it stops, because other records have replaced the lost ones.
const STOPS: &str = "has lost records that this node has read";

/// Loses at least one completed order, and waits until each node has gone on from the repaired journal.
pub(super) async fn inject(
    redis: &mut Redis,
    outage: Duration,
    nodes: &mut Nodes,
    customers: &mut Customers,
) -> Result<()> {
    let before = nodes.logged(REPAIRS).sum::<u64>();
    let replica = redis.detached_replica()?;
    customers.wait_for_new_order(nodes).await?;
    redis.kill()?;
    sleep(outage).await;
    redis.replace_with(replica)?;
    let repaired = wait_for_repair(nodes, before).await;
    check_stops(nodes).and(repaired)
}

async fn wait_for_repair(nodes: &mut Nodes, before: u64) -> Result<()> {
    PATIENCE
        .wait_while(async || {
            nodes.processes.check_running()?;
            let has_begun = nodes.logged(REPAIRS).sum::<u64>() > before;
            Ok((!has_begun).then(|| "no node has written the lost records again".to_owned()))
        })
        .await?;
    // A node that answers a linearizable read has compared the journal with all that it had read.
    for node in nodes.processes.addresses() {
        ledgers(&mut Client::new(vec![node])).await?;
    }
    Ok(())
}

/// A node may stop instead, and an operator then chooses which orders are lost. That leaves the run without a verdict.
fn check_stops(nodes: &mut Nodes) -> Result<()> {
    let mut stopped = Vec::new();
    for process in nodes.processes.all_mut() {
        match process.check_running() {
            Err(ServerError::Exited { node, output, .. }) if output.contains(STOPS) => {
                // Reaps the process, whose exit would count as a violation.
                process.kill()?;
                stopped.push(node);
            }
            checked => checked?,
        }
    }
    if !stopped.is_empty() {
        bail!("no audit is possible: {stopped:?} stopped as documented, since the store {STOPS}");
    }
    Ok(())
}
