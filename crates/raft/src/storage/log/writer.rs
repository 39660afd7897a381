//! The task that writes and syncs the log. It takes [`WriteRequest`]s in order, and answers each once it is durable.
//! While the disk is full it repeats the write. It also creates and removes segments; [`recycle`] reuses them.

mod recycle;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Files, Host, Open};
use catga_journal::failpoints::Failpoint;
use catga_journal::segment::{FrameKind, SegmentError, SegmentWriter};
use futures_util::future::{Either, join, select};
use openraft::alias::EntryOf;
use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, oneshot};

use super::entries::EntryLocation;
use super::records::{
    HardState, STATE, TRUNCATE, VOTE, encode_bounds, encode_entry, encode_state, encode_state_into,
    encode_vote,
};
use super::segments::{ROLL_BYTES, create, segment_path};
use super::zeros::ZerosAhead;
use super::{FULL_DISK_RETRY, LogShared, StorageOptions, reserve};
use crate::{LogId, TypeConfig, Vote};

/// The maximum number of requests in one write.
const REQUESTS_MAX: usize = 1024;

/// After this idle time the synced position is written to the file. Under load, each batch records
/// the synced position of the previous batches.
const IDLE_TIMEOUT: Duration = Duration::from_millis(50);

/// The pause before the removal of a purged segment is repeated.
const REMOVAL_RETRY: Duration = Duration::from_secs(10);

/// How often to check that the segment file still exists: writes to a deleted file succeed, and are
/// lost with the process.
const FILE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A write, in the order of the queue.
pub(super) enum WriteRequest {
    Append(Vec<EntryOf<TypeConfig>>, WriteWaiter),
    Vote(Vote, oneshot::Sender<io::Result<()>>),
    /// Keeps the entries up to this index.
    Truncate(Option<u64>),
    Purge(LogId),
    /// Answered once all earlier requests are durable.
    Flush(oneshot::Sender<io::Result<()>>),
    Stop(oneshot::Sender<()>),
}

/// A caller that waits for a write.
pub(super) enum WriteWaiter {
    Append(IOFlushed<TypeConfig>),
    Other(oneshot::Sender<io::Result<()>>),
}

impl WriteWaiter {
    fn answer(self, result: io::Result<()>) {
        match self {
            Self::Append(flushed) => flushed.io_completed(result),
            // The caller may have been dropped.
            Self::Other(flushed) => drop(flushed.send(result)),
        }
    }
}

/// Runs `writer`, and beside it the `task` that may be sent while it runs.
pub(super) async fn run_with_task(
    writer: BoxFuture<'static, ()>,
    task: oneshot::Receiver<BoxFuture<'static, ()>>,
) {
    match select(writer, task).await {
        Either::Left(_) => {}
        // The task first, so that the writer finds its requests in the same poll.
        Either::Right((Ok(task), writer)) => _ = join(task, writer).await,
        Either::Right((Err(_), writer)) => writer.await,
    }
}

/// Writes the segments of a log.
#[derive(Debug)]
pub(super) struct LogWriter {
    pub(super) host: Arc<dyn Host>,
    pub(super) files: Arc<dyn Files>,
    pub(super) dir: PathBuf,
    pub(super) options: StorageOptions,
    pub(super) state: HardState,
    /// Kept between batches, so that noting a commit allocates nothing.
    pub(super) encoded_state: Vec<u8>,
    pub(super) segment: SegmentWriter,
    pub(super) number: u64,
    /// The next segment, already created.
    pub(super) spare: Option<SegmentWriter>,
    /// When the next old frames of the current segment are erased, if it is recycled.
    pub(super) erase_at: Duration,
    /// When the spare segment is replaced by a new file, if it is recycled.
    pub(super) spare_expires_at: Duration,
    pub(super) zeros: ZerosAhead,
    /// The [reserve] is complete.
    pub(super) is_reserved: bool,
    /// The last index in each sealed segment.
    pub(super) sealed: BTreeMap<u64, Option<u64>>,
    /// The last index in the current segment.
    pub(super) last: Option<u64>,
    /// When the existence of the file was last checked.
    pub(super) checked_at: Duration,
}

impl LogWriter {
    /// Processes the queue until all senders are dropped.
    pub(super) async fn run(
        mut self,
        shared: Arc<LogShared>,
        mut queue: mpsc::UnboundedReceiver<WriteRequest>,
    ) {
        // A power cut may have undone their removal.
        self.remove_purged(&shared);
        if let Err(error) = self.prepare_next(&shared).await {
            return fail(&error, &shared, &mut queue);
        }
        let mut requests = Vec::new();
        let mut needs_mark = false;
        loop {
            let has_old_files = shared.removal_error.lock().is_some();
            let wait = match (needs_mark, self.spare.is_none()) {
                (true, _) => IDLE_TIMEOUT,
                (false, true) => FULL_DISK_RETRY,
                (false, false) if has_old_files => REMOVAL_RETRY,
                (false, false) => Duration::MAX,
            };
            let wait = wait.min(self.until_erasure());
            let host = Arc::clone(&self.host);
            let idle = async move {
                match wait {
                    Duration::MAX => std::future::pending().await,
                    wait => host.sleep(wait).await,
                }
            };
            shared.set_busy_since(None);
            let taken = tokio::select! {
                biased;
                taken = queue.recv_many(&mut requests, REQUESTS_MAX) => Some(taken),
                () = idle => None,
            };
            shared.set_busy_since(Some(self.host.now()));
            match taken {
                Some(0) => return,
                Some(_) => {
                    let stopped = match self.process(&mut requests, &shared).await {
                        Ok(stopped) => stopped,
                        Err(error) => return fail(&error, &shared, &mut queue),
                    };
                    needs_mark = true;
                    if let Some(stopped) = stopped {
                        // Neither is required, and no answer depends on them.
                        if self.mark().await.is_ok() {
                            let _ = self.erase_all(&shared).await;
                        }
                        drop(self.spare.take());
                        let _ = stopped.send(());
                        return;
                    }
                }
                None if needs_mark => {
                    needs_mark = false;
                    if let Err(error) = self.become_idle(&shared).await {
                        return fail(&error, &shared, &mut queue);
                    }
                }
                None if has_old_files => self.remove_purged(&shared),
                None => {}
            }
            if let Err(error) = self.erase_expired().await {
                return fail(&error, &shared, &mut queue);
            }
            if let Err(error) = self.prepare_next(&shared).await {
                return fail(&error, &shared, &mut queue);
            }
        }
    }

    /// Writes what the next batch would have recorded: the last commit and the synced position.
    async fn become_idle(&mut self, shared: &LogShared) -> Result<(), SegmentError> {
        if self.note_committed(shared) {
            self.commit(shared).await?;
        }
        self.mark().await
    }

    /// Adds the last commit to the batch, if it is new and the segment has room. Returns true if it was added.
    ///
    /// After a crash, the node thereby knows which entries no leader may replace.
    fn note_committed(&mut self, shared: &LogShared) -> bool {
        let committed = shared.entries.lock().committed;
        if committed <= self.state.committed {
            return false;
        }
        self.state.committed = committed;
        encode_state_into(&self.state, &mut self.encoded_state);
        // Otherwise the next segment begins with the state.
        let has_room = self.segment.has_room(self.encoded_state.len());
        if has_room {
            self.segment.push(STATE, 0, &[&self.encoded_state]);
        }
        has_room
    }

    /// Writes the synced position to the file, durably. If the disk is full, this is left to the next batch.
    async fn mark(&mut self) -> Result<(), SegmentError> {
        let marked = match self.segment.mark() {
            Ok(()) => self.segment.sync().await,
            failed => failed,
        };
        marked.or_else(|error| if error.is_full() { Ok(()) } else { Err(error) })
    }

    /// Syncs the collected records. They were accepted, so they wait if the disk is full, and later
    /// requests wait behind them.
    ///
    /// The segment has reserved space, but copy-on-write files and quotas may need more.
    async fn commit(&mut self, shared: &LogShared) -> Result<(), SegmentError> {
        loop {
            let start = self.host.now();
            let committed = self.write_and_sync().await;
            shared.slow_syncs.record(self.segment.reader().path(), start, self.host.now());
            match committed {
                Err(error) if shared.should_retry(&error) => {
                    self.is_reserved = false;
                    // Frees the spare segment before the reserve: without a spare, new commands are rejected.
                    if !self.remove_spare() && !reserve::release(&*self.files, &self.dir) {
                        shared.record_blocked(&error);
                        self.host.sleep(FULL_DISK_RETRY).await;
                    }
                }
                done => return done,
            }
        }
    }

    async fn write_and_sync(&mut self) -> Result<(), SegmentError> {
        let start = self.segment.end();
        self.segment.write()?;
        // On a copy-on-write file system, zeros would take the last space of a full disk.
        if self.is_reserved {
            let batch_bytes = self.segment.end() - start;
            self.zeros.write(&mut self.segment, batch_bytes)?;
        }
        self.segment.sync().await
    }

    /// Writes the requests, syncs once, and answers the callers.
    async fn process(
        &mut self,
        requests: &mut Vec<WriteRequest>,
        shared: &LogShared,
    ) -> Result<Option<oneshot::Sender<()>>, SegmentError> {
        let mut waiters = Vec::new();
        let done = self.write(requests, &mut waiters, shared).await;
        for waiter in waiters {
            let result = done.as_ref().map(|_| ());
            waiter.answer(result.map_err(|error| io::Error::other(error.to_string())));
        }
        done
    }

    async fn write(
        &mut self,
        requests: &mut Vec<WriteRequest>,
        waiters: &mut Vec<WriteWaiter>,
        shared: &LogShared,
    ) -> Result<Option<oneshot::Sender<()>>, SegmentError> {
        if Failpoint::VoteAroundAppends.is_active() {
            self.write_votes_first(requests).await?;
        }
        let mut locations = Vec::new();
        let mut purged = false;
        let mut stopped = None;
        for request in requests.drain(..) {
            match request {
                WriteRequest::Append(entries, waiter) => {
                    waiters.push(waiter);
                    self.note_committed(shared);
                    for entry in &entries {
                        let (kind, head, bytes) = encode_entry(entry);
                        let index = entry.log_id.index;
                        let at = self.push(kind, index, &[&head, &bytes], shared).await?;
                        self.last = self.last.max(Some(index));
                        locations.push((entry.log_id, EntryLocation { segment: self.number, at }));
                    }
                }
                WriteRequest::Vote(vote, flushed) => {
                    waiters.push(WriteWaiter::Other(flushed));
                    if Failpoint::VoteNotPersisted.is_active() {
                        continue;
                    }
                    self.state.vote = Some(vote);
                    self.push(VOTE, 0, &[&encode_vote(&vote)], shared).await?;
                }
                WriteRequest::Truncate(kept) => {
                    let end = kept.map_or(0, |kept| kept + 1);
                    self.push(TRUNCATE, end, &[], shared).await?;
                }
                WriteRequest::Purge(upto) => {
                    self.state.purged = self.state.purged.max(Some(upto));
                    self.state.oldest = Some(self.oldest_above(upto));
                    let bounds = encode_bounds(&shared.entries.lock().purged_bounds);
                    self.push(STATE, 0, &[&encode_state(&self.state), &bounds], shared).await?;
                    purged = true;
                }
                WriteRequest::Flush(flushed) => waiters.push(WriteWaiter::Other(flushed)),
                WriteRequest::Stop(sender) => stopped = Some(sender),
            }
        }
        if Failpoint::AckBeforeSync.is_active() {
            waiters.drain(..).for_each(|waiter| waiter.answer(Ok(())));
        }
        self.commit(shared).await?;
        if let Some(((first, _), (last, _))) = locations.first().zip(locations.last()) {
            shared.sync_times.record(first.index.min(last.index)..=last.index, self.host.now());
        }
        self.check_file_exists()?;
        shared.entries.lock().set_written(locations);
        if purged {
            self.recycle_purged(shared).await?;
            self.remove_purged(shared);
        }
        Ok(stopped)
    }

    /// [`Failpoint::VoteAroundAppends`]: writes and answers votes before earlier entries.
    async fn write_votes_first(
        &mut self,
        requests: &mut [WriteRequest],
    ) -> Result<(), SegmentError> {
        for request in requests {
            let WriteRequest::Vote(vote, flushed) = request else { continue };
            self.state.vote = Some(*vote);
            self.segment.push(VOTE, 0, &[&encode_vote(vote)]);
            self.segment.write()?;
            self.segment.sync().await?;
            let (unused, _) = oneshot::channel();
            WriteWaiter::Other(std::mem::replace(flushed, unused)).answer(Ok(()));
        }
        self.host.sleep(Duration::from_millis(5)).await;
        Ok(())
    }

    /// Fails if the segment file was deleted.
    fn check_file_exists(&mut self) -> Result<(), SegmentError> {
        let now = self.host.now();
        if now.saturating_sub(self.checked_at) < FILE_CHECK_INTERVAL {
            return Ok(());
        }
        self.checked_at = now;
        let path = self.segment.reader().path();
        match self.files.open(path, Open::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(SegmentError::Vanished { path: path.to_owned() })
            }
            // Another error says nothing about the open file.
            _ => Ok(()),
        }
    }

    /// Adds one record, in the next segment if the current one is full.
    async fn push(
        &mut self,
        kind: FrameKind,
        position: u64,
        parts: &[&[u8]],
        shared: &LogShared,
    ) -> Result<u64, SegmentError> {
        let len = parts.iter().map(|part| part.len()).sum();
        if !self.segment.has_room(len) {
            self.roll(len, shared).await?;
        }
        Ok(self.segment.push(kind, position, parts))
    }

    /// Seals the segment and continues in the next one, which has space for `len` bytes.
    async fn roll(&mut self, len: usize, shared: &LogShared) -> Result<(), SegmentError> {
        let next = match self.spare.take().filter(|spare| spare.has_room(len + ROLL_BYTES)) {
            Some(spare) => spare,
            None => {
                // The collected records need not wait for the space of the next segment.
                self.commit(shared).await?;
                self.create_when_possible(len, shared).await?
            }
        };
        self.erase(u64::MAX).await?;
        // The next segment is durable, so a later start can report it as missing. The current segment must be synced
        // before the next gets records: recovery then assumes that it is complete.
        self.segment.seal();
        self.segment.note_next();
        self.commit(shared).await?;
        self.sealed.insert(self.number, self.last.take());
        self.segment = next;
        self.erase_at = self.spare_expires_at;
        self.number += 1;
        shared.entries.lock().add_segment(self.number, self.segment.reader().clone());
        self.segment.push(STATE, 0, &[&encode_state(&self.state)]);
        Ok(())
    }

    /// Creates the next segment. Its first records are already accepted, so this waits until there
    /// is space, and later requests wait behind it.
    async fn create_when_possible(
        &self,
        len: usize,
        shared: &LogShared,
    ) -> Result<SegmentWriter, SegmentError> {
        loop {
            match self.create(len).await {
                Err(error) if shared.should_retry(&error) => {
                    shared.record_blocked(&error);
                    self.host.sleep(FULL_DISK_RETRY).await;
                }
                created => return created,
            }
        }
    }

    /// Creates the next segment if there is none, or records why that fails.
    ///
    /// # Errors
    /// On a permanent error.
    async fn prepare_next(&mut self, shared: &LogShared) -> Result<(), SegmentError> {
        if self.spare.is_some() {
            return Ok(());
        }
        match self.create(0).await {
            Ok(spare) => {
                let bytes = self.options.segment_bytes;
                self.spare = Some(spare);
                if !self.is_reserved {
                    self.is_reserved = reserve::fill(&*self.files, &self.dir, bytes).await;
                }
                shared.record_resumed(&self.dir);
            }
            Err(error) if error.is_full() => shared.record_blocked(&error),
            // Too many open files. The segment is not needed yet, so this is tried again.
            Err(error) if error.is_temporary() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Creates the next segment, with space for a record of `len` bytes; durable when this returns.
    async fn create(&self, len: usize) -> Result<SegmentWriter, SegmentError> {
        let number = self.number + 1;
        create(&*self.host, &*self.files, &self.dir, number, len, &self.options).await
    }

    /// Deletes the spare segment; false if there is none.
    fn remove_spare(&mut self) -> bool {
        // It is closed first, since an open file keeps its space.
        let had_spare = self.spare.take().is_some();
        if had_spare {
            let _ = self.files.remove(&segment_path(&self.dir, self.number + 1));
        }
        had_spare
    }

    /// The oldest sealed segment, if it is purged.
    fn first_purged(&self) -> Option<u64> {
        let (first, _) = self.sealed.first_key_value()?;
        (*first < self.state.oldest?).then_some(*first)
    }

    /// The first segment that may have entries above `upto`.
    fn oldest_above(&self, upto: LogId) -> u64 {
        let is_needed = |last: &Option<u64>| last.is_some_and(|last| last > upto.index);
        let needed = self.sealed.iter().find(|(_, last)| is_needed(last));
        needed.map_or(self.number, |(number, _)| *number)
    }

    /// Deletes the files of purged segments, after the log has recorded the purge.
    fn remove_purged(&mut self, shared: &LogShared) {
        while let Some(number) = self.first_purged() {
            let path = segment_path(&self.dir, number);
            // An operator may have removed it after a failure.
            if let Err(error) = self.files.remove(&path)
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(path = %path.display(), %error, "cannot remove a purged log segment");
                let why = format!(
                    "cannot remove the old file {}: {error}; check its permissions and the disk",
                    path.display()
                );
                *shared.removal_error.lock() = Some(why);
                return;
            }
            shared.entries.lock().remove_segment(number);
            self.sealed.remove(&number);
        }
        *shared.removal_error.lock() = None;
    }
}

/// Stops the log after a write error: it is unknown which of the last writes are durable.
fn fail(
    error: &SegmentError,
    shared: &LogShared,
    queue: &mut mpsc::UnboundedReceiver<WriteRequest>,
) {
    tracing::error!(%error, "the log has failed: the last writes may not be durable");
    _ = shared.failure.set(error.to_string());
    queue.close();
    while let Ok(request) = queue.try_recv() {
        let error = io::Error::other(error.to_string());
        match request {
            WriteRequest::Append(_, waiter) => waiter.answer(Err(error)),
            WriteRequest::Vote(_, flushed) | WriteRequest::Flush(flushed) => {
                WriteWaiter::Other(flushed).answer(Err(error));
            }
            WriteRequest::Truncate(_) | WriteRequest::Purge(_) | WriteRequest::Stop(_) => {}
        }
    }
}
