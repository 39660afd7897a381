//! Makes a checkpoint from a copy of the last one, while the view goes on folding.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_core::Offset;
use tokio::sync::OwnedMutexGuard;

use super::{Checkpointer, Drafted};
use crate::views::projections::{ErasedProjection, PAGE};

impl Checkpointer {
    /// Folds the events since the last checkpoint into a copy of it and writes that. Writes the live state if the
    /// checkpoint or the events cannot be read. Blocks.
    pub(super) async fn save_copy(self: Arc<Self>, lock: OwnedMutexGuard<()>) {
        while let Some(draft) = self.draft_from_copy().await {
            if self.write(draft, self.is_inherited.load(Ordering::Relaxed)).await.is_ok() {
                return;
            }
        }
        self.save_live(lock, None).await;
    }

    /// None if the checkpoint or the events cannot be read. The live state may have folded them before they were lost.
    async fn draft_from_copy(&self) -> Option<Drafted> {
        let upto = self.cell.offset();
        let copy = match self.checkpointed() {
            Some(_) => self.stored().ok()?.into_copy(&*self.cell),
            None => Ok(Some(self.cell.empty())),
        };
        Some(match copy {
            Err(error) => {
                self.schedule.lock().checkpoint_lost();
                *self.save_error.lock() = Some(error.clone());
                Err(error)
            }
            Ok(None) => Ok(None),
            Ok(Some(copy)) => match self.fold(&*copy, upto).await {
                Ok(true) => self.draft(Some(&*copy)).await,
                Ok(false) => return None,
                Err(error) => Err(error),
            },
        })
    }

    /// Folds the events of the journal up to `upto` into `copy`. Returns false if one of them is forgotten or unreadable.
    async fn fold(&self, copy: &dyn ErasedProjection, upto: Offset) -> Result<bool, String> {
        let journal = &*self.journal;
        let filter = self.provenance.filter();
        while copy.offset() < upto {
            let after = copy.offset();
            let Ok(page) = journal.page(after, &filter, PAGE).await else { return Ok(false) };
            if self.provenance.has_forgotten(journal, (after, page.upto)).await.unwrap_or(true) {
                return Ok(false);
            }
            copy.fold_copy(&page.events, page.upto)?;
        }
        Ok(true)
    }
}
