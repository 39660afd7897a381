//! Makes a checkpoint without locking the *live* state (the one that the program reads), so that the projection goes on
//! folding. This takes longer and doubles the use of memory, so it is done only for large states and for forced
//! checkpoints.
//!
//! For example, the last checkpoint is at offset 500 and the live state at 900. The checkpoint is restored into a
//! second state, the copy. The copy folds the events from 501 to 900, and is then written as the new checkpoint.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_vocabulary::Offset;
use tokio::sync::OwnedMutexGuard;

use super::Checkpointer;
use super::writing::DraftResult;
use crate::read_models::projections::PAGE;
use crate::read_models::projections::erased::ErasedProjection;

impl Checkpointer {
    /// Writes a checkpoint from a copy, and then releases the write `lock`. Although it is `async`, this blocks its
    /// thread while it folds, encodes and writes. So it must run on a thread of its own.
    ///
    /// No copy can be made if the last checkpoint or a later event cannot be read. This then writes the live state
    /// instead, which is in memory and so needs neither.
    pub(super) async fn write_from_copy(self: Arc<Self>, lock: OwnedMutexGuard<()>) {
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
