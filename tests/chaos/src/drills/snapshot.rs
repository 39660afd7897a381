//! All volumes are put back from snapshots of the running nodes. The nodes take no order on that older data, and their
//! message leads to a restore that loses only the orders after the last backup.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use catga_crash_test::harness::{files_below, violation};

use super::production::{ORDERS, Production};
use super::{DATA, DrillReport, PATIENCE, audit};

pub(super) async fn run(program: &Path, dir: &Path) -> Result<DrillReport> {
    let mut production = Production::start(program, dir, "1s").await?;
    let clients = production.start_clients();
    clients.wait_for(ORDERS).await?;
    let snapshots = dir.join(DATA).join("snapshots");
    // A snapshot has the files of one moment, as after a power failure.
    for node in production.nodes.all_mut() {
        node.pause()?;
        copy(&node.options().dir, &snapshots.join(&*node.options().node))?;
        node.resume()?;
    }

    let backed_up = clients.wait_for(ORDERS).await?;
    production.wait_until_backed_up(&backed_up).await?;
    production.lose(&[0, 1, 2])?;
    let requests = clients.finish().await?;
    for node in production.nodes.all() {
        let dir = &node.options().dir;
        let moved = fs::rename(snapshots.join(&*node.options().node), dir);
        moved.with_context(|| format!("put back {}", dir.display()))?;
    }

    let last = production.newest_backup_with(&backed_up).await?;
    let last = last.ok_or_else(|| violation("the backups have vanished"))?;
    let advice = format!("--which {} ", last.number);
    let nodes = &mut production.nodes;
    nodes.spawn()?;
    PATIENCE
        .until("a node advises the restore of the last backup", async || {
            if !nodes.statuses().await.is_empty() {
                return Err(violation("a node serves on a snapshot that is behind its backups"));
            }
            let is_advised =
                nodes.all().iter().any(|node| node.log_since_start().contains(&advice));
            Ok(is_advised.then_some(()))
        })
        .await?;
    for node in nodes.all_mut() {
        // Most have exited. The last one may wait for a quorum.
        let _ = node.kill();
    }

    production.restore(&["--which", &last.number.to_string()], last).await?;
    audit::run(&production.nodes.addresses(), &requests, Some(last)).await
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    for (path, bytes) in files_below(from).with_context(|| format!("read {}", from.display()))? {
        let path = to.join(path.strip_prefix(from).unwrap_or(&path));
        fs::create_dir_all(path.parent().unwrap_or(to))?;
        fs::write(&path, bytes).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}
