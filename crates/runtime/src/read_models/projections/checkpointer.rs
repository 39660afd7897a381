//! Writes the checkpoints of one projection, and reports a finding if they keep failing.
//!
//! A checkpoint is made either from the *live* state, which the program reads, or from a *copy*. Folding must stop
//! while the live state is encoded. A copy is restored from the last checkpoint and then folds the later events, so the
//! live state can go on folding meanwhile. A state is *large* from 1 MiB of encoded bytes.
//!
//! | occasion | method | made from |
//! |---|---|---|
//! | the schedule says so | [`Checkpointer::begin_scheduled`] | the live state, or a copy if the state is large |
//! | retention, a backup or another member needs a checkpoint | [`Checkpointer::force`] | a copy |
//! | the node stops | [`Checkpointer::begin_final`] | the live state |
//!
//! # From a state to its files
//!
//! 1. [`Checkpointer::draft`] encodes the state: a small one in memory, a large one straight into a new file (it is
//!    *streamed*).
//! 2. [`Checkpointer::finish_draft`] completes that file, and checks that the same state is read back.
//! 3. [`Checkpointer::replace_last`] makes the file the checkpoint, and stores its *proof*: a record of which journal
//!    and which code made the checkpoint.
//!
//! All steps block, and run while the checkpointer's write lock is held. A failure does not stop the node: the next
//! start only has more events to fold.
//!
//! # Copies
//!
//! A copy takes longer and doubles the use of memory. For example, the last checkpoint is at offset 500 and the live
//! state at 900. The checkpoint is restored into a second state, which folds the events from 501 to 900, and is then
//! written as the new checkpoint.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use catga_host::{BoxFuture, Host, Task};
use catga_journal::Journal;
use catga_journal::segment::PayloadWriter;
use catga_vocabulary::{Offset, RecordedEvent};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, oneshot};

use super::checkpoint_schedule::CheckpointSchedule;
use super::draft::{Draft, Finished};
use super::erased::{EncodedState, ErasedProjection};
use super::forced_pace::ForcedPace;
use super::restoring::{RestoredCheckpoint, StoredFiles, restore};
use super::stored_state::{StoredState, unreadable_checkpoint};
use super::view_store::{CheckpointKey, SEVERAL_BUILDS, ViewStore};
use super::{PAGE, large_state_bytes};
use crate::read_models::panics::{caught, unless_panicked};
use crate::read_models::provenance::{Proof, Provenance};
use crate::{Finding, FindingCode, StartFault};

/// The extra pause before a failed checkpoint of a large state is repeated, since each attempt is costly.
const LARGE_RETRY_PAUSE: Duration = Duration::from_mins(10);

/// The number of failures in a row at which the node reports a finding.
const LASTING_FAILURES: u32 = 3;

/// Writes the checkpoints of one projection.
pub(super) struct Checkpointer {
    /// The live state.
    cell: Arc<dyn ErasedProjection>,
    store: ViewStore,
    key: CheckpointKey,
    provenance: Arc<Provenance>,
    journal: Arc<dyn Journal>,
    /// Held while a checkpoint is written, so that an older one never replaces a newer one.
    pub(super) write_lock: Arc<AsyncMutex<()>>,
    /// The hash of this executable, if it is known.
    build: Option<u64>,
    /// True while the live state is *inherited*: another executable has folded some of its events.
    pub(super) is_view_inherited: AtomicBool,
    /// True while the state in the last checkpoint on disk is inherited.
    is_checkpoint_inherited: AtomicBool,
    /// False once a state that was *streamed* (encoded straight into its file) could not be decoded from that file. For
    /// example, the state's type may need another encoding, or its `Deserialize` may borrow from the input. Later
    /// checkpoints are then encoded in memory.
    can_stream: AtomicBool,
    /// True while a copy [folds all events again](super::refolding). A large state gets no checkpoint meanwhile, since
    /// that would put a third state into memory.
    pub(super) has_refold_copy: AtomicBool,
    /// The size of the state when it was last encoded or restored; zero before that.
    state_bytes: AtomicU64,
    /// The offset of the last checkpoint on disk; zero if there is none.
    checkpointed: AtomicU64,
    /// The offset of the last checkpoint that this process has written and synced. A restored checkpoint does not
    /// count, since the process that wrote it may have failed to sync it.
    synced: AtomicU64,
    /// The proof of the restored checkpoint, until it replaces the stored proof.
    new_proof: Mutex<Option<Proof>>,
    schedule: Mutex<CheckpointSchedule>,
    forced_pace: Mutex<ForcedPace>,
    /// True once an attempt has shown that the projection does not support checkpoints: its `save` returns `None`.
    is_unsupported: AtomicBool,
    /// `None` unless the last attempt to write a checkpoint has failed.
    failures: Mutex<Option<Failures>>,
    /// Why the program's code cannot encode the state, or restore it unchanged. A retry would not help, so this is
    /// reported as a finding after the first failure.
    state_error: Mutex<Option<String>>,
}

/// The failed attempts since the last checkpoint that was written.
#[derive(Clone)]
struct Failures {
    count: u32,
    last_error: String,
}

/// The result of encoding a state. It is `Ok(None)` if the projection does not support checkpoints.
type DraftResult = Result<Option<Draft>, String>;

/// A streamed state could not be read back. The caller must make a new draft, which will be encoded in memory.
struct NotStreamable;

impl Checkpointer {
    /// Creates the checkpointer, and restores the last checkpoint into `cell` if that checkpoint is usable. Blocks.
    pub(super) async fn open(
        cell: Arc<dyn ErasedProjection>,
        store: ViewStore,
        provenance: Arc<Provenance>,
        journal: Arc<dyn Journal>,
        build: Option<u64>,
    ) -> Result<Self, StartFault> {
        let key = CheckpointKey {
            projection: provenance.name,
            version: provenance.version,
            incarnation: journal.incarnation(),
        };
        let files =
            StoredFiles::read(&*cell, &store, &key, &*journal).map_err(StartFault::Journal)?;
        let restored = restore(&*cell, &key, files, &provenance, &*journal, build).await?;
        let RestoredCheckpoint { offset, state_bytes, is_inherited, new_proof } =
            restored.unwrap_or_default();

        Ok(Self {
            cell,
            store,
            key,
            provenance,
            journal,
            write_lock: Arc::default(),
            build,
            is_view_inherited: AtomicBool::new(is_inherited),
            is_checkpoint_inherited: AtomicBool::new(is_inherited),
            can_stream: AtomicBool::new(true),
            has_refold_copy: AtomicBool::new(false),
            state_bytes: AtomicU64::new(state_bytes),
            checkpointed: AtomicU64::new(offset.0),
            synced: AtomicU64::new(0),
            new_proof: Mutex::new(new_proof),
            schedule: Mutex::new(CheckpointSchedule::new(state_bytes)),
            forced_pace: Mutex::default(),
            is_unsupported: AtomicBool::new(false),
            failures: Mutex::default(),
            state_error: Mutex::default(),
        })
    }

    /// Stores what the start has found out about the checkpoint, so that it is still known after a restart. Called once
    /// no view can refuse the start, since the former release needs its own proof. Blocks.
    pub(super) async fn store_new_proof(&self) {
        let Some(proof) = self.new_proof.lock().take() else { return };
        if let Err(error) = self.store.write_proof(&self.key, &proof).await {
            let projection = self.key.projection;
            tracing::warn!(projection, %error, "cannot write the proof of a checkpoint");
        }
    }

    /// The offset of the last checkpoint on disk.
    pub(super) fn checkpointed(&self) -> Option<Offset> {
        let offset = self.checkpointed.load(Ordering::Acquire);
        (offset > 0).then_some(Offset(offset))
    }

    /// The offset of the last checkpoint that is known to survive a power loss.
    pub(super) fn synced(&self) -> Offset {
        Offset(self.synced.load(Ordering::Acquire))
    }

    /// The size of the encoded state, if it is known.
    pub(super) fn state_bytes(&self) -> Option<u64> {
        let bytes = self.state_bytes.load(Ordering::Relaxed);
        (bytes > 0).then_some(bytes)
    }

    /// True if the state was [large](large_state_bytes) when it was last encoded or restored.
    pub(super) fn is_large(&self) -> bool {
        self.state_bytes() >= Some(large_state_bytes())
    }

    fn is_refolding_large_state(&self) -> bool {
        self.has_refold_copy.load(Ordering::Relaxed) && self.is_large()
    }

    /// False if the projection does not support checkpoints. To find that out, this may encode an empty state.
    pub(super) fn is_supported(&self) -> bool {
        self.checkpointed().is_some() || has_checkpoints(&*self.cell)
    }

    /// The finding that says why checkpoints keep failing, if they do.
    pub(super) fn warning(&self) -> Option<Finding> {
        let failures = self.failures.lock().clone();
        let lasting_error = failures
            .filter(|failures| failures.count >= LASTING_FAILURES)
            .map(|failures| failures.last_error);
        let why = self.state_error.lock().clone().or(lasting_error)?;

        let since = match self.checkpointed() {
            Some(offset) => format!("everything after offset {offset}"),
            None => "everything".to_owned(),
        };
        let name = self.key.projection;
        let message = format!(
            "projection `{name}` has no new checkpoint, so the next start folds {since}: {why}"
        );
        Some(FindingCode::CheckpointFailing.finding(message).with("projection", name))
    }

    /// Counts one page of the journal towards the next checkpoint. `effects` is the number of all effects that the page
    /// spans, and `events` are the page's events that this projection folds.
    pub(super) fn note_folded(&self, events: &[RecordedEvent], effects: u64) {
        self.schedule.lock().note_folded(events, effects);
    }

    /// The time until a checkpoint is due. `None` while more events must be folded first, or if the projection does not
    /// support checkpoints.
    pub(super) fn time_until_due(&self, now: Duration) -> Option<Duration> {
        if self.is_unsupported.load(Ordering::Relaxed) {
            return None;
        }
        self.schedule.lock().time_until_due(now)
    }

    /// Begins the checkpoint that is due, on another thread. Returns once the projector may fold again.
    ///
    /// For a small state, this returns once the live state is encoded. The encoding locks the state, so a fold during
    /// it would wait for the lock. That would block a thread of the runtime, and all readers of the view.
    ///
    /// For a [large](large_state_bytes) state, this returns at once, and the checkpoint is made from a copy. That takes
    /// longer and doubles the use of memory, but does not lock the live state.
    pub(super) async fn begin_scheduled(self: &Arc<Self>, host: &Arc<dyn Host>) {
        let estimated_bytes = self.schedule.lock().begin(host.now());
        if self.is_refolding_large_state() {
            self.schedule.lock().set_retry(Some(LARGE_RETRY_PAUSE));
            return;
        }
        // If the previous checkpoint is still being written, this one is skipped.
        let Ok(lock) = Arc::clone(&self.write_lock).try_lock_owned() else { return };

        // Schedule a retry now, in case this checkpoint fails: a failure on the other thread would not wake an idle
        // projector. A success cancels the retry.
        self.schedule.lock().set_retry(Some(retry_pause(estimated_bytes)));

        if estimated_bytes >= large_state_bytes() {
            let this = Arc::clone(self);
            let clock = Arc::clone(host);
            let began = host.now();
            let task = async move {
                Arc::clone(&this).write_from_copy(lock).await;
                if this.failures.lock().is_none() {
                    this.schedule.lock().rest(began, clock.now());
                }
            };
            drop(host.spawn_behind("checkpoint", Box::pin(task)));
            return;
        }

        let (encoded_tx, encoded_rx) = oneshot::channel();
        let task = Arc::clone(self).write_from_live(lock, Some(encoded_tx));
        drop(host.spawn_thread("checkpoint", Box::pin(task)));
        let _ = encoded_rx.await;
    }

    /// Writes a checkpoint from a copy, and waits for it. The projection goes on folding meanwhile.
    ///
    /// Does nothing during the [pause](ForcedPace) after the last forced checkpoint, or while a large state is being
    /// refolded. To learn whether a checkpoint was written, check [`synced`](Self::synced) afterwards.
    pub(super) async fn force(self: &Arc<Self>, host: &Arc<dyn Host>) {
        if self.is_refolding_large_state() || !self.forced_pace.lock().allows(host.now()) {
            return;
        }

        let lock = Arc::clone(&self.write_lock).lock_owned().await;
        let began = host.now();
        let task = Arc::clone(self).write_from_copy(lock);
        host.spawn_behind("checkpoint", Box::pin(task)).await;

        let is_written = self.failures.lock().is_none();
        let written_bytes = is_written.then(|| self.schedule.lock().state_bytes());
        self.forced_pace.lock().note_attempt(began, host.now(), written_bytes);
    }

    /// Starts a task that writes the last checkpoint of a stopping node, if that would speed up the next start. The
    /// projector must have stopped. Returns `None` if the projection does not support checkpoints, or is quarantined
    /// (stopped by a failure).
    pub(super) fn begin_final(self: &Arc<Self>, host: &Arc<dyn Host>) -> Option<Task> {
        if self.is_unsupported.load(Ordering::Relaxed) || self.cell.quarantined().is_some() {
            return None;
        }

        let this = Arc::clone(self);
        let task = async move {
            // Take the lock before deciding: a checkpoint that is still being written may make the final one
            // unnecessary.
            let lock = Arc::clone(&this.write_lock).lock_owned().await;
            let checkpointed = Offset(this.checkpointed.load(Ordering::Acquire));
            let is_useful = this.schedule.lock().is_final_useful(this.cell.offset(), checkpointed);
            if is_useful {
                this.write_from_live(lock, None).await;
            }
        };
        Some(host.spawn_thread("checkpoint", Box::pin(task)))
    }

    /// Marks the live state and the checkpoint as no longer inherited. Called, with the write lock held, once a
    /// comparison has shown that this executable folds the events to the same state as the executable that made the
    /// checkpoint.
    pub(super) fn clear_inherited(&self) {
        self.is_view_inherited.store(false, Ordering::Relaxed);
        self.is_checkpoint_inherited.store(false, Ordering::Relaxed);
    }

    /// Restores the last checkpoint into a new copy. Returns `None` if the projection does not support checkpoints.
    /// Blocks.
    pub(super) fn restore_copy(&self) -> Result<Option<Box<dyn ErasedProjection>>, String> {
        self.read_last()?.into_copy(&*self.cell)
    }

    /// Reads the last checkpoint, which must exist. Blocks.
    fn read_last(&self) -> Result<StoredState, String> {
        let state = StoredState::read(&*self.cell, &self.store, &self.key)
            .map_err(|error| unreadable_checkpoint(&error))?;
        state.ok_or_else(|| unreadable_checkpoint(&"the file is missing"))
    }

    /// Writes a checkpoint of the *live* state (the one that the program reads), and then releases the write `lock`.
    /// Signals `encoded_tx` as soon as the state is encoded, so that the projector can fold again while the file is
    /// synced.
    async fn write_from_live(
        self: Arc<Self>,
        lock: OwnedMutexGuard<()>,
        encoded_tx: Option<oneshot::Sender<()>>,
    ) {
        let draft = self.draft(None).await;
        if let Some(encoded_tx) = encoded_tx {
            let _ = encoded_tx.send(());
        }

        let is_inherited = self.is_view_inherited.load(Ordering::Relaxed);
        self.write_or_encode_live(draft, is_inherited).await;
        drop(lock);
    }

    /// Makes `draft` the checkpoint. If the draft was streamed and cannot be read back, writes the live state instead.
    /// `is_inherited` is true if another executable has folded a part of the draft's state.
    pub(in crate::read_models::projections) async fn write_or_encode_live(
        &self,
        draft: DraftResult,
        is_inherited: bool,
    ) {
        if let Err(NotStreamable) = self.write(draft, is_inherited).await {
            let is_inherited = self.is_view_inherited.load(Ordering::Relaxed);
            // Streaming is switched off by now, so this draft cannot fail in the same way.
            let _ = self.write(self.draft(None).await, is_inherited).await;
        }
    }

    /// Encodes the state of `copy`, or the live state if `copy` is `None`.
    pub(in crate::read_models::projections) async fn draft(
        &self,
        copy: Option<&dyn ErasedProjection>,
    ) -> DraftResult {
        let cell = copy.unwrap_or(&*self.cell);
        if self.should_stream(cell) {
            *self.state_error.lock() = None;
            let mut file = self.store.create(&self.key).await.map_err(|error| error.to_string())?;
            if copy.is_none() {
                // Put off all syncs until the file is finished. The live state is locked while it is streamed, and
                // waiting for the disk would keep it locked for longer.
                file.defer_syncs();
            }
            let streamed = Draft::stream(cell, file).await.map_err(|error| error.to_string())?;
            if streamed.is_some() {
                return Ok(streamed);
            }
            // Streaming has failed without naming a cause. Encoding in memory either works or returns the cause.
        }
        Ok(self.encode(cell)?.map(Draft::Encoded))
    }

    /// True if the state of `cell` is large, and streaming has not failed for this projection before.
    fn should_stream(&self, cell: &dyn ErasedProjection) -> bool {
        if !self.can_stream.load(Ordering::Relaxed) {
            return false;
        }
        let counted_bytes = unless_panicked(|| Some(cell.streamed_len(large_state_bytes())));
        counted_bytes >= Some(large_state_bytes())
    }

    /// Encodes the state of `cell` in memory. An error is also stored in `state_error`, which the node reports as a
    /// finding. Returns `None` if the projection does not support checkpoints.
    pub(in crate::read_models::projections) fn encode(
        &self,
        cell: &dyn ErasedProjection,
    ) -> Result<Option<EncodedState>, String> {
        let encoded = caught("its `save`", || cell.save());
        *self.state_error.lock() = encoded.as_ref().err().cloned();
        if encoded.is_err() {
            self.schedule.lock().note_encoding_failed();
        }
        encoded
    }

    /// Makes `draft` the checkpoint. Any failure other than [`NotStreamable`] is recorded, and not returned.
    ///
    /// The future is boxed, since it would otherwise enlarge the futures of all its callers.
    fn write(
        &self,
        draft: DraftResult,
        is_inherited: bool,
    ) -> BoxFuture<'_, Result<(), NotStreamable>> {
        Box::pin(async move {
            match draft {
                Ok(Some(draft)) => return self.finish_draft(draft, is_inherited).await,
                Ok(None) => self.is_unsupported.store(true, Ordering::Relaxed),
                Err(error) => self.note_failure(&error),
            }
            Ok(())
        })
    }

    /// Completes the file of `draft`, and lets it replace the last checkpoint.
    async fn finish_draft(&self, draft: Draft, is_inherited: bool) -> Result<(), NotStreamable> {
        let offset = draft.offset();
        let state_bytes = draft.bytes();
        self.schedule.lock().note_encoded(state_bytes);
        self.state_bytes.store(state_bytes, Ordering::Relaxed);

        let proof = self.provenance.proof(&*self.journal, offset).await;
        match draft.finish(&*self.cell, &self.store, &self.key, proof.stamp).await {
            Ok(Finished::File(file)) => self.replace_last(*file, proof, is_inherited).await,
            // The last checkpoint stays, and retention keeps the later events. So the next start folds the right state.
            Ok(Finished::Lossy(loss)) => {
                *self.state_error.lock() = Some(loss.to_string());
                self.schedule.lock().note_encoding_failed();
                self.note_failure(&loss);
            }
            Ok(Finished::NotStreamable) => {
                self.can_stream.store(false, Ordering::Relaxed);
                return Err(NotStreamable);
            }
            Err(error) => self.note_failure(&error),
        }
        Ok(())
    }

    /// Replaces the last checkpoint by `file`, and its proof by `proof`.
    async fn replace_last(&self, file: PayloadWriter, mut proof: Proof, is_inherited: bool) {
        let offset = Offset(proof.offset);
        let bytes = file.written();
        proof.build = if is_inherited { Some(SEVERAL_BUILDS) } else { self.build };

        let written = match self.checkpointed() {
            None => self.store.write_first(&self.key, &proof, file).await,
            Some(_) => self.store.write_next(&self.key, &proof, file).await,
        };
        match written {
            Ok(()) => self.note_success(offset, bytes, is_inherited),
            Err(error) => self.note_failure(&error),
        }
    }

    /// Records that the checkpoint at `offset` is durable, and cancels the retry.
    fn note_success(&self, offset: Offset, bytes: usize, is_inherited: bool) {
        self.checkpointed.store(offset.0, Ordering::Release);
        self.synced.store(offset.0, Ordering::Release);
        self.is_checkpoint_inherited.store(is_inherited, Ordering::Relaxed);
        self.schedule.lock().set_retry(None);

        let projection = self.key.projection;
        let has_failed_before = self.failures.lock().take().is_some();
        if has_failed_before {
            tracing::info!(projection, %offset, "checkpoints are written again");
        } else {
            tracing::debug!(projection, %offset, bytes, "checkpoint written");
        }
    }

    /// Records a failed attempt, and schedules a retry if one can help. Of several failures in a row, only the first is
    /// logged as a warning.
    fn note_failure(&self, error: &dyn fmt::Display) {
        let pause = retry_pause(self.schedule.lock().state_bytes());
        let can_retry_help = self.state_error.lock().is_none();
        self.schedule.lock().set_retry(can_retry_help.then_some(pause));

        let earlier_failures = self.failures.lock().as_ref().map_or(0, |failures| failures.count);
        let count = earlier_failures.saturating_add(1);
        *self.failures.lock() = Some(Failures { count, last_error: error.to_string() });

        let projection = self.key.projection;
        if earlier_failures > 0 {
            tracing::debug!(projection, %error, "still cannot write a checkpoint");
        } else {
            tracing::warn!(projection, %error,
                "cannot write a checkpoint; the node continues, and the next start folds more \
                 events"
            );
        }
    }

    /// Writes a checkpoint from a copy, and then releases the write `lock`. Although it is `async`, this blocks its
    /// thread while it folds, encodes and writes. So it must run on a thread of its own.
    ///
    /// No copy can be made if the last checkpoint or a later event cannot be read. This then writes the live state
    /// instead, which is in memory and so needs neither.
    async fn write_from_copy(self: Arc<Self>, lock: OwnedMutexGuard<()>) {
        // The loop runs at most twice. `write` fails only if the state was encoded straight into its file and cannot be
        // read back. In that case `write` also clears `can_stream`, so the second pass encodes in memory.
        while let Some(draft) = self.draft_from_copy().await {
            // A state is *inherited* if another executable has folded some of its events. The copy was restored from
            // the last checkpoint, so it takes over that checkpoint's flag.
            let is_inherited = self.is_checkpoint_inherited.load(Ordering::Relaxed);
            if self.write(draft, is_inherited).await.is_ok() {
                return;
            }
        }
        self.write_from_live(lock, None).await;
    }

    /// Makes a copy, brings it up to the offset of the live state, and encodes it. Returns `None` if the file of the
    /// last checkpoint or one of the later events cannot be read.
    async fn draft_from_copy(&self) -> Option<DraftResult> {
        let live_offset = self.cell.offset();
        let restored = match self.checkpointed() {
            Some(_) => self.read_last().ok()?.into_copy(&*self.cell),
            None => Ok(Some(self.cell.empty())),
        };
        let copy = match restored {
            Ok(Some(copy)) => copy,
            // The projection does not support checkpoints.
            Ok(None) => return Some(Ok(None)),
            // The file is intact, but the program cannot decode the state.
            Err(error) => {
                self.schedule.lock().note_checkpoint_lost();
                *self.state_error.lock() = Some(error.clone());
                return Some(Err(error));
            }
        };

        match self.catch_up(&*copy, live_offset).await {
            Ok(true) => Some(self.draft(Some(&*copy)).await),
            Ok(false) => None,
            Err(error) => Some(Err(error)),
        }
    }

    /// Folds pages of the journal into `copy` until the copy has reached `upto`. Returns false if one of the events is
    /// forgotten or cannot be read, and an error if a fold fails.
    async fn catch_up(&self, copy: &dyn ErasedProjection, upto: Offset) -> Result<bool, String> {
        let journal = &*self.journal;
        let filter = self.provenance.filter();
        while copy.offset() < upto {
            let after = copy.offset();
            let Ok(page) = journal.page(after, &filter, PAGE).await else { return Ok(false) };
            // A page leaves forgotten events out without an error, so they need a separate check.
            if self.provenance.has_forgotten(journal, (after, page.upto)).await.unwrap_or(true) {
                return Ok(false);
            }
            copy.fold_copy(&page.events, page.upto)?;
        }
        Ok(true)
    }
}

/// True if the projection of `cell` supports checkpoints. It does unless its `save` returns `None` for an empty state,
/// so a `save` that fails or panics gives true.
pub(super) fn has_checkpoints(cell: &dyn ErasedProjection) -> bool {
    let saves_nothing = || matches!(cell.empty().save(), Ok(None));
    !catch_unwind(AssertUnwindSafe(saves_nothing)).unwrap_or(false)
}

/// The extra pause before a failed checkpoint of a state of this size is repeated.
fn retry_pause(state_bytes: u64) -> Duration {
    if state_bytes >= large_state_bytes() { LARGE_RETRY_PAUSE } else { Duration::ZERO }
}
