//! Two of three disks are lost. The operator backs up the directory of the third node, and no order is lost.

use std::path::Path;

use anyhow::{Context, Result};
use catga_crash_test::harness::{files_below, violation};

use super::production::{BACKUPS, Backup, ORDERS, Production};
use super::{DATA, DrillReport, audit};

pub(super) async fn run(program: &Path, dir: &Path) -> Result<DrillReport> {
    // The schedule makes no backup during the drill, so only the nodes have the later orders.
    let mut production = Production::start(program, dir, "1h").await?;
    let clients = production.start_clients();
    clients.wait_for(ORDERS).await?;
    let (leader, _) = production.nodes.leader().await?;
    production.back_up(&production.nodes.all()[leader]).await?;
    clients.wait_for(ORDERS).await?;

    // A follower is lost first, so that each later acknowledgement needs the survivor. If both were lost at once, the
    // last orders might be on their disks alone, and no recovery could save them.
    let follower = (leader + 1) % 3;
    let survivor = (leader + 2) % 3;
    production.lose(&[follower])?;
    clients.wait_for(ORDERS).await?;
    // The survivor crashes too, with entries that it does not know to be committed.
    production.nodes.kill(&[leader, survivor])?;
    production.lose(&[leader])?;
    let requests = clients.finish().await?;

    let stopped = format!("{DATA}/{}", production.nodes.all()[survivor].options().node);
    let read = || files_below(&dir.join(&stopped)).with_context(|| format!("read {stopped}"));
    let files = read()?;
    let words = ["backup", "--stopped", &stopped, "--into", BACKUPS];
    let backup: Backup = production.operator.read(&words).await?;
    if read()? != files {
        return Err(violation(format!("`backup --stopped` has changed {stopped}")));
    }

    production.restore(&[], backup).await?;
    audit::run(&production.nodes.addresses(), &requests, None).await
}
