//! Makes a checkpoint without locking the live state, so that the projection goes on folding.
//!
//! For example, the last checkpoint is at offset 500 and the live state at 900. The checkpoint is restored into a
//! second state, the copy. The copy folds the events from 501 to 900, and is then written as the new checkpoint.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_core::Offset;
use tokio::sync::OwnedMutexGuard;

use super::Checkpointer;
use super::writing::DraftResult;
use crate::views::projections::PAGE;
use crate::views::projections::erased::ErasedProjection;

impl Checkpointer {
    /// Writes a checkpoint from a copy, and then releases the write `lock`. Blocks.
    ///
    /// If the last checkpoint or the later events cannot be read, this writes the live state instead. The live state
    /// may have folded those events before they were lost.
    pub(super) async fn write_from_copy(self: Arc<Self>, lock: OwnedMutexGuard<()>) {
        // This runs at most twice: if a streamed draft cannot be read back, the second one is encoded in memory.
        while let Some(draft) = self.draft_from_copy().await {
            // The copy continues the last checkpoint, so it is inherited if that checkpoint is.
            let is_inherited = self.is_checkpoint_inherited.load(Ordering::Relaxed);
            if self.write(draft, is_inherited).await.is_ok() {
                return;
            }
        }
        self.write_from_live(lock, None).await;
    }

    /// Makes a copy, brings it up to the offset of the live state, and encodes it. Returns none if the file of the last
    /// checkpoint or one of the later events cannot be read.
    async fn draft_from_copy(&self) -> Option<DraftResult> {
        let live_offset = self.cell.offset();
        let restored = match self.checkpointed() {
            Some(_) => self.read_last().ok()?.into_copy(&*self.cell),
            None => Ok(Some(self.cell.empty())),
        };
        let copy = match restored {
            Ok(Some(copy)) => copy,
            // The projection has no checkpoints.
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
