//! Tells retention up to which offset a projection no longer needs its events.
//!
//! After a restart, a projection folds the events that follow its checkpoint, so retention must not forget those. For
//! example, retention wants to forget events up to offset 900, and the checkpoint is at 500. If the projection has
//! events between the two offsets, a new checkpoint is forced.

use std::sync::Arc;

use catga_host::Host;
use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset};

use super::projector::Projector;

impl Projector {
    /// Returns the offset up to which this projection would need no events after a restart. Retention wants to forget
    /// the events up to `needed`. If the offset falls short of that, this first tries to raise it by forcing a
    /// checkpoint. The result may be less or greater than `needed`.
    ///
    /// If the projection does not support checkpoints, the offset folded in memory takes the place of the checkpoint's
    /// offset.
    pub(crate) async fn checkpoint_upto(
        &self,
        needed: Offset,
        host: &Arc<dyn Host>,
        journal: &Arc<dyn Journal>,
    ) -> Result<Offset, Fault> {
        // Moves an offset forward over the events that do not concern this projection. The search stops once it has
        // reached `needed`, but it reads whole pages, so the result may lie beyond `needed`.
        let skip_unrelated = |offset| self.provenance.forgettable_upto(&**journal, offset, needed);

        let checkpointer = self.checkpointer.get();
        let Some(checkpointer) = checkpointer.filter(|checkpointer| checkpointer.is_supported())
        else {
            return skip_unrelated(self.folded.get()).await;
        };

        let synced = checkpointer.synced();
        let is_from_earlier_process =
            checkpointer.checkpointed().is_some_and(|offset| offset > synced);
        let durable = if is_from_earlier_process {
            // Do not count a checkpoint from an earlier process until this process has written it again. The earlier
            // process may have failed to sync the file, and after a failed sync, a second one does not make the data
            // durable.
            synced
        } else {
            // If the events after the checkpoint cannot be read, stay at its offset instead of failing. The new
            // checkpoint that is forced below can move past those events.
            skip_unrelated(synced).await.unwrap_or(synced)
        };

        let would_checkpoint_help =
            durable < needed && self.folded.get() > durable && self.cell.quarantined().is_none();
        if !would_checkpoint_help {
            return Ok(durable);
        }
        checkpointer.force(host).await;
        skip_unrelated(checkpointer.synced()).await
    }
}
