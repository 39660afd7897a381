//! Continues a table from the position in its database.
//!
//! The projector *resumes* once, when the node starts. Later it *follows* the database whenever the position has moved
//! without this node: forward if another node has folded, or back if the database has lost its newest transactions.

use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::Journal;
use catga_vocabulary::{Offset, ReadLevel};

use super::TableProjector;
use crate::command::Commands;
use crate::read_models::provenance::Proof;
use crate::read_models::tables::audit::Audit;
use crate::read_models::tables::notes::{HOW_TO_REBUILD, Notes};
use crate::read_models::tables::stop::Setback;

/// If the database is ahead of this node's journal, how long to wait for the journal to catch up before asking the
/// leader for the journal's head.
const AHEAD_WAIT: Duration = Duration::from_millis(200);

impl TableProjector {
    /// Continues after the rows that the database had when it was opened. Call [`judge`](Self::judge) first.
    pub(crate) fn resume(&mut self, journal: &dyn Journal) {
        let notes = std::mem::take(&mut self.opened);
        let provenance = &self.table.provenance;
        // A finding may have been accepted, which the next proof must record.
        let is_proof_current = notes.proof.as_ref().is_some_and(|proof| {
            provenance.has_folds_of(proof) && proof.statements.is_some() && !proof.has_finding()
        });
        if !is_proof_current && notes.position > Offset::ZERO && self.store.keeps_notes() {
            // Make the next batch commit even if it changes no rows, so that it stores a new proof.
            self.table.require_position(notes.position.next());
        }
        if notes.position == Offset::ZERO {
            self.rebuilt_upto = journal.applied().get();
        }
        self.move_to(notes);
    }

    /// Continues after `position`, which was just read from the database. Fails with [`Setback::Stop`] if the rows come
    /// from effects that the journal does not have.
    pub(super) async fn follow(
        &mut self,
        position: Offset,
        commands: &Commands,
    ) -> Result<(), Setback> {
        let host = &*commands.node.host;
        let journal = &*commands.node.journal;
        let mut notes = Notes::read(&*self.store, position, &self.table.dead_letters()).await?;

        // Wait until this node's journal has caught up with the rows, since only then can the two be compared. The node
        // that wrote the rows may have applied more effects than this one. The proof was read after the position, so
        // its offset may be even higher.
        let proof_offset = notes.proof.as_ref().map_or(0, |proof| proof.offset);
        let needed = position.max(Offset(proof_offset));
        match timeout(host, AHEAD_WAIT, journal.applied().reach(needed)).await {
            Ok(true) => {}
            Ok(false) => return Err(Setback::Closed),
            // Either this node lags, or the journal does not have those effects at all. To tell which, catch up with
            // the leader's head; the check below then fails if the effects are still missing.
            Err(_) => {
                let head = journal.head(ReadLevel::Linearizable);
                let head = timeout(host, commands.node.limits.deadline, head).await;
                if !matches!(head, Ok(Ok(_))) {
                    self.advance_while_cut_off(&notes, journal);
                    let why = "its rows are ahead of this node's journal, and no leader confirms the head";
                    return Err(Setback::Outage(why.to_owned()));
                }
            }
        }
        if !Proof::fits(notes.proof.as_ref(), journal, position).await {
            return Err(Setback::Stop(other_journal_reason(position)));
        }

        let stored = self.table.stored();
        if let Some(proof) = &mut notes.proof {
            Audit::follow(proof, &self.table);
            self.table.provenance.check_writer(journal, (stored, position), proof).await?;
        }
        if position <= stored {
            // When the list of dead letters is full, the table makes room by handling later retries and discards early.
            // The database may have lost that work, so let those requests be handled again.
            self.progress.looked_ahead = Offset::ZERO;
        }
        if position < stored {
            tracing::warn!(table = self.table.definition.name,
                %position,
                before = %stored,
                "the database has lost its newest transactions, as after a failover or a restore; folding their events \
                 again"
            );
        }
        // After such a loss, queries fail until the database has reached its former position again.
        self.table.require_position(stored);
        self.move_to(notes);
        Ok(())
    }

    /// Advances the table's `folded` watermark while no leader can be reached, so that the node goes on serving local
    /// reads.
    ///
    /// `notes` could not be checked against the journal, so the node does not take over their dead letters. If those
    /// differ from its own, the watermark stops before the first of them. Otherwise the node would serve rows without
    /// knowing that they lack that effect.
    fn advance_while_cut_off(&self, notes: &Notes, journal: &dyn Journal) {
        let complete_upto = notes.dead_letters.as_ref().and_then(|letters| letters.complete_upto());
        let upto = complete_upto.map_or(notes.position, |complete| complete.min(notes.position));
        self.table.folded.advance(upto.min(journal.applied().get()));
    }

    /// Takes over the position, the proof and the dead letters that were read from the database.
    fn move_to(&mut self, notes: Notes) {
        let Notes { position, proof, dead_letters } = notes;
        if let Some(proof) = &proof {
            self.table.provenance.adopt(proof);
            self.rebuilt_upto = Offset(proof.rebuilt_upto);
        }
        self.audit.move_to(position, proof.as_ref());
        if let Some(letters) = dead_letters {
            *self.table.dead_letters.lock() = Arc::new(letters);
        }

        self.progress.last_stored =
            proof.and_then(|proof| proof.last_stored).map_or(position, Offset);
        self.folded = position;
        self.table.set_stored(position);
        self.table.folded.advance(position);
    }
}

/// The reason for stopping a table when its rows up to `position` come from another journal.
///
/// The rows are not removed automatically, since they may be the last trace of acknowledged commands.
pub(super) fn other_journal_reason(position: Offset) -> String {
    format!(
        "its rows up to offset {position} come from effects that the journal does not have, as after its store has \
         lost the newest ones, or if a copy of a data directory uses the same database; save the rows that you need, \
         {HOW_TO_REBUILD}"
    )
}
