use std::sync::Arc;

use catga_core::{Fault, Offset};
use catga_host::Host;
use catga_journal::Journal;

use super::Projector;

impl Projector {
    /// The offset up to which a restart needs no events. Forces a checkpoint if that helps to reach `needed`.
    ///
    /// For a projection without checkpoints it is based on the offset that this process has folded.
    pub(crate) async fn checkpoint_upto(
        &self,
        needed: Offset,
        host: &Arc<dyn Host>,
        journal: &Arc<dyn Journal>,
    ) -> Result<Offset, Fault> {
        let upto = |stored| self.provenance.idle_upto(&**journal, (stored, needed));
        let Some(checkpointer) = self.checkpointer.get().filter(|it| it.is_supported()) else {
            return upto(self.folded.get()).await;
        };
        let synced = checkpointer.synced();
        // A restored checkpoint is written again, since no sync makes up for a failed one.
        let is_restored = checkpointer.checkpointed().is_some_and(|it| it > synced);
        // A new checkpoint gets past events that cannot be read.
        let stored = if is_restored { synced } else { upto(synced).await.unwrap_or(synced) };
        if stored >= needed || self.folded.get() <= stored || self.cell.quarantined().is_some() {
            return Ok(stored);
        }
        checkpointer.force(host).await;
        upto(checkpointer.synced()).await
    }
}
