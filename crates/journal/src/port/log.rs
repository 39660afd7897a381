use std::future::{pending, ready};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::{Fault, NodeName};

use crate::{LogIndex, LogSnapshot, Repairable, SnapshotChunks};

/// A durable total order of entries. An entry is opaque bytes.
///
/// A log is opened with an [`Applier`], to which it delivers every entry, on every node.
///
/// # Contract
/// 1. *Order.* Every node's applier gets the same entries in the same order, each once per lifetime
///    of the applier's state, with strictly increasing [`LogIndex`]es.
/// 2. *Integrity.* Each delivered entry was appended by a client, and is unchanged.
/// 3. *Durability.* Once `append` has returned `Ok`, the entry has the durability that
///    [`guarantees`](Self::guarantees) states, and was or will be delivered on every node.
/// 4. *Rejection is definite.* After [`AppendError::Refused`] the entry is never delivered.
/// 5. *Doubt is reported.* After [`AppendError::InDoubt`] the entry may be delivered once, later,
///    or never. A log that loses its leadership completes all pending appends within bounded time.
/// 6. *Apply before acknowledge.* Where the node has an applier, it has applied the entry when
///    `append` returns `Ok`.
/// 7. *Read index.* The result of [`read_index`](Self::read_index) is at or above the index of every entry
///    acknowledged anywhere before the call, and is returned only while leadership is confirmed. Where the node has an
///    applier, it has applied every entry up to it. The log must wait for that itself, since the applier never sees
///    the log's internal records.
/// 8. *Snapshots.* An applier that installed a snapshot gets exactly the entries after it.
/// 9. *Trimming* drops only entries at or below the given index that no restart of this node needs.
pub trait Log: Send + Sync + 'static {
    /// Appends `entry`.
    ///
    /// # Errors
    /// See [`AppendError`].
    ///
    /// # Cancel safety
    /// Dropping the future leaves the outcome in doubt, as in rule 5.
    fn append(&self, entry: Bytes) -> impl Future<Output = Result<LogIndex, AppendError>> + Send;

    /// Runs the task that calls [`append`](Self::append) on the log's own thread, where the program's tasks cannot
    /// delay it. Returns the task if there is no such thread. Called once.
    fn spawn_batcher(&self, batcher: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
        Some(batcher)
    }

    /// True if disks and links are so quick that appends gain nothing by overlapping. Effects then gather while one
    /// append is in flight.
    fn prefers_serial_appends(&self) -> bool {
        false
    }

    /// Notes that a caller or a subscriber on this node needs new entries at once. Without such notes, a busy log may
    /// deliver entries to a follower in bulk, some milliseconds late. Must be cheap.
    fn note_reader(&self) {}

    /// Returns an index that covers everything acknowledged before the call.
    ///
    /// # Errors
    /// When leadership cannot be confirmed.
    fn read_index(&self) -> impl Future<Output = Result<LogIndex, Fault>> + Send;

    /// The leadership as this node knows it.
    fn leadership(&self) -> Leadership;

    /// Resolves once [`leadership`](Self::leadership) differs from `known`; never for a log whose
    /// leadership is fixed.
    ///
    /// # Cancel safety
    /// Cancel safe.
    fn leadership_changed(&self, known: &Leadership) -> impl Future<Output = ()> + Send {
        let _ = known;
        pending()
    }

    /// The term of [`leadership`](Self::leadership); cheaper, since it is read for each effect.
    fn term(&self) -> u64 {
        self.leadership().term
    }

    /// Makes a durable snapshot of the applier's current state, so that a restart does not replay
    /// the whole log. Does nothing for a log that is lost with its process.
    ///
    /// # Errors
    /// When the snapshot failed.
    fn snapshot(&self) -> impl Future<Output = Result<(), Fault>> + Send {
        ready(Ok(()))
    }

    /// Allows the log to drop entries at or below `upto`, which a durable snapshot covers.
    fn trim(&self, upto: LogIndex) -> impl Future<Output = ()> + Send;

    /// How far the log may be trimmed, so that the node can still start from the applier's state at `checkpoint`, and
    /// at least `kept_bytes` of entries stay for lagging followers. None if all entries must stay.
    ///
    /// Only the log knows the entries of earlier runs. The default ignores `kept_bytes`, so a log that trims
    /// should override it.
    fn trim_limit(&self, checkpoint: LogIndex, kept_bytes: usize) -> Option<LogIndex> {
        let _ = kept_bytes;
        Some(checkpoint)
    }

    /// Records durably how far this node has applied, if the log may lose applied entries. The next start then detects
    /// such a loss. Blocks.
    ///
    /// # Errors
    /// When storage failed.
    fn sync_applied(&self) -> impl Future<Output = Result<(), Fault>> + Send {
        ready(Ok(()))
    }

    /// Where a node with the checkpoint at `upto` resumes reading, if the log outlives the node's disk. A backup of that
    /// checkpoint stores it. Blocks.
    ///
    /// # Errors
    /// When storage failed.
    fn bookmark(&self, upto: LogIndex) -> Result<Option<Bytes>, Fault> {
        let _ = upto;
        Ok(None)
    }

    /// Notes that a backup with this [`bookmark`](Self::bookmark) is durable in `dir`.
    fn note_backup(&self, dir: &Path, bookmark: Bytes) {
        let _ = (dir, bookmark);
    }

    /// The reason why the log takes no entries, once that has lasted longer than an election.
    /// Appends are then rejected early, and the node is not ready.
    fn unavailable(&self) -> Option<String> {
        None
    }

    /// Says that this node has long failed to apply entries that its cluster has committed. Its local reads are stale
    /// then, so it is not ready. It still forwards commands.
    fn behind(&self) -> Option<String> {
        None
    }

    /// The reason why the log is degraded, if it is. Reads still work.
    fn degraded(&self) -> Option<String> {
        None
    }

    /// Resolves to the error that stopped the log permanently.
    fn failed(&self) -> impl Future<Output = Fault> + Send {
        pending()
    }

    /// When a recent entry was synced to the disk of this node, on the clock of its host. None if it is not synced
    /// yet, or the log is not on this disk.
    fn synced_at(&self, index: LogIndex) -> Option<std::time::Duration> {
        _ = index;
        None
    }

    /// A histogram of the syncs since the start: ascending thresholds, each with the number of syncs that took at
    /// least that long. Empty if the log is not on the disk of this node.
    fn slow_syncs(&self) -> Vec<(std::time::Duration, u64)> {
        Vec::new()
    }

    /// The fill levels of the log's tables and queues.
    fn held(&self) -> Vec<crate::FillLevel> {
        Vec::new()
    }

    /// The durability of an acknowledged entry.
    fn guarantees(&self) -> crate::Guarantees;

    /// Stops taking entries, completes pending appends, and closes files and tasks.
    fn shutdown(&self) -> impl Future<Output = ()> + Send;
}

/// The state machine to which a log delivers entries.
///
/// # Contract
/// 1. Calls are sequential. None may block on anything but the applier's own storage.
/// 2. `apply` is deterministic: equal entries give equal states.
/// 3. `install(snapshot())` on another node gives an equal state. Where snapshots have
///    [`pieces`](Self::pieces), these must be transferred first.
/// 4. `applied` names the last entry in the state, also after a restart.
/// 5. A persistent state is durable when `install` returns, since the log below it is then dropped.
///    Until then the former state stays durable.
pub trait Applier: Send + 'static {
    /// The last entry in the state, or none.
    fn applied(&self) -> Option<LogIndex>;

    /// Applies the next entries, in order.
    ///
    /// # Errors
    /// Only when the node must stop: an entry cannot be decoded, or storage failed.
    fn apply(&mut self, entries: &[Delivered]) -> Result<(), Fault>;

    /// Takes a snapshot of the whole state that another node can install. This call only freezes
    /// the state. The slow part runs in [`build`](PendingSnapshot::build), while further entries
    /// are applied.
    ///
    /// # Errors
    /// When storage failed.
    fn snapshot(&mut self) -> Result<PendingSnapshot, Fault>;

    /// Replaces the whole state.
    ///
    /// # Errors
    /// When the snapshot is corrupt or storage failed. The former state is restored, by a restart
    /// at the latest.
    ///
    /// # Cancel safety
    /// Dropping the future leaves either the former or the new state; a restart recovers one of them.
    fn install(&mut self, snapshot: LogSnapshot) -> BoxFuture<'_, Result<(), Fault>>;

    /// The chunk transfer for snapshots that only list their files; none if a snapshot contains the whole state.
    fn pieces(&self) -> Option<Arc<dyn SnapshotChunks>> {
        None
    }

    /// Repairs the applier's history from the copies on other nodes; none if repair is not supported.
    fn repairable(&self) -> Option<Arc<dyn Repairable>> {
        None
    }
}

/// An entry as it is delivered to the applier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// Its position.
    pub index: LogIndex,
    /// The bytes as appended.
    pub entry: Bytes,
}

/// A snapshot whose state is frozen and is being written.
pub struct PendingSnapshot {
    upto: Option<LogIndex>,
    data: BoxFuture<'static, Result<Bytes, Fault>>,
}

impl PendingSnapshot {
    /// A snapshot up to `upto`, which `data` writes. Once `data` has succeeded, the applier can
    /// restart from it.
    pub fn new(
        upto: Option<LogIndex>,
        data: impl Future<Output = Result<Bytes, Fault>> + Send + 'static,
    ) -> Self {
        Self { upto, data: Box::pin(data) }
    }

    /// The last entry in the snapshot.
    pub fn upto(&self) -> Option<LogIndex> {
        self.upto
    }

    /// Waits until the snapshot is written.
    ///
    /// # Errors
    /// When storage failed.
    ///
    /// # Cancel safety
    /// Dropping the future leaves open whether the snapshot was written.
    pub async fn build(self) -> Result<LogSnapshot, Fault> {
        Ok(LogSnapshot { upto: self.upto, data: self.data.await? })
    }
}

impl From<LogSnapshot> for PendingSnapshot {
    fn from(snapshot: LogSnapshot) -> Self {
        Self::new(snapshot.upto, ready(Ok(snapshot.data)))
    }
}

catga_host::debug_fields!(PendingSnapshot { upto, .. });

/// The reason why an entry was not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AppendError {
    /// The entry is not in the log and never will be.
    Refused(AppendRejection),
    /// The entry may be in the log. Contains the cause.
    InDoubt(String),
}

/// The reason why a log rejected an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AppendRejection {
    /// This node is not the leader.
    NotLeader {
        /// The current term, as this node knows it.
        term: u64,
        /// The leader, if known.
        leader: Option<NodeName>,
    },
    /// The log is stopping or has stopped.
    Stopped,
    /// The entry exceeds the size limit.
    TooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// The queue of pending entries is full.
    Overloaded,
    /// The disk is full.
    Full,
    /// The disks of so many other nodes are full that no quorum can store the entry.
    PeersFull,
    /// The server that stores the log cannot be reached, or takes no entries. Contains the cause.
    Unavailable(String),
    /// The server that stores the log is full. The message names the server.
    ServerFull(String),
}

/// The leadership as one node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The latest known term; it never decreases.
    pub term: u64,
    /// The role of this node.
    pub role: Role,
    /// The leader of that term, if known.
    pub leader: Option<NodeName>,
}

/// The role of a node in its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Role {
    /// Appends entries, and has applied everything acknowledged before its term.
    Leader,
    /// Follows a leader.
    Follower,
    /// Follows a leader, without a vote.
    Learner,
    /// Requests votes, or was elected and has not yet applied an entry of its own term.
    Candidate,
}
