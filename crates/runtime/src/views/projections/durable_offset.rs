//! Tells retention up to which offset a projection no longer needs its events.
//!
//! After a restart, a projection folds the events that follow its checkpoint, so retention must not forget those. For
//! example, retention wants to forget events up to offset 900, and the checkpoint is at 500. If the projection has
//! events between the two offsets, a new checkpoint is forced.

use std::sync::Arc;

use catga_core::{Fault, Offset};
use catga_host::Host;
use catga_journal::Journal;

use super::projector::Projector;

impl Projector {
    /// Returns the offset up to which this projection would need no events after a restart. Forces a checkpoint if that
    /// helps to reach `needed`, the offset up to which retention wants to forget.
    ///
    /// For a projection without checkpoints, the result is based on the offset that this process has folded.
    pub(crate) async fn checkpoint_upto(
        &self,
        needed: Offset,
        host: &Arc<dyn Host>,
        journal: &Arc<dyn Journal>,
    ) -> Result<Offset, Fault> {
        // Moves an offset forward over the events that do not concern this projection, at most to `needed`.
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
            // The earlier process may have failed to sync this checkpoint, and another sync would not make up for that.
            // So the checkpoint counts only once it is written again.
            synced
        } else {
            // An error is ignored here, since a new checkpoint gets past events that cannot be read.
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
