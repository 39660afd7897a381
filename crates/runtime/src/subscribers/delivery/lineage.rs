//! Gives each subscriber the [`Lineage`] of the journal, the list of its restores, when the node starts.
//!
//! The idempotency key of a delivery depends on the incarnation in which its event was recorded. With the lineage, an
//! event from before a restore is delivered with the same key as before.

use std::path::Path;

use catga_core::Fault;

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

        // A node with an outdated release must not record the restore. It delivers no events either.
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
