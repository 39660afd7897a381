//! The second stage of the start: checks that this program may use the journal, and completes the restore of a backup.
//!
//! A backup still has the people who were erased after it was made, so this stage erases them again. Until then, no
//! peer may copy the journal. A restore therefore leaves a file in the data directory, the *restore point*. No other
//! node can join while that file exists, and the last step of this stage removes it.

use std::sync::Arc;

use catga_vocabulary::{Fault, Offset};

use super::{Starting, journal_fault};
use crate::applications::module_move::{check_not_handed_over, note_former_program};
use crate::applications::shards::identity;
use crate::command::Commands;
use crate::maintenance::backups::Comparison;
use crate::maintenance::people::{check_root_keys, erase_again};
use crate::maintenance::upgrades::engine_upgrade::EngineUpgrade;
use crate::read_models::copies::Recovery;
use crate::{Refusal, StartError, StartFault};

/// What the next stage, `resume`, needs from this one.
pub(super) struct Restored {
    pub(super) recovery: Recovery,
    /// The journal's offset just before this start erased people again; `None` if nobody had to be erased.
    pub(super) before_erasures: Option<Offset>,
}

impl Starting {
    /// Fails if the journal does not continue its backups. This precedes all writes, also those to the tables.
    pub(super) async fn compare_with_backups(&mut self) -> Result<Option<Comparison>, StartError> {
        // A trial, or a test in memory, has nothing to do with the BACKUP_DIR of its shell.
        let is_in_memory = self.parts.journal.guarantees().log == "memory";
        if self.is_trial || (is_in_memory && !self.is_service && self.backups.is_none()) {
            self.backup_gate = None;
        }
        let Some(gate) = &self.backup_gate else { return Ok(None) };
        gate.admit(self.parts.data_dir.as_deref(), self.limits.start_wait)
            .await
            .map_err(journal_fault)
    }

    pub(super) async fn restore(
        &mut self,
        commands: &Arc<Commands>,
        compared: Option<Comparison>,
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
        // Install the views that came with the backup as this node's own, unless this release is too old to read the
        // journal. Do so while the restore point still keeps other nodes from joining, since a joining node asks for
        // copies of these views.
        if commands.releases.outdated().is_none() {
            let adopted = recovery.adopt_restored(&mut self.assembly.table_projectors).await;
            adopted.map_err(StartError::new)?;
        }

        let mut before_erasures = self.prepare_journal(commands).await.map_err(journal_fault)?;
        if let Some((gate, comparison)) = self.backup_gate.as_ref().zip(compared) {
            let before_listed = Box::pin(gate.complete(commands, comparison)).await;
            before_erasures = before_erasures.or(before_listed.map_err(journal_fault)?);
        }
        if let Some(gate) = &self.backup_gate {
            Box::pin(gate.mark_if_founded(commands)).await.map_err(journal_fault)?;
        }
        if commands.releases.outdated().is_none() {
            Box::pin(self.check_indexes_and_imports(commands)).await?;
        }
        Ok(Restored { recovery, before_erasures })
    }

    /// Fails if a new index may be a renamed one, or if an import would miss the earlier events of a new type. This
    /// needs the lineage, since a restored journal must make no calls.
    async fn check_indexes_and_imports(&mut self, commands: &Commands) -> Result<(), StartError> {
        let mut faults = Vec::new();
        // A rollback must start, and so must the first release with a catalog. Both refuse the use of the index.
        if commands.releases.catalog.is_new_release().await.map_err(journal_fault)? {
            let refusals = commands.indexes.refusals().into_iter();
            faults.extend(
                refusals
                    .map(|Refusal { problem, remedy, .. }| StartFault::Release { problem, remedy }),
            );
        }
        if !commands.pauses.is_held() {
            faults.extend(self.assembly.applications.check_at_start(&commands.node).await);
        }
        if faults.is_empty() { Ok(()) } else { Err(StartError::new(faults)) }
    }

    /// Checks that this program may use the journal, and makes the changes that a restored journal needs.
    /// Returns the value for [`Restored::before_erasures`].
    async fn prepare_journal(&mut self, commands: &Arc<Commands>) -> Result<Option<Offset>, Fault> {
        let journal = &*self.parts.journal;
        let data_dir = self.parts.data_dir.as_deref();
        let catalog = &self.assembly.catalog;

        // Fail if this node's root keys cannot decrypt the personal data in the journal. This must happen before the
        // node encrypts anything, and so before the erasures below.
        check_root_keys(commands).await?;
        // Fail if the program is on the wrong journal, before the steps below change that journal. The first check
        // fails if the journal belongs to another shard than the program. The second fails if the program has a module
        // that has moved from this journal to another application.
        Box::pin(identity::check(journal, self.assembly.shard.as_deref())).await?;
        Box::pin(check_not_handed_over(journal, catalog)).await?;
        // This step matters only while the move of a module to another application is incomplete. If the program from
        // before the move is starting, record that. Its new work makes the data of the move stale, so the move must not
        // be completed with that data. Record it before any command runs, since commands do not wait until an
        // operator resumes a restored journal.
        Box::pin(note_former_program(commands, catalog)).await?;

        // After a restore, close the sessions of the nodes that ran when the backup was made, so that they no longer
        // count as members. Do so while the restore point exists, since nothing else shows that this step is needed.
        let upgrade = EngineUpgrade(commands.clone());
        Box::pin(upgrade.close_restored_sessions(data_dir)).await?;
        // After a restore, erase the people who were erased since the backup was made. Do so before any view or
        // subscriber reads the journal, and before any peer can copy it.
        let mut before_erasures = None;
        if let Some(dir) = data_dir {
            before_erasures = erase_again(commands, &*self.host.files(), dir).await?;
        }

        // Add the restore, if there was one, to the journal's list of restores (its lineage), and give that list to the
        // subscribers. This comes last, since it removes the restore point, which lets other nodes join.
        Box::pin(self.assembly.subscriptions.resume_lineage(commands, data_dir)).await?;
        Ok(before_erasures)
    }
}
