//! The second stage of the start: checks that this program may use the journal, and completes the restore of a backup.
//!
//! A restore leaves a restore point in the data directory. No other node can join until the last step of this stage has
//! removed it. So no peer gets a journal in which an erased person is back.

use std::sync::Arc;

use catga_core::{Fault, Offset};

use super::{Starting, journal_fault};
use crate::StartError;
use crate::applications::module_move::{check_not_handed_over, note_former_program};
use crate::applications::shards::identity;
use crate::command::Commands;
use crate::maintenance::people::{check_root_keys, erase_again};
use crate::maintenance::upgrades::engine_upgrade::EngineUpgrade;
use crate::maintenance::upgrades::new_journal::activate_version;
use crate::views::copies::Recovery;

/// What the next stage needs from this one.
pub(super) struct Restored {
    pub(super) recovery: Recovery,
    /// The offset before the erasures that this start has repeated, if there were any.
    pub(super) before_erasures: Option<Offset>,
}

impl Starting {
    pub(super) async fn restore(
        &mut self,
        commands: &Arc<Commands>,
    ) -> Result<Restored, StartError> {
        let wiring = &self.assembly.wiring;
        let recovery = Recovery::new(
            &commands.node,
            self.parts.data_dir.as_deref(),
            &wiring.projectors,
            self.parts.views.as_ref(),
            &wiring.tables,
            wiring.table_backend.as_ref(),
        );
        // Adopt the views of the backup while the restore point still keeps other nodes from joining. A node that joins
        // asks for copies of these views.
        if commands.releases.outdated().is_none() {
            let adopted = recovery.adopt_restored(&mut self.assembly.table_projectors).await;
            adopted.map_err(StartError::new)?;
        }

        let before_erasures = self.prepare_journal(commands).await.map_err(journal_fault)?;
        Ok(Restored { recovery, before_erasures })
    }

    /// Returns the offset before the repeated erasures, if there were any.
    async fn prepare_journal(&mut self, commands: &Arc<Commands>) -> Result<Option<Offset>, Fault> {
        let journal = &*self.parts.journal;
        let data_dir = self.parts.data_dir.as_deref();
        let catalog = &self.assembly.catalog;

        // First, since the engine version decides which records the later steps may write.
        Box::pin(activate_version(commands)).await?;
        // Before this node encrypts anything, and so before the erasures.
        check_root_keys(commands).await?;
        // A program on the wrong journal must fail before the steps that change that journal.
        Box::pin(identity::check(journal, self.assembly.shard.as_deref())).await?;
        Box::pin(check_not_handed_over(journal, catalog)).await?;
        // Before any command or subscriber runs. Unlike jobs, these do not wait until an operator resumes a restored
        // journal.
        Box::pin(note_former_program(commands, catalog)).await?;

        // Before the restore point is removed, since only the restore point shows that this step is needed.
        let upgrade = EngineUpgrade(commands.clone());
        Box::pin(upgrade.close_restored_sessions(data_dir)).await?;
        // Before any view or subscriber reads the journal, and before any peer can copy it.
        let mut before_erasures = None;
        if let Some(dir) = data_dir {
            before_erasures = erase_again(commands, &*self.host.files(), dir).await?;
        }

        // Last, since it removes the restore point, and other nodes can join then.
        Box::pin(self.assembly.subscriptions.resume_lineage(commands, data_dir)).await?;
        Ok(before_erasures)
    }
}
