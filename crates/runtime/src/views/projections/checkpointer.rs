//! Owns the checkpoints of one projection. In go the counts of folded events, and the demands of retention and of a
//! stop. Out come new checkpoints with their proofs, and a finding if they keep failing.

mod from_copy;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use catga_core::{Offset, RecordedEvent};
use catga_engine::COMPACT_STORAGE;
use catga_host::{BoxFuture, Host, Task};
use catga_journal::Journal;
use catga_journal::segment::PAYLOAD_MAX;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, oneshot};

use super::checkpoint_schedule::CheckpointSchedule;
use super::draft::{Draft, Finished};
use super::erased::{Saved, unreadable};
use super::forced_pace::ForcedPace;
use super::restoring::{Stored, restore};
use super::stored_state::StoredState;
use super::view_store::{CheckpointKey, ViewStore};
use super::{ErasedProjection, large_bytes};
use crate::views::panics::{caught, unless_panicked};
use crate::views::provenance::{Doubt, Proof, Provenance};
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::read::projector::checkpointer";

/// The further pause before a failed checkpoint of a large state is repeated.
const LARGE_RETRY_PAUSE: Duration = Duration::from_mins(10);

/// The number of failures in a row that are a finding.
const LASTING_FAILURES: u32 = 3;

/// None if the projection has no checkpoints.
pub(super) type Drafted = Result<Option<Draft>, String>;

/// A streamed state was not read back, so it must be encoded in memory.
struct NotStreamable;

/// Writes the checkpoints of one projection.
pub(super) struct Checkpointer {
    cell: Arc<dyn ErasedProjection>,
    store: ViewStore,
    key: CheckpointKey,
    provenance: Arc<Provenance>,
    journal: Arc<dyn Journal>,
    /// Held while a checkpoint is written, so that an older one never replaces a newer one.
    pub(super) write_lock: Arc<AsyncMutex<()>>,
    build: Option<u64>,
    /// True while another executable has folded a part of the view.
    pub(super) is_view_inherited: AtomicBool,
    /// The same for the last checkpoint on disk.
    is_inherited: AtomicBool,
    /// True once a checkpoint was restored as another state. Later ones may be made from it.
    is_lossy: AtomicBool,
    /// False once a streamed state was not read back. It may need another form, or borrowed bytes.
    can_stream: AtomicBool,
    /// True while a copy folds all events again. A large state then gets no checkpoint, which would need a third one.
    pub(super) has_copy: AtomicBool,
    /// The size of the state when it was last encoded or restored.
    bytes: AtomicU64,
    /// The offset of the last checkpoint on disk; zero if there is none.
    checkpointed: AtomicU64,
    /// The offset of the last checkpoint that this process has written. An earlier one may have failed to sync its own.
    synced: AtomicU64,
    schedule: Mutex<CheckpointSchedule>,
    forced: Mutex<ForcedPace>,
    /// True once the projection turned out to have no checkpoints.
    unsupported: AtomicBool,
    /// The number of failures since the last checkpoint, and the last error.
    failures: Mutex<Option<(u32, String)>>,
    /// Why the state cannot be encoded or restored. A retry would not help.
    save_error: Mutex<Option<String>>,
}

impl Checkpointer {
    /// Restores the last checkpoint of the projection, if it is usable. Blocks.
    pub(super) async fn open(
        cell: Arc<dyn ErasedProjection>,
        store: ViewStore,
        provenance: Arc<Provenance>,
        journal: Arc<dyn Journal>,
        build: Option<u64>,
    ) -> Result<Self, catga_core::Fault> {
        let projection = provenance.name;
        let version = provenance.version;
        let key = CheckpointKey { projection, version, incarnation: journal.incarnation() };
        let stored = Stored::read(&*cell, &store, &key, &*journal)?;
        let (offset, len, is_inherited) =
            restore(&*cell, (&store, &key, stored), &provenance, &*journal, build)
                .await
                .unwrap_or_default();
        Ok(Self {
            cell,
            store,
            key,
            provenance,
            journal,
            write_lock: Arc::default(),
            build,
            is_view_inherited: AtomicBool::new(is_inherited),
            is_inherited: AtomicBool::new(is_inherited),
            is_lossy: AtomicBool::new(false),
            can_stream: AtomicBool::new(true),
            has_copy: AtomicBool::new(false),
            bytes: AtomicU64::new(len),
            checkpointed: AtomicU64::new(offset.0),
            synced: AtomicU64::new(0),
            schedule: Mutex::new(CheckpointSchedule::new(len)),
            forced: Mutex::default(),
            unsupported: AtomicBool::new(false),
            failures: Mutex::default(),
            save_error: Mutex::default(),
        })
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
    pub(super) fn bytes(&self) -> Option<u64> {
        Some(self.bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    fn has_large_copy(&self) -> bool {
        self.has_copy.load(Ordering::Relaxed) && self.bytes() >= Some(large_bytes())
    }

    /// Why checkpoints keep failing, for the health of the node.
    pub(super) fn warning(&self) -> Option<Finding> {
        let lasting = self.failures.lock().clone().filter(|(count, _)| *count >= LASTING_FAILURES);
        let why = self.save_error.lock().clone().or(lasting.map(|(_, error)| error))?;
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

    /// Counts the folded `events` of the next `effects` effects.
    pub(super) fn folded(&self, events: &[RecordedEvent], effects: u64) {
        self.schedule.lock().folded(events, effects);
    }

    /// The time until a checkpoint is due; none while more events must be folded first.
    pub(super) fn wait(&self, now: Duration) -> Option<Duration> {
        if self.unsupported.load(Ordering::Relaxed) { None } else { self.schedule.lock().wait(now) }
    }

    /// Begins a checkpoint and returns once folding may continue.
    ///
    /// A small state is encoded before this returns, since a fold that waits for the lock would block a runtime thread
    /// and all readers. A [large](large_bytes) state is not locked: its last checkpoint is restored into a copy, which folds
    /// the events since. That takes longer and doubles the memory use.
    pub(super) async fn save(self: &Arc<Self>, host: &Arc<dyn Host>) {
        let len = self.schedule.lock().begin(host.now());
        if self.has_large_copy() {
            return self.schedule.lock().set_retry(Some(LARGE_RETRY_PAUSE));
        }
        // The last checkpoint may still be being written.
        let Ok(lock) = Arc::clone(&self.write_lock).try_lock_owned() else { return };
        // Set before the result is known, since a failure does not wake an idle projector.
        self.schedule.lock().set_retry(Some(retry_pause(len)));
        if len >= large_bytes() {
            let this = Arc::clone(self);
            let clock = Arc::clone(host);
            let began = host.now();
            let task = async move {
                Arc::clone(&this).save_copy(lock).await;
                if this.failures.lock().is_none() {
                    this.schedule.lock().rest(began, clock.now());
                }
            };
            drop(host.spawn_behind("checkpoint", Box::pin(task)));
            return;
        }
        let (encoded, is_encoded) = oneshot::channel();
        let task = Arc::clone(self).save_live(lock, Some(encoded));
        drop(host.spawn_thread("checkpoint", Box::pin(task)));
        let _ = is_encoded.await;
    }

    /// False if the projection has no checkpoints.
    pub(super) fn is_supported(&self) -> bool {
        let has_none = || matches!(self.cell.empty().save(), Ok(None));
        self.checkpointed().is_some() || !catch_unwind(AssertUnwindSafe(has_none)).unwrap_or(false)
    }

    /// Writes a checkpoint from a copy of the last one, while the projection goes on folding. Does nothing during the
    /// [pause](ForcedPace) after the last call, or while a large state has a copy.
    pub(super) async fn force(self: &Arc<Self>, host: &Arc<dyn Host>) {
        if self.has_large_copy() || !self.forced.lock().allows(host.now()) {
            return;
        }
        let lock = Arc::clone(&self.write_lock).lock_owned().await;
        let began = host.now();
        let task = Arc::clone(self).save_copy(lock);
        host.spawn_behind("checkpoint", Box::pin(task)).await;
        let is_written = self.failures.lock().is_none();
        let bytes = is_written.then(|| self.schedule.lock().saved_len());
        self.forced.lock().attempted(began, host.now(), bytes);
    }

    /// Writes a last checkpoint, if it is useful, once the projection has stopped.
    pub(super) fn finish(self: &Arc<Self>, host: &Arc<dyn Host>) -> Option<Task> {
        if self.unsupported.load(Ordering::Relaxed) || self.cell.quarantined().is_some() {
            return None;
        }
        let this = Arc::clone(self);
        let task = async move {
            let lock = Arc::clone(&this.write_lock).lock_owned().await;
            let checkpointed = Offset(this.checkpointed.load(Ordering::Acquire));
            let is_useful = this.schedule.lock().is_useful(this.cell.offset(), checkpointed);
            if is_useful {
                this.save_live(lock, None).await;
            }
        };
        Some(host.spawn_thread("checkpoint", Box::pin(task)))
    }

    /// Encodes the live state, signals `encoded` and writes it. Blocks.
    async fn save_live(
        self: Arc<Self>,
        lock: OwnedMutexGuard<()>,
        encoded: Option<oneshot::Sender<()>>,
    ) {
        let draft = self.draft(None).await;
        let _ = encoded.map(|encoded| encoded.send(()));
        self.write_or_encode_live(draft, self.is_view_inherited.load(Ordering::Relaxed)).await;
        drop(lock);
    }

    /// Writes `draft`, or else the live state without streaming it. The caller holds the lock. Blocks.
    pub(super) async fn write_or_encode_live(&self, draft: Drafted, is_inherited: bool) {
        if self.write(draft, is_inherited).await.is_err() {
            let is_inherited = self.is_view_inherited.load(Ordering::Relaxed);
            // This one is not streamed.
            let _ = self.write(self.draft(None).await, is_inherited).await;
        }
    }

    /// Notes that this executable folds to the state of the view. The caller holds the lock.
    pub(super) fn adopt(&self) {
        self.is_view_inherited.store(false, Ordering::Relaxed);
        self.is_inherited.store(false, Ordering::Relaxed);
    }

    /// A copy with the state of the last checkpoint. Blocks.
    pub(super) fn restored(&self) -> Result<Option<Box<dyn ErasedProjection>>, String> {
        self.stored()?.into_copy(&*self.cell)
    }

    fn stored(&self) -> Result<StoredState, String> {
        let found = StoredState::read(&*self.cell, &self.store, &self.key);
        found.map_err(|error| unreadable(&error))?.ok_or_else(|| unreadable(&"the file is missing"))
    }

    /// Begins a checkpoint of `copy`, or of the live state. The caller holds the lock. Blocks.
    pub(super) async fn draft(&self, copy: Option<&dyn ErasedProjection>) -> Drafted {
        let cell = copy.unwrap_or(&*self.cell);
        if self.can_stream.load(Ordering::Relaxed)
            && unless_panicked(|| Some(cell.streamed_len(large_bytes()))) >= Some(large_bytes())
        {
            *self.save_error.lock() = None;
            let mut file = self.store.create(&self.key).await.map_err(|error| error.to_string())?;
            if copy.is_none() {
                file.defer_syncs();
            }
            if let Some(draft) =
                Draft::stream(cell, file).await.map_err(|error| error.to_string())?
            {
                return Ok(Some(draft));
            }
        }
        Ok(self.encode(cell)?.map(Draft::Encoded))
    }

    /// Encodes the state of `cell`; none if the projection has no checkpoints.
    pub(super) fn encode(&self, cell: &dyn ErasedProjection) -> Result<Option<Saved>, String> {
        let state = caught("its `save`", || cell.save());
        *self.save_error.lock() = state.as_ref().err().cloned();
        if state.is_err() {
            self.schedule.lock().save_failed();
        }
        state
    }

    /// Boxed, since it has several callers.
    fn write(
        &self,
        draft: Drafted,
        is_inherited: bool,
    ) -> BoxFuture<'_, Result<(), NotStreamable>> {
        Box::pin(async move {
            match draft {
                Ok(Some(draft)) => return self.complete(draft, is_inherited).await,
                Ok(None) => self.unsupported.store(true, Ordering::Relaxed),
                Err(error) => self.note_failure(&error),
            }
            Ok(())
        })
    }

    async fn complete(&self, draft: Draft, is_inherited: bool) -> Result<(), NotStreamable> {
        let (offset, bytes) = draft.extent();
        self.schedule.lock().saved(bytes);
        self.bytes.store(bytes, Ordering::Relaxed);
        let proof = self.provenance.proof(&*self.journal, offset).await;
        let was_lossy = self.is_lossy.load(Ordering::Relaxed);
        match draft.finish(&*self.cell, (&self.store, &self.key), proof.stamp, was_lossy).await {
            Ok(Some(finished)) => self.replace(finished, proof, is_inherited).await,
            Ok(None) => {
                self.can_stream.store(false, Ordering::Relaxed);
                return Err(NotStreamable);
            }
            Err(error) => self.note_failure(&error),
        }
        Ok(())
    }

    /// Replaces the last checkpoint and its proof.
    async fn replace(&self, finished: Finished, mut proof: Proof, is_inherited: bool) {
        let Finished { file, is_lossy, shows_loss } = finished;
        let offset = Offset(proof.offset);
        let bytes = file.written();
        if bytes > PAYLOAD_MAX && self.journal.engine().active < COMPACT_STORAGE {
            return self.note_failure(
                &"an earlier release cannot read more than 256 MiB: complete the upgrade",
            );
        }
        self.is_lossy.store(is_lossy, Ordering::Relaxed);
        proof.build = if is_inherited { Some(0) } else { self.build };
        // The live view is right, so only a start from this checkpoint has the doubt. A field that the stored
        // bytes reveal keeps its own doubt, which the program may have accepted.
        if is_lossy && proof.doubt.is_none() && !shows_loss {
            proof.doubt = Some(Doubt::LossyCheckpoint.key());
        }
        let written = match self.checkpointed() {
            None => self.store.write_first(&self.key, &proof, file).await,
            Some(_) => self.store.write_next(&self.key, &proof, file).await,
        };
        match written {
            Ok(()) => {
                self.checkpointed.store(offset.0, Ordering::Release);
                self.synced.store(offset.0, Ordering::Release);
                self.is_inherited.store(is_inherited, Ordering::Relaxed);
                let projection = self.key.projection;
                self.schedule.lock().set_retry(None);
                if self.failures.lock().take().is_some() {
                    tracing::info!(target: LOG_TARGET, projection, %offset, "checkpoints are written again");
                } else {
                    tracing::debug!(target: LOG_TARGET, projection, %offset, bytes, "checkpoint written");
                }
            }
            Err(error) => self.note_failure(&error),
        }
    }

    fn note_failure(&self, error: &dyn fmt::Display) {
        let projection = self.key.projection;
        let pause = retry_pause(self.schedule.lock().saved_len());
        let retry = self.save_error.lock().is_none().then_some(pause);
        self.schedule.lock().set_retry(retry);
        let before = self.failures.lock().as_ref().map_or(0, |(count, _)| *count);
        *self.failures.lock() = Some((before.saturating_add(1), error.to_string()));
        if before > 0 {
            tracing::debug!(target: LOG_TARGET, projection, %error, "still cannot write a checkpoint");
        } else {
            tracing::warn!(target: LOG_TARGET,
                projection, %error,
                "cannot write a checkpoint; the node continues, and the next start folds more \
                 events"
            );
        }
    }
}

fn retry_pause(state_bytes: u64) -> Duration {
    if state_bytes >= large_bytes() { LARGE_RETRY_PAUSE } else { Duration::ZERO }
}
