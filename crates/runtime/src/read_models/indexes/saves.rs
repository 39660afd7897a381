//! The task that saves the store of a [generation](super::generation), and decides whether a build fits on the disk.
//!
//! A build saves only if that leaves [`spare_bytes`] free for the journal. If it cannot go on without a save, it *gives
//! up*: its files are removed, and the [indexer](super::indexer) waits for more space.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use catga_host::AbortOnDrop;
use catga_journal::Journal;
use catga_journal::observed::{Probe, Threshold};
use catga_vocabulary::{Fault, Offset};
use prost::Message;
use tokio::sync::Notify;

use super::generation::Generation;
use crate::base::context::NodeContext;
use crate::base::named_files::NamedFiles;
use crate::base::stamp::stamp;
use crate::base::supervisor::WorkKind;

/// The store is saved once this many bytes are only in memory.
const SAVE_BYTES: usize = 4 << 20;

/// The store is also saved after this many effects, which bounds what a start must read again.
pub(super) const SAVE_EFFECTS: u64 = 20_000;

/// Folding waits for a save once this many bytes are only in memory.
const UNSAVED_BYTES_MAX: u64 = 16 << 20;

/// The most that a build leaves free. A busy node writes this much within a minute.
pub(super) const SPARE_BYTES_MAX: u64 = 256 << 20;

/// The least that a build leaves free, which the log needs.
const SPARE_BYTES_MIN: u64 = 64 << 20;

/// The state of the saves of one generation.
#[derive(Debug, Default)]
pub(super) struct Saves {
    /// The offset of the last save.
    pub(super) offset: AtomicU64,
    /// True if the files say that their build has not ended.
    pub(super) are_of_build: AtomicBool,
    /// The space that the build would have needed for its next save, in bytes. Zero unless it has given up.
    pub(super) lacked_space: AtomicU64,
    is_due: Notify,
    has_ended: Notify,
    /// True if the last save has failed.
    is_failing: AtomicBool,
}

/// The space that a build of `bytes` leaves free. So small indexes are built on a small disk too.
fn spare_bytes(bytes: u64) -> u64 {
    bytes.clamp(SPARE_BYTES_MIN, SPARE_BYTES_MAX)
}

impl Generation {
    /// True while folding waits for a save that fails, as on a full disk.
    pub(super) fn is_stuck(&self) -> bool {
        self.saves.is_failing.load(Ordering::Relaxed) && self.is_memory_full()
    }

    fn is_memory_full(&self) -> bool {
        self.origin.is_some() && self.store.snapshot().unsaved_bytes() >= UNSAVED_BYTES_MAX
    }

    /// Waits until the store may take further changes.
    pub(super) async fn wait_for_memory(&self) {
        while self.is_memory_full() {
            self.saves.has_ended.notified().await;
        }
    }

    pub(super) fn save_if_due(&self) {
        if self.needs_save() {
            self.saves.is_due.notify_one();
        }
    }

    /// Notes that the store has caught up. From now on it grows only with the commands, and is never given up.
    pub(super) fn end_build(&self) {
        self.is_building.store(false, Ordering::SeqCst);
        self.save_if_due();
    }

    fn needs_save(&self) -> bool {
        let snapshot = self.store.snapshot();
        let saves = &self.saves;
        saves.is_failing.load(Ordering::Relaxed)
            || snapshot.unsaved_bytes() >= Threshold::UnsavedIndexes.or(SAVE_BYTES) as u64
            || snapshot.needs_merge()
            || snapshot.offset().0 >= saves.offset.load(Ordering::Relaxed) + SAVE_EFFECTS
            || (saves.are_of_build.load(Ordering::SeqCst)
                && !self.is_building.load(Ordering::SeqCst))
    }

    /// The space that a build needs in all to save now, if the disk of `dir` lacks it. Blocks the thread.
    fn lacking_space(&self, dir: &NamedFiles) -> Option<u64> {
        if !self.is_building.load(Ordering::SeqCst) {
            return None;
        }
        let snapshot = self.store.snapshot();
        let bytes = snapshot.saved_bytes() + snapshot.unsaved_bytes();
        let needed = bytes + spare_bytes(bytes);
        // If the free space is unknown, a failing save detects a full disk.
        let available = dir.free_space()?.saturating_add(snapshot.saved_bytes());
        (available < needed).then_some(needed)
    }

    /// Starts the task that saves the store below `dir`, unless the store is only in memory.
    pub(super) fn spawn_saves(
        self: &Arc<Self>,
        dir: Option<&NamedFiles>,
        node: &Arc<NodeContext>,
    ) -> Option<AbortOnDrop> {
        let saves = Arc::clone(self).run_saves(dir?.clone(), Arc::clone(node));
        Some(AbortOnDrop(node.host.spawn_behind("index files", Box::pin(saves))))
    }

    async fn run_saves(self: Arc<Self>, dir: NamedFiles, node: Arc<NodeContext>) {
        let name = format!("{}.files", self.definition.indexing.name);
        let work = node.supervisor.work(WorkKind::Projection, &name);
        loop {
            while !self.needs_save() {
                self.saves.is_due.notified().await;
            }
            if let Some(needed) = self.lacking_space(&dir) {
                if self.is_memory_full() {
                    self.saves.lacked_space.store(needed, Ordering::Relaxed);
                    self.retire();
                    return work.recovered();
                }
                // The build may end before its memory is full.
                self.saves.is_due.notified().await;
                continue;
            }

            let saved = self.save(&*node.journal).await;
            self.saves.is_failing.store(saved.is_err(), Ordering::Relaxed);
            self.saves.has_ended.notify_one();
            match saved {
                Ok(()) => work.recovered(),
                Err(_) if self.is_retired() => return work.recovered(),
                Err(fault) => node.host.sleep(work.failed(&fault)).await,
            }
        }
    }

    async fn save(&self, journal: &dyn Journal) -> Result<(), Fault> {
        let Some(mut note) = self.origin.clone() else { return Ok(()) };
        note.is_building = self.is_building.load(Ordering::SeqCst);
        let Some(save) = self.store.begin_save().await else { return Ok(()) };
        let offset = save.offset();
        note.begun_upto = self.begun_upto.load(Ordering::Acquire);

        // After a crash, the journal must come back at least as far as the store.
        journal.sync_applied().await?;
        note.stamp = stamp(journal, offset.max(Offset(note.begun_upto))).await;
        save.finish(note.encode_to_vec().into()).await.map_err(|error| self.store_fault(&error))?;
        self.saves.offset.store(offset.0, Ordering::Relaxed);
        self.saves.are_of_build.store(note.is_building, Ordering::SeqCst);
        Probe::SavedIndexes.report_if(true);
        Ok(())
    }
}
