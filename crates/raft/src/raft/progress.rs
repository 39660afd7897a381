use openraft::async_runtime::WatchReceiver;

use crate::RaftLog;

/// The progress of a node's log, as entry indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogProgress {
    /// The last entry.
    pub last: Option<u64>,
    /// The last applied entry.
    pub applied: Option<u64>,
    /// The last entry in the newest snapshot.
    pub snapshot: Option<u64>,
    /// The last purged entry.
    pub purged: Option<u64>,
}

impl RaftLog {
    /// The progress of the log.
    pub fn progress(&self) -> LogProgress {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let index = |id: Option<crate::LogId>| id.map(|id| id.index);
        LogProgress {
            last: index(metrics.last_log),
            applied: index(metrics.last_applied),
            snapshot: index(metrics.snapshot),
            purged: index(metrics.purged),
        }
    }
}
