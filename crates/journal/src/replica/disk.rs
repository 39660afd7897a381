use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use catga_engine::{Engine, Limits, MemoryState};
use catga_host::BoxFuture;
use catga_host::Host;
use catga_vocabulary::{Fault, FaultCode, Offset};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::history_scrub::HistoryScrub;
use super::index_repair::IndexRepair;
use super::leftover_callers::LeftoverCallers;
use super::state::ReplicaState;
use super::word_summaries::WordSummaries;
use super::{CheckpointBacklog, DiskOptions, ReplicaOptions, summarizer};
use crate::storage::archive::Archive;
use crate::storage::checkpoint::{
    Checkpoint, CheckpointStore, DurableState, Manifest, ReplacementSegment, Staging, storage_fault,
};
use crate::storage::index::Index;
use crate::storage::segment::SegmentError;
use crate::storage::summaries::{Causes, Summaries, Terms};
use crate::{ArchivedSegments, CheckpointStatus, Delivered, LogIndex, Watermark};

/// The durable state of a replica, and the progress of its checkpoints.
#[derive(Debug)]
pub(super) struct ReplicaDisk {
    pub(super) host: Arc<dyn Host>,
    pub(super) checkpoints: CheckpointStore,
    pub(super) options: DiskOptions,
    /// The pieces of a snapshot that is being received.
    pub(super) staging: Arc<Staging>,
    /// The manifest of the newest durable checkpoint.
    newest: Mutex<Option<Manifest>>,
    started_at: Offset,
    /// The number of snapshots installed from other nodes.
    taken_over: AtomicU64,
    repaired: AtomicU64,
    /// Why the checkpoint that is due cannot be written at present.
    checkpoint_fault: Mutex<Option<Fault>>,
    pub(super) backlog: CheckpointBacklog,
    /// Held while a checkpoint is written or installed.
    pub(super) write_lock: tokio::sync::Mutex<()>,
    /// The bytes of all entries applied since the process started.
    applied_bytes: AtomicU64,
    progress: Mutex<Progress>,
    /// Notified when a checkpoint or a trim may be due.
    pub(super) due: Notify,
    /// Notified when the archive may have a sealed segment that is not compressed.
    pub(super) segments_changed: Notify,
    /// Counts the checkpoints that were written or installed.
    pub(super) finished: Watermark,
    /// Held shared by the background work on the history, which must end before another replica opens the directory.
    pub(super) maintenance: tokio::sync::RwLock<()>,
    /// Set to stop the background work.
    pub(super) is_closing: AtomicBool,
    /// The number of segments that were compacted since the start.
    pub(super) compacted: AtomicU64,
    /// Why the last round of the compactor failed.
    pub(super) compactor_fault: Mutex<Option<Fault>>,
    /// Why the compressor keeps failing.
    pub(super) compressor_fault: Mutex<Option<Fault>>,
    pub(super) restore_point_dir: Option<std::path::PathBuf>,
    pub(super) scrub: HistoryScrub,
    pub(super) leftover_callers: LeftoverCallers,
    pub(super) index_repair: IndexRepair,
    pub(super) summaries: Summaries<Terms>,
    pub(super) cause_summaries: Summaries<Causes>,
    pub(super) words: WordSummaries,
    pub(super) begun_summaries: tokio::sync::Mutex<summarizer::Begun>,
    pub(super) archived: Option<ArchivedSegments>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The applied bytes when the last checkpoint began.
    begun_at: u64,
    /// The time when it began, on the host's clock.
    begun: Option<Duration>,
    /// The value of `begun_at` when the last checkpoint became durable.
    durable_at: u64,
    /// The last attempt to write a checkpoint has found no room.
    lacks_space: bool,
    /// The checkpoint before the newest, until the log has been trimmed for it.
    fallback: Option<LogIndex>,
}

pub(super) struct InitialState {
    pub(super) state: ReplicaState,
    pub(super) incarnation: u64,
    pub(super) disk: Option<ReplicaDisk>,
}

/// Opens the last checkpoint, or an empty state if there is none.
///
/// # Errors
/// When there are checkpoints and none can be read.
pub(super) fn open<'a>(
    host: &'a Arc<dyn Host>,
    options: &'a ReplicaOptions,
) -> BoxFuture<'a, Result<InitialState, Fault>> {
    Box::pin(async move {
        let incarnation = || options.incarnation.unwrap_or_else(|| host.random());
        let empty = || Engine::new(MemoryState::new(), options.limits);
        let Some(disk_options) = &options.disk else {
            let incarnation = incarnation();
            let state = ReplicaState::new(incarnation, None, empty(), None);
            return Ok(InitialState { state, incarnation, disk: None });
        };
        let DiskOptions { files, dir, .. } = disk_options;
        let mut checkpoints = CheckpointStore::new(files.clone(), dir.clone())
            .with_segment_bytes(disk_options.segment_bytes);
        if disk_options.repaired {
            checkpoints = checkpoints.with_repair();
        }
        let empty_store = checkpoints.empty().await.map_err(storage_fault)?;
        ReplacementSegment::remove_unfinished(&checkpoints).map_err(storage_fault)?;
        let found =
            checkpoints.open().await.map_err(|error| open_fault(error, disk_options.repaired))?;
        let (state, incarnation, newest) = match found {
            None => {
                let incarnation = incarnation();
                let state = ReplicaState::new(incarnation, None, empty(), Some(empty_store));
                (state, incarnation, None)
            }
            Some((checkpoint, durable)) => {
                let incarnation = checkpoint.incarnation;
                if options.incarnation.is_some_and(|expected| expected != incarnation) {
                    let dir = dir.display();
                    let message =
                        format!("{dir} holds a checkpoint of another incarnation of the journal");
                    return Err(Fault::new(FaultCode::Unreadable, message));
                }
                let Checkpoint { index, engine, .. } = &checkpoint;
                let newest = Manifest::of(incarnation, *index, engine, &durable);
                (restored(options.limits, checkpoint, durable)?, incarnation, Some(newest))
            }
        };
        // A node that restarts often makes its checkpoints when it stops, so the start must trim.
        let fallback = newest.as_ref().and_then(|newest| checkpoints.index_before(newest.offset()));
        let disk = ReplicaDisk {
            host: Arc::clone(host),
            staging: Arc::new(Staging::new(checkpoints.clone())),
            checkpoints,
            started_at: newest.as_ref().map_or(Offset::ZERO, Manifest::offset),
            newest: Mutex::new(newest),
            taken_over: AtomicU64::new(0),
            repaired: AtomicU64::new(0),
            options: disk_options.clone(),
            checkpoint_fault: Mutex::default(),
            backlog: CheckpointBacklog::default(),
            write_lock: tokio::sync::Mutex::default(),
            applied_bytes: AtomicU64::new(0),
            progress: Mutex::new(Progress { fallback, ..Progress::default() }),
            due: Notify::new(),
            segments_changed: Notify::new(),
            finished: Watermark::default(),
            maintenance: tokio::sync::RwLock::default(),
            is_closing: AtomicBool::new(false),
            compacted: AtomicU64::new(0),
            compactor_fault: Mutex::default(),
            compressor_fault: Mutex::default(),
            restore_point_dir: options.restore_point_dir.clone(),
            scrub: HistoryScrub::default(),
            leftover_callers: LeftoverCallers::default(),
            index_repair: IndexRepair::default(),
            archived: options.archive.as_ref().map(|dir| {
                ArchivedSegments::new(host.files(), dir).in_objects(options.archive_objects.clone())
            }),
            begun_summaries: tokio::sync::Mutex::default(),
            words: WordSummaries::new(Summaries::open(files.clone(), dir, incarnation)),
            cause_summaries: Summaries::open(files.clone(), dir, incarnation),
            summaries: Summaries::open(files.clone(), dir, incarnation),
        };
        Ok(InitialState { state, incarnation, disk: Some(disk) })
    })
}

/// The fault of a state that cannot be opened.
#[cold]
fn open_fault(error: SegmentError, is_repaired: bool) -> Fault {
    if !error.is_loss() {
        return storage_fault(error);
    }
    // With peers there are other ways to recover.
    let advice = if is_repaired { "" } else { "; restore this node from a backup" };
    let message = format!("the last checkpoint is missing a file or is corrupt: {error}{advice}");
    Fault::new(FaultCode::Unreadable, message)
}

fn restored(
    limits: Limits,
    checkpoint: Checkpoint,
    durable: DurableState,
) -> Result<ReplicaState, Fault> {
    let unreadable = |what: String| {
        Fault::new(FaultCode::Unreadable, format!("cannot decode the last checkpoint: {what}"))
    };
    let engine = Engine::restore(&checkpoint.engine, limits);
    let engine = engine.map_err(|error| unreadable(error.to_string()))?;
    let counted = engine.offset();
    let held = durable.offset();
    if counted != held {
        return Err(unreadable(format!(
            "the engine is at offset {counted}, its history at {held}"
        )));
    }
    Ok(ReplicaState::new(checkpoint.incarnation, Some(checkpoint.index), engine, Some(durable)))
}

impl ReplicaDisk {
    /// Counts the applied bytes, and notifies the checkpointer when a checkpoint is due.
    pub(super) fn applied(&self, entries: &[Delivered]) {
        let bytes: usize = entries.iter().map(|delivered| delivered.entry.len()).sum();
        let before = self.applied_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let progress = self.progress.lock();
        if before + bytes as u64 >= progress.begun_at + self.options.pace.bytes as u64 {
            self.due.notify_one();
        }
        if progress.lacks_space {
            self.update_backlog(&progress);
        }
    }

    /// The backlog is full if a checkpoint has no room, and the next one is due too.
    fn update_backlog(&self, progress: &Progress) {
        let backlog = self.applied_bytes.load(Ordering::Relaxed) - progress.durable_at;
        let is_long = backlog / 2 >= self.options.pace.bytes as u64;
        self.backlog.set_full(progress.lacks_space && is_long);
    }

    /// The time until the next checkpoint may begin; none if too little was applied since the last.
    pub(super) fn due_in(&self) -> Option<Duration> {
        let progress = self.progress.lock();
        let since = self.applied_bytes.load(Ordering::Relaxed) - progress.begun_at;
        if since < self.options.pace.bytes as u64 {
            return None;
        }
        let next = progress.begun.map(|begun| begun + self.options.pace.interval);
        Some(next.map_or(Duration::ZERO, |next| next.saturating_sub(self.host.now())))
    }

    /// True if anything was applied since the last checkpoint began.
    pub(super) fn is_behind(&self) -> bool {
        self.applied_bytes.load(Ordering::Relaxed) > self.progress.lock().begun_at
    }

    /// Notes the start of a checkpoint.
    pub(super) fn checkpoint_started(&self) {
        let mut progress = self.progress.lock();
        progress.begun_at = self.applied_bytes.load(Ordering::Relaxed);
        progress.begun = Some(self.host.now());
    }

    /// Notes that a checkpoint is durable.
    pub(super) fn checkpoint_finished(&self, manifest: Manifest) {
        let index = manifest.index;
        let former = self.newest.lock().replace(manifest).map(|former| former.index);
        let mut progress = self.progress.lock();
        progress.durable_at = progress.begun_at;
        if former < Some(index) {
            progress.fallback = former;
        }
        drop(progress);
        self.finished.advance(self.finished.get().next());
        self.segments_changed.notify_one();
        self.due.notify_one();
    }

    /// Notes that a snapshot from another node was installed. It counts as a checkpoint.
    pub(super) fn snapshot_installed(&self, manifest: Manifest) {
        self.checkpoint_started();
        self.checkpoint_finished(manifest);
        self.taken_over.fetch_add(1, Ordering::Relaxed);
        self.segments_changed.notify_one();
    }

    /// Notes why a checkpoint cannot be written, or that it was written.
    pub(super) fn set_checkpoint_fault(&self, fault: Option<Fault>) {
        let mut progress = self.progress.lock();
        progress.lacks_space =
            fault.as_ref().is_some_and(|fault| fault.code() == FaultCode::StorageFull);
        self.update_backlog(&progress);
        *self.checkpoint_fault.lock() = fault;
    }

    pub(super) fn checkpoint_fault(&self) -> Option<Fault> {
        self.checkpoint_fault.lock().clone()
    }

    pub(super) fn status(&self) -> CheckpointStatus {
        CheckpointStatus {
            started_at: self.started_at,
            checkpoint: self.newest().map_or(Offset::ZERO, |newest| newest.offset()),
            taken_over: self.taken_over.load(Ordering::Relaxed),
            repaired: self.repaired.load(Ordering::Relaxed),
            compacted: self.compacted.load(Ordering::Relaxed),
        }
    }

    /// Notes a repaired segment.
    pub(super) fn segment_repaired(&self, archive: &Archive) {
        self.lengths_changed(archive);
        self.repaired.fetch_add(1, Ordering::Relaxed);
        self.segments_changed.notify_one();
    }

    /// Notes that `archive` has the records of the newest checkpoint in files of other lengths.
    pub(super) fn lengths_changed(&self, archive: &Archive) {
        if let Some(newest) = &mut *self.newest.lock() {
            newest.archive.update_lengths(&archive.segments());
        }
    }

    /// Notes that the newest checkpoint now lists the tables of `index`.
    pub(super) fn index_rebuilt(&self, index: &Index) {
        if let Some(newest) = &mut *self.newest.lock() {
            newest.tables = index.fingerprints();
        }
    }

    pub(super) fn newest(&self) -> Option<Manifest> {
        self.newest.lock().clone()
    }

    /// The checkpoint that a start falls back on if the newest is corrupt; once for each such checkpoint.
    pub(super) fn take_fallback(&self) -> Option<LogIndex> {
        self.progress.lock().fallback.take()
    }
}
