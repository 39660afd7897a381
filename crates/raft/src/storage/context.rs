use std::io;
use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::{AppendRejection, LogIndex};

use crate::{LogId, SnapshotStore};

/// The storage of a node.
#[derive(Clone)]
pub struct Store<S> {
    /// The log for openraft.
    pub log: S,
    /// The newest snapshot.
    pub snapshots: Arc<dyn SnapshotStore>,
    /// The state of the disk that holds the log and the snapshots.
    pub context: Arc<dyn StorageContext>,
}

/// The storage operations that a Raft log needs in addition to openraft's traits.
pub trait StorageContext: Send + Sync + 'static {
    /// True while the disk is full. Appends are rejected before openraft sees them: the remaining
    /// space is for votes and pending writes.
    fn is_full(&self) -> bool {
        false
    }

    /// The last entry that the log knows as committed. After a crash, the node may not have applied it yet.
    fn committed(&self) -> Option<LogId> {
        None
    }

    /// The ids on both sides of each change of the term, also among purged entries, as far as the log knows them.
    fn term_bounds(&self) -> Vec<LogId> {
        Vec::new()
    }

    /// Why purged log segments stay on the disk, if they do.
    fn removal_error(&self) -> Option<String> {
        None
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

    /// How long the last sync of records took.
    fn last_sync_time(&self) -> Duration {
        Duration::ZERO
    }

    /// How long the writer of the log has been waiting for the disk; zero if it is idle.
    fn busy_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Implements [`Log::trim_limit`](catga_journal::Log::trim_limit).
    fn trim_limit(&self, checkpoint: LogIndex, kept_bytes: usize) -> Option<LogIndex> {
        _ = kept_bytes;
        Some(checkpoint)
    }

    /// Fails all writes that wait for disk space: the node is about to stop.
    fn stop_waiting(&self) {}

    /// Waits until the log can no longer be written, even if no write is pending, and returns the reason.
    fn ended(&self) -> BoxFuture<'_, io::Error> {
        Box::pin(std::future::pending())
    }

    /// Flushes pending writes and releases all resources. The log is not used afterwards.
    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// A write that takes longer degrades the health of the node.
const STALL: Duration = Duration::from_secs(2);

impl dyn StorageContext {
    /// How long the last write took, or the running one if that is longer.
    pub(crate) fn sync_time(&self) -> Duration {
        self.last_sync_time().max(self.busy_time())
    }

    /// Why the storage is degraded, for operators; none if it is healthy.
    pub(crate) fn degraded(&self) -> Option<String> {
        if let Some((_, why)) = self.blocked() {
            return Some(why.to_owned());
        }
        let stalled = (self.busy_time() >= STALL).then(|| {
            format!(
                "the disk is stalled: a write or sync of the log has not returned within {STALL:?}. This node \
                 stores no entries until it does"
            )
        });
        stalled.or_else(|| self.removal_error())
    }

    /// Why the storage rejects entries at present: the rejection for callers, and a text for operators.
    pub(crate) fn blocked(&self) -> Option<(AppendRejection, &'static str)> {
        if self.is_full() {
            let why = "the disk is full: it has no room for the next log segment, or for a checkpoint. \
                       This node stores no entries until there is space, and as leader rejects commands";
            return Some((AppendRejection::Full, why));
        }
        let why = "too many files are open: the next log segment cannot be created. Commands are \
                   rejected until it can; raise the limit of open files";
        self.too_many_open_files().then_some((AppendRejection::Overloaded, why))
    }
}

catga_host::debug_fields!(Store<S> { .. });
