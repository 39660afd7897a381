//! Backs up the data directory of a stopped node, on any backend.

use std::path::Path;
use std::sync::Arc;

use catga_host::{Host, TokioHost};
use catga_journal::{Backup, Backups, StoppedBackup};
use catga_vocabulary::Fault;

/// Adds all that the stopped node in the data directory `dir` has to `into`, with its views and erasures. Returns the
/// backup to restore. `dir` stays unchanged, and may be read-only.
///
/// Of a cluster member or a single node, it takes the whole log. So the backup may also have commands whose callers
/// got no answer. Of a node whose journal is on servers, it takes the last checkpoint, and needs no server.
///
/// If the newest backup of the journal in `into` is ahead of the node, it adds nothing, and returns that backup. So
/// call it for each member that has survived, in any order. The exception is a node that has stopped because its
/// servers lost entries: its backup is always added.
///
/// ```no_run
/// use catga::tools::{Which, back_up_stopped, restore};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let backup = back_up_stopped("data/node3", "/backups/shop").await?;
/// restore("/backups/shop", Which::Number(backup.number), "new/node1", "node1").await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// When `dir` is not a data directory, is in use, is corrupt or has an empty journal, or the backup cannot be written.
///
/// # Cancel safety
/// Dropping the future may leave files that the next backup reuses.
pub async fn back_up_stopped(
    dir: impl AsRef<Path>,
    into: impl Into<Backups>,
) -> Result<Backup, Fault> {
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    Ok(back_up_stopped_on(&host, dir, into).await?.backup)
}

/// Like [`back_up_stopped`], on any host. It also returns how far the node has come, and whether a backup was added.
///
/// # Errors
/// As for [`back_up_stopped`].
///
/// # Cancel safety
/// As for [`back_up_stopped`].
pub async fn back_up_stopped_on(
    host: &Arc<dyn Host>,
    dir: impl AsRef<Path>,
    into: impl Into<Backups>,
) -> Result<StoppedBackup, Fault> {
    let files = host.files();
    let dir = dir.as_ref();
    let into = super::locate(into.into());
    #[cfg(feature = "servers")]
    if let Some(on_servers) = catga_tape::DataDir::inspect(&files, dir)? {
        return on_servers.back_up(host, into).await;
    }
    let inspection = super::inspect(&files, dir)?;
    inspection.back_up(host, into).await
}
