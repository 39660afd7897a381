//! The Raft log in segment files, for openraft and for a node without peers.
//!
//! One task, the [`writer`], writes everything in one order: entries, votes, truncations and purges. It writes all
//! queued requests together, syncs once, and then answers them. So a vote never becomes durable before
//! an earlier entry.
//!
//! At startup, [`survey`] finds the segments and [`replay`] reads their records, both for [`recover`].

mod entries;
mod error;
mod records;
mod recover;
mod replay;
mod reserve;
mod segments;
mod slow_syncs;
mod stopped;
mod survey;
mod sync_times;
mod verify;
mod writer;
mod zeros;

#[cfg(test)]
mod fuzz;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_host::{BoxFuture, Files, Host};
use catga_journal::LogIndex;
use catga_journal::segment::SegmentError;
use openraft::alias::EntryOf;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use self::entries::Entries;
use self::slow_syncs::SlowSyncs;
use self::sync_times::SyncTimes;
use self::writer::{WriteRequest, WriteWaiter, run_with_task};
use crate::raft::batch::log_index;
use crate::{LogId, TypeConfig, Vote};

pub(crate) use self::error::CORRUPT_REMEDY;
pub use self::error::StorageError;
pub(crate) use self::recover::read_entries;
pub(crate) use self::stopped::ReadOnlyLog;
pub use self::verify::verify_log;
pub(crate) use self::verify::{purged, verify_expecting};

/// How soon a write is repeated when the disk is full.
pub(crate) const FULL_DISK_RETRY: Duration = Duration::from_millis(500);

/// The options of a [`LogStorage`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct StorageOptions {
    /// The size of a segment file in bytes.
    pub segment_bytes: u64,
    /// How many bytes of the newest entries are cached in memory; older ones are read from disk. A node
    /// without peers caches none.
    pub cached_bytes: usize,
}

impl Default for StorageOptions {
    fn default() -> Self {
        Self { segment_bytes: 16 << 20, cached_bytes: 16 << 20 }
    }
}

/// The Raft log of one node, on disk.
#[derive(Clone, Debug)]
pub struct LogStorage(Arc<Inner>);

struct Inner {
    host: Arc<dyn Host>,
    dir: PathBuf,
    shared: Arc<LogShared>,
    /// Processed in order. Bounded by openraft's writes in flight.
    requests: mpsc::UnboundedSender<WriteRequest>,
    /// Taken by [`LogStorage::spawn_beside_writer`].
    beside_writer: Mutex<Option<oneshot::Sender<BoxFuture<'static, ()>>>>,
}

catga_host::debug_fields!(Inner { dir, .. });

/// The state shared by readers and the writer.
#[derive(Debug, Default)]
struct LogShared {
    /// Never locked while waiting for the disk, except to read entries that are not cached.
    entries: Mutex<Entries>,
    /// The disk is too full for the next segment.
    is_full: AtomicBool,
    /// The next segment cannot be opened, since too many files are open.
    too_many_open_files: AtomicBool,
    /// Why the oldest purged segment cannot be removed. It keeps the later ones too.
    removal_error: Mutex<Option<String>>,
    /// Writes fail instead of waiting for disk space.
    is_stopping: AtomicBool,
    /// The error that has ended the writer.
    failure: OnceLock<String>,
    /// When the writer woke up last; none while it waits for requests.
    busy_since: Mutex<Option<Duration>>,
    sync_times: SyncTimes,
    slow_syncs: SlowSyncs,
}

impl LogShared {
    /// True if a write that failed with `error` should be repeated.
    fn should_retry(&self, error: &SegmentError) -> bool {
        error.is_temporary() && !self.is_stopping.load(Ordering::Relaxed)
    }

    /// Records and logs why the log cannot continue; commands are rejected until
    /// [`record_resumed`](Self::record_resumed).
    fn record_blocked(&self, error: &SegmentError) {
        let (flag, cause) = if error.is_full() {
            (&self.is_full, "the disk is full")
        } else {
            (&self.too_many_open_files, "too many open files")
        };
        if !flag.swap(true, Ordering::Relaxed) {
            tracing::error!(%error, "{cause}: the log cannot continue, and commands are rejected");
        }
    }

    /// Records that the next segment is ready.
    fn record_resumed(&self, dir: &Path) {
        let had_too_many_files = self.too_many_open_files.swap(false, Ordering::Relaxed);
        if self.is_full.swap(false, Ordering::Relaxed) || had_too_many_files {
            tracing::info!(dir = %dir.display(), "the log can continue");
        }
    }

    fn set_busy_since(&self, time: Option<Duration>) {
        *self.busy_since.lock() = time;
    }
}

impl LogStorage {
    /// Opens the log in `dir`, which is created if it does not exist. Blocks the current thread.
    ///
    /// Truncates an incomplete last write.
    ///
    /// # Errors
    /// When durable data is missing or corrupted, or an I/O operation fails. The files are
    /// unchanged then.
    pub async fn open(
        host: &Arc<dyn Host>,
        files: Arc<dyn Files>,
        dir: &Path,
        options: StorageOptions,
    ) -> Result<Self, StorageError> {
        Self::open_expecting(host, files, dir, options, false).await
    }

    /// As [`open`](Self::open). If the log `existed`, a first segment without a head is corrupted, and
    /// not left over from its creation.
    pub(crate) async fn open_expecting(
        host: &Arc<dyn Host>,
        files: Arc<dyn Files>,
        dir: &Path,
        options: StorageOptions,
        existed: bool,
    ) -> Result<Self, StorageError> {
        let made = files.create_dir(dir).await;
        made.map_err(|source| StorageError::Directory { path: dir.to_owned(), source })?;
        let recovered = recover::recover(host, files, dir, &options, existed).await?;
        let entries = Mutex::new(recovered.entries);
        let shared = Arc::new(LogShared { entries, ..LogShared::default() });
        let (requests, queue) = mpsc::unbounded_channel();
        let writer = recovered.writer.run(Arc::clone(&shared), queue);
        let (beside_writer, task) = oneshot::channel();
        drop(host.spawn_thread("log-flush", Box::pin(run_with_task(Box::pin(writer), task))));
        let dir = dir.to_owned();
        let beside_writer = Mutex::new(Some(beside_writer));
        Ok(Self(Arc::new(Inner { host: Arc::clone(host), dir, shared, requests, beside_writer })))
    }

    /// Runs `task` on the thread of the writer, so that its writes wake no other thread. Drops it
    /// if the writer has ended, or on a second call.
    pub(crate) fn spawn_beside_writer(&self, task: BoxFuture<'static, ()>) {
        let sender = self.0.beside_writer.lock().take();
        drop(sender.map(|sender| sender.send(task)));
    }

    /// Appends `entries`, and waits until they are durable.
    pub(crate) async fn append_durably(&self, entries: Vec<EntryOf<TypeConfig>>) -> io::Result<()> {
        let (flushed, wait) = oneshot::channel();
        self.0.shared.entries.lock().append(&entries)?;
        self.send(WriteRequest::Append(entries, WriteWaiter::Other(flushed)))?;
        wait.await.map_err(|_| io::Error::other("the log stopped before an entry was flushed"))?
    }

    /// The log id of the entry at `index`; none if it is purged, or not appended yet.
    pub(crate) fn log_id(&self, index: u64) -> Option<LogId> {
        self.0.shared.entries.lock().log_id(index)
    }

    /// The log id of the last entry, purged or not.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.0.shared.entries.lock().last()
    }

    /// The last entry at or below `upto` that at least `bytes` of entries follow, if there is one.
    pub fn last_followed_by(&self, bytes: usize, upto: u64) -> Option<LogIndex> {
        self.0.shared.entries.lock().last_followed_by(bytes as u64, upto).as_ref().map(log_index)
    }

    /// True while the disk is too full for the next segment. Commands must be rejected then: the
    /// remaining space is for votes.
    pub fn is_full(&self) -> bool {
        self.0.shared.is_full.load(Ordering::Relaxed)
    }

    /// True while the next segment cannot be opened, since too many files are open.
    pub fn too_many_open_files(&self) -> bool {
        self.0.shared.too_many_open_files.load(Ordering::Relaxed)
    }

    /// Why purged segments stay on the disk, if they do.
    pub(crate) fn removal_error(&self) -> Option<String> {
        self.0.shared.removal_error.lock().clone()
    }

    /// When the recent entry at `index` was synced; none if it is not yet.
    pub fn synced_at(&self, index: u64) -> Option<Duration> {
        self.0.shared.sync_times.of(index)
    }

    /// Rising thresholds, each with the number of syncs that took at least as long.
    pub fn slow_syncs(&self) -> Vec<(Duration, u64)> {
        self.0.shared.slow_syncs.counts()
    }

    /// How long the last sync of records took.
    pub fn last_sync_time(&self) -> Duration {
        self.0.shared.slow_syncs.last()
    }

    /// How long the writer has been working on its current batch; zero if it is idle.
    pub fn busy_time(&self) -> Duration {
        let since = *self.0.shared.busy_since.lock();
        since.map_or(Duration::ZERO, |since| self.0.host.now().saturating_sub(since))
    }

    /// The last purged log id.
    pub fn purged(&self) -> Option<LogId> {
        self.0.shared.entries.lock().purged
    }

    /// The last entry that the node has known as committed, also before its restart.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.0.shared.entries.lock().committed
    }

    /// The ids on both sides of each change of the term, also among purged entries.
    pub(crate) fn term_bounds(&self) -> Vec<LogId> {
        self.0.shared.entries.lock().term_bounds()
    }

    /// Fails writes that wait for disk space, now and later.
    pub fn stop_waiting(&self) {
        self.0.shared.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Waits until everything appended or voted before the call is durable.
    ///
    /// # Errors
    /// When the write failed; the log accepts no more writes then.
    pub async fn flushed(&self) -> io::Result<()> {
        let (flushed, wait) = oneshot::channel();
        self.send(WriteRequest::Flush(flushed))?;
        wait.await.map_err(|_| io::Error::other("the log stopped before it was flushed"))?
    }

    /// Waits until the writer has failed or stopped, and returns the reason.
    pub async fn ended(&self) -> io::Error {
        self.0.requests.closed().await;
        self.ended_error()
    }

    /// Flushes everything and stops.
    pub async fn shutdown(&self) {
        let (done, stopped) = oneshot::channel();
        if self.0.requests.send(WriteRequest::Stop(done)).is_ok() {
            // A writer that failed has nothing left to write.
            let _ = stopped.await;
        }
    }

    fn send(&self, request: WriteRequest) -> io::Result<()> {
        self.0.requests.send(request).map_err(|_| self.ended_error())
    }

    #[cold]
    fn ended_error(&self) -> io::Error {
        let dir = self.0.dir.display();
        let why = self.0.shared.failure.get().map(|why| format!(" ({why})")).unwrap_or_default();
        io::Error::other(format!(
            "the log in {dir} has failed and accepts no more writes{why}; restart the node"
        ))
    }
}

impl RaftLogReader<TypeConfig> for LogStorage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<EntryOf<TypeConfig>>, io::Error> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let mut entries = self.0.shared.entries.lock();
        let start = start.max(entries.first());
        let end = end.min(entries.end());
        if start >= end { Ok(Vec::new()) } else { entries.read(start, end, usize::MAX) }
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.0.shared.entries.lock().vote)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<EntryOf<TypeConfig>>, io::Error> {
        /// About the size that an append to a peer should have.
        const READ_BYTES: usize = 1 << 20;
        if start >= end {
            Ok(Vec::new())
        } else {
            self.0.shared.entries.lock().read(start, end, READ_BYTES)
        }
    }
}

impl RaftLogStorage<TypeConfig> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let entries = self.0.shared.entries.lock();
        Ok(LogState { last_purged_log_id: entries.purged, last_log_id: entries.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// Returns when the vote is synced: a node that forgot its vote after a power failure could vote twice in
    /// one term, and two leaders could be elected.
    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let (flushed, wait) = oneshot::channel();
        self.0.shared.entries.lock().vote = Some(*vote);
        self.send(WriteRequest::Vote(*vote, flushed))?;
        wait.await.map_err(|_| io::Error::other("the log stopped before a vote was flushed"))?
    }

    /// The next write records it. Raft never reads it back: it only guards against a leader that lacks the entry.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let mut entries = self.0.shared.entries.lock();
        entries.committed = entries.committed.max(committed);
        Ok(())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        flushed: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = EntryOf<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let new: Vec<_> = entries.into_iter().collect();
        // openraft requires that entries are readable at once; `flushed` is called when they are
        // durable.
        self.0.shared.entries.lock().append(&new)?;
        self.send(WriteRequest::Append(new, WriteWaiter::Append(flushed)))
    }

    /// Returns when the truncation is synced. openraft may install a snapshot next. openraft fails
    /// to start if the snapshot has a newer term and a lower index than the last entry of the log.
    async fn truncate_after(&mut self, kept: Option<LogId>) -> Result<(), io::Error> {
        self.0.shared.entries.lock().truncate_after(kept.map(|kept| kept.index));
        self.send(WriteRequest::Truncate(kept.map(|kept| kept.index)))?;
        self.flushed().await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.0.shared.entries.lock().purge(upto);
        self.send(WriteRequest::Purge(upto))
    }
}
