//! Gives each subscriber the [`Lineage`] of the journal, the list of its restores, when the node starts.
//!
//! Each restore from a backup gives the journal a new *incarnation*, and a delivery's idempotency key depends on the
//! incarnation in which its event was recorded. The lineage says which one that was, so an event from before a restore
//! is delivered with the same key as before.

use std::path::Path;

use catga_vocabulary::Fault;

use crate::command::Commands;
use crate::command::lineage::Lineage;
use crate::subscribers::Subscriptions;

impl Subscriptions {
    /// Reads the lineage and copies it to each subscriber. Call this before the subscribers run. The first start after
    /// a restore also adds that restore to the lineage.
    pub(crate) async fn resume_lineage(
        &self,
        commands: &Commands,
        data_dir: Option<&Path>,
    ) -> Result<(), Fault> {
        let mut lineage = Lineage::read(&*commands.node.journal).await?;

        // Do not record the restore if this node's release is too old to read the journal's events. Such a node
        // delivers no events anyway.
        if let Some(dir) = data_dir
            && commands.releases.outdated().is_none()
        {
            lineage.record_restore(commands, dir).await?;
        }

        for subscription in &self.all {
            subscription.lineage.lock().clone_from(&lineage);
        }
        Ok(())
    }
}
