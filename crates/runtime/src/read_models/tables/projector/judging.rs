//! Decides at the start whether a table continues from its rows, or is rebuilt beside them.

use std::sync::Arc;

use catga_vocabulary::Offset;

use super::TableProjector;
use super::position::other_journal_reason;
use crate::StartFault;
use crate::command::Commands;
use crate::read_models::known_views::check_new;
use crate::read_models::provenance::Origin;

/// What the start does with a stored table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Judgement {
    Continue,
    Rebuild,
    /// Its rows come from another journal, so the table is stopped.
    Stopped,
}

impl TableProjector {
    /// Checks where the rows came from, and writes nothing. For a new executable, this folds the table's history.
    ///
    /// The journal must have applied everything that was committed when the database was opened.
    ///
    /// # Errors
    /// If this release needs a rebuild that is impossible, and does not accept the consequence.
    pub(crate) async fn judge(
        &mut self,
        commands: &Arc<Commands>,
    ) -> Result<Judgement, StartFault> {
        let journal = &*commands.node.journal;
        let table = self.table.clone();
        let provenance = &table.provenance;
        let position = self.opened.position;
        check_new(journal, provenance, position).await?;

        // The digest of the statements lacks those of dead letters.
        let letters = self.opened.dead_letters.as_ref();
        let can_audit = letters.is_none_or(|letters| letters.complete_upto().is_none());
        let proof = self.opened.proof.as_mut();
        let doubt = match provenance.origin(journal, position, proof.as_deref()).await {
            Origin::OtherJournal => {
                self.stop(other_journal_reason(position), journal);
                return Ok(Judgement::Stopped);
            }
            Origin::OtherCode(doubt) => Some(doubt),
            Origin::Same => match proof {
                Some(proof) if can_audit => {
                    self.audit.at_start(position, proof, &table, commands).await
                }
                _ => None,
            },
        };
        let new_doubt = doubt.map(|doubt| doubt.key());
        let stored_doubt = || provenance.stored_doubt(self.opened.proof.as_ref()?).cloned();
        let Some(why) = new_doubt.clone().or_else(stored_doubt) else {
            return Ok(Judgement::Continue);
        };

        let writes_outside = table.writes_outside.lock().is_some();
        let obstacle = if writes_outside {
            "a rebuild would repeat its writes to the tables of other programs"
        } else if position > Offset::ZERO && !provenance.can_rebuild(journal, position).await {
            "a rebuild would lack forgotten events"
        } else {
            tracing::warn!(table = table.definition.name, "rebuilding a table: {why}");
            return Ok(Judgement::Rebuild);
        };

        if let Some(key) = new_doubt {
            provenance.keep_despite(&key, obstacle)?;
            // Begin a new digest of the statements, or each audit would find the accepted change again.
            if let Some(proof) = &mut self.opened.proof {
                proof.statements = None;
            }
        }
        Ok(Judgement::Continue)
    }
}
