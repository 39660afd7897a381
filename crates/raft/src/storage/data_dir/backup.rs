//! Backs up the data directory of a stopped node, such as the only member that has survived.

use std::sync::Arc;

use catga_host::{BoxFuture, Files, Host};
use catga_journal::{
    Backups, DiskOptions, LogFiles, LogIndex, LogTail, StoppedBackup, StoppedLog, StoppedNode,
};
use catga_vocabulary::Fault;

use super::{DataDirError, Inspection};
use crate::SnapshotFiles;
use crate::storage::log::ReadOnlyLog;

impl Inspection {
    /// Adds the node's checkpoint and its whole log to `into`, with its views and erasures. Adds nothing if the newest
    /// backup of the journal there is ahead of the node. Blocks the current thread.
    ///
    /// # Errors
    /// When the journal is empty, a file is missing or corrupt, or the backup cannot be written.
    ///
    /// # Cancel safety
    /// Dropping the future may leave files that the next backup reuses.
    pub fn back_up<'a>(
        &'a self,
        host: &'a Arc<dyn Host>,
        into: Backups,
    ) -> BoxFuture<'a, Result<StoppedBackup, Fault>> {
        Box::pin(async move {
            let identity = self.readable_identity()?;
            let mut disk = DiskOptions::new(Arc::clone(&self.files), self.dir.join("journal"));
            let mut incarnation = identity.incarnation;
            if let Some(initial) = self.initial_membership()? {
                incarnation = initial.incarnation;
                disk = disk.with_cluster(initial.cluster);
            }
            let name = identity.name.clone();
            let log = StoppedLog::Own(self);
            let node = StoppedNode { dir: &self.dir, name, incarnation, disk, log };
            node.back_up(host, into).await
        })
    }
}

impl LogFiles for Inspection {
    fn read_after(
        &self,
        host: &Arc<dyn Host>,
        files: &Arc<dyn Files>,
        checkpoint: Option<LogIndex>,
    ) -> Result<LogTail, Fault> {
        let dir = self.dir.join("log");
        let log = ReadOnlyLog::open(&**files, &dir)?;
        if self.readable_identity()?.has_log && !log.has_segments() {
            return Err(DataDirError::LogMissing { dir }.into());
        }
        let purged = log.purged();
        if purged.map(|purged| purged.index) > checkpoint.map(|checkpoint| checkpoint.index) {
            // Raft's own entries may lie between the two. But after the loss of a checkpoint, commands lie there too.
            // The snapshots tell these cases apart, as at a start.
            let snapshots = self.dir.join("snapshots");
            SnapshotFiles::open(host, Arc::clone(files), snapshots, checkpoint, purged)?;
        }
        Ok(log.after(checkpoint)?)
    }
}
