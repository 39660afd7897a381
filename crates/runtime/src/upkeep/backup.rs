use std::path::Path;
use std::sync::Arc;

use catga_core::Fault;
use tokio::sync::oneshot;

use crate::node::shutting_down;
use crate::upkeep::people::with_erased;
use crate::{Backup, BackupError, Backups, Node};

impl Node {
    /// Adds a backup of the journal to a directory, which is created if it is missing. The node continues to
    /// serve.
    ///
    /// The backup is a consistent snapshot of everything that any node acknowledged before the call: history,
    /// recorded answers, keys, sessions, cursors and dead letters. Data of earlier backups in the directory
    /// is not copied again. Any node with a data directory can make one.
    ///
    /// ```no_run
    /// # async fn example(node: catga_runtime::Node) -> Result<(), catga_runtime::BackupError> {
    /// use catga_runtime::Backups;
    ///
    /// let backup = node.backup(Backups::new("/backups/shop").keep(7)).await?;
    /// println!("backup {}: all up to {}", backup.number, backup.position);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// When the node has no data directory, no leader confirms the head of the journal, another backup is
    /// being made in the directory, the directory contains other files, an I/O operation fails, or the data
    /// is damaged. The next attempt reuses what was copied.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop a backup that has started copying.
    pub async fn backup(&self, into: impl Into<Backups>) -> Result<Backup, BackupError> {
        let inner = &self.0;
        if !inner.lifecycle.is_running() {
            return Err(shutting_down().into());
        }
        let into = into.into();
        let dir = into.dir().display().to_string();
        let prepared = async {
            let head = inner.confirmed_head(inner.limits.deadline).await?;
            Ok((with_erased(inner, into).await?, head.offset))
        };
        let backup = match prepared.await {
            Ok((into, head)) => inner.journal.backup(into, head),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        };
        let node = Arc::downgrade(inner);
        let (result, receiver) = oneshot::channel();
        // Spawned, so that the metrics count the backup even if the caller drops this future.
        let task = async move {
            let made = backup.await;
            if let Err(error) = &made {
                tracing::error!(%error, dir, "no backup was made");
            }
            if let Some(node) = node.upgrade() {
                node.metrics.backed_up(made.is_ok().then(|| node.host.wall_ms()));
            }
            let _ = result.send(made);
        };
        drop(inner.host.spawn("backup", Box::pin(task)));
        receiver
            .await
            .unwrap_or_else(|_| Err(Fault::internal("the backup task was aborted").into()))
    }

    /// Logs and counts a backup into `dir` that was not started.
    #[doc(hidden)]
    pub fn backup_not_started(&self, dir: &Path, why: &str) {
        tracing::error!(why, dir = %dir.display(), "no backup was made");
        self.0.metrics.backed_up(None);
    }
}
