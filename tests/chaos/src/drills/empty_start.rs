//! All disks are lost, and a supervisor starts the nodes again. They take no order until the operator has restored the
//! last backup, and only the orders after that backup are lost.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use catga_cli::client::{Call, Client};
use catga_crash_test::harness::{probe, violation};
use catga_fleet::Servers;

use super::production::{ORDERS, Production};
use super::{DrillReport, PATIENCE, audit};

/// How long the nodes must still refuse after each has advised a restore. Founding a cluster takes less.
const REFUSAL: Duration = Duration::from_secs(5);

pub(super) async fn run(program: &Path, dir: &Path) -> Result<DrillReport> {
    let mut production = Production::start(program, dir, "1s").await?;
    let clients = production.start_clients();
    let backed_up = clients.wait_for(ORDERS).await?;
    production.wait_until_backed_up(&backed_up).await?;
    clients.wait_for(ORDERS).await?;
    production.lose(&[0, 1, 2])?;
    let requests = clients.finish().await?;

    let retry = audit::order(backed_up.number);
    let nodes = &mut production.nodes;
    nodes.spawn()?;
    PATIENCE
        .until("each empty node advises a restore in its log", async || {
            check_refusal(nodes, &retry).await?;
            let advise = nodes.all().iter().all(|node| node.log_since_start().contains("restore"));
            Ok(advise.then_some(()))
        })
        .await?;
    let since = Instant::now();
    while since.elapsed() < REFUSAL {
        check_refusal(nodes, &retry).await?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    // The list decides which orders may be lost, before `restore` has chosen. It must have the backup seen above.
    let last = production.newest_backup_with(&backed_up).await?;
    let last = last.ok_or_else(|| violation("the empty nodes have removed backups"))?;
    production.restore(&[], last).await?;
    audit::run(&production.nodes.addresses(), &requests, Some(last)).await
}

/// Fails if a node has exited, is ready, or acknowledges the `retry` of an order that is in the backups.
async fn check_refusal(nodes: &mut Servers, retry: &Call) -> Result<()> {
    nodes.check_running()?;
    let timeout = Duration::from_secs(1);
    for node in nodes.all() {
        let mut client = Client::new(vec![node.address()]).timeout(timeout);
        let name = &node.options().node;
        if client.send(retry).await.is_ok_and(|answer| answer.status.is_success()) {
            return Err(violation(format!("the empty {name} has made a second order for a key")));
        }
        if probe(node.address(), "/readyz", timeout).await.is_ok() {
            return Err(violation(format!("the empty {name} is ready beside its backups")));
        }
    }
    Ok(())
}
