use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;

use crate::SnapshotStore;

/// The storage of a Raft node.
pub struct Store<S> {
    /// The log for openraft.
    pub log: S,
    /// The newest snapshot.
    pub snapshots: Arc<dyn SnapshotStore>,
    /// The state of the disk below both.
    pub context: Arc<dyn StorageContext>,
}

/// What a Raft log needs from its storage beside openraft's traits.
pub trait StorageContext: Send + Sync + 'static {
    /// True while the disk is full. Appends are rejected before openraft sees them: the remaining
    /// space is for votes and pending writes.
    fn is_full(&self) -> bool {
        false
    }

    /// True while the log cannot open its next segment, since too many files are open. Appends are
    /// rejected.
    fn too_many_open_files(&self) -> bool {
        false
    }

    /// When the recent entry at `index` was synced; none if it is not yet.
    fn synced_at(&self, index: u64) -> Option<Duration> {
        _ = index;
        None
    }

    /// Rising thresholds, each with the number of syncs that took at least as long.
    fn slow_syncs(&self) -> Vec<(Duration, u64)> {
        Vec::new()
    }

    /// Fails all writes that wait for disk space: the node is about to stop.
    fn stop_waiting(&self) {}

    /// Waits until everything written to the log before the call is durable.
    ///
    /// # Errors
    /// When the log failed.
    fn flushed(&self) -> BoxFuture<'_, io::Result<()>>;

    /// Flushes pending writes and releases all resources. The log is not used afterwards.
    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

impl<S> fmt::Debug for Store<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}
