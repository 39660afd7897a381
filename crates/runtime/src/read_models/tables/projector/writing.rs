//! Writes one batch of events to a table's database, together with the table's *proof* (the record of which journal and
//! which code produced the rows) and its *dead letters* (the effects that have failed).
//!
//! If the database rejects a statement, the batch is folded again, and the effect at fault becomes a dead letter. If
//! another node has written first, this node becomes a *standby*: it leaves the writing to that node for as long as the
//! position in the database keeps moving.

use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_vocabulary::{Offset, TableError};

use super::TableProjector;
use crate::command::Commands;
use crate::read_models::provenance::{Doubt, Proof};
use crate::read_models::tables::audit::AuditedStatements;
use crate::read_models::tables::batch::Batch;
use crate::read_models::tables::dead_letters::Change;
use crate::read_models::tables::fence::{self, WriteFailure};
use crate::read_models::tables::notes::{EncodedNote, Notes};
use crate::read_models::tables::outside_writes;
use crate::read_models::tables::stop::Setback;
use crate::read_models::tables::transaction::Transaction;

/// After this many effects that change no rows, the position is stored anyway. That limits how much of the journal the
/// table has to read again after a restart.
const POSITION_GAP: u64 = 10_000;

/// How often a standby reads the position in the database.
const STANDBY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long the position must stay the same before a standby takes over. A standby takes over at once if callers on its
/// node wait for rows.
const TAKEOVER_WAIT: Duration = Duration::from_secs(1);

/// How an attempt to write a batch has ended, unless it had a [`Setback`].
pub(super) enum WriteOutcome {
    /// This node has folded the batch, or a first part of it.
    Folded,
    /// Nothing was written, and the projector must continue from this position of the database. Either another node has
    /// written, or the database has lost its newest transactions.
    DatabaseAt(Offset),
}

impl TableProjector {
    /// Folds `batch` and commits the result, unless the database has changed without this node.
    pub(super) async fn write(
        &mut self,
        mut batch: Batch,
        commands: &Commands,
    ) -> Result<WriteOutcome, Setback> {
        let host = &*commands.node.host;
        let journal = &*commands.node.journal;
        let known = self.table.dead_letters();
        let stored = self.table.stored();

        // The loop repeats only if the database rejects a statement.
        let transaction = loop {
            let keeps_notes = self.store.keeps_notes();
            let runner = &self.fold_runner;
            let transaction =
                Transaction::fold(&batch, &known, keeps_notes, self.progress, runner, commands)
                    .await?;
            if !self.needs_commit(&transaction, stored) {
                break transaction;
            }

            if self.is_standby
                && let Some(position) = self.wait_as_standby(host).await
            {
                return Ok(WriteOutcome::DatabaseAt(position));
            }
            self.is_standby = false;

            // Record durably how far this node has applied, before the database stores an offset of the journal. If the
            // journal later loses the effect at that offset, the next start can then detect the loss.
            let synced = journal.sync_applied().await;
            synced.map_err(|fault| Setback::Outage(fault.to_string()))?;

            let audited = self.audit.statements_with(&transaction, host.executable_hash());
            let mut proof = self.table.provenance.proof(journal, transaction.upto).await;
            complete_proof(&mut proof, audited, &transaction, self.rebuilt_upto);
            let notes = Notes::encode(&mut proof, &known, &transaction.change);

            let committed = self.commit(stored, &transaction, &notes).await;
            let Err(WriteFailure { error, is_at_commit }) = committed else {
                self.table.provenance.adopt(&proof);
                self.audit.move_to(transaction.upto, Some(&proof));
                self.table.set_stored(transaction.upto);
                outside_writes::check(&self.table, &*self.store);
                break transaction;
            };

            match error {
                // The batch records the error, and is folded again.
                TableError::Statement { index, reason } if index < transaction.steps.len() => {
                    let Transaction { statements, steps, .. } = transaction;
                    let sql = statements[index].sql;
                    if is_at_commit {
                        batch.fail_commit(&steps, reason);
                    } else {
                        batch.fail(steps[index], format!("{reason}; in `{sql}`"));
                    }
                }
                TableError::Fenced => {
                    self.is_standby = true;
                    let position = self.store.position().await?;
                    // Being fenced normally means that the position has moved. If it has not, there is nothing new to
                    // continue from, so treat the error as an outage. The exception is a list of dead letters that has
                    // overflowed (`has_unlisted`): another node can then change the list without moving the position.
                    if position == stored && !known.has_unlisted {
                        return Err(TableError::Fenced.into());
                    }
                    return Ok(WriteOutcome::DatabaseAt(position));
                }
                error => return Err(error.into()),
            }
        };

        let Transaction { upto, change, stop_reason, progress, .. } = transaction;
        if !change.is_empty() {
            // Drop this reference first, so that `Arc::make_mut` can usually change the list in place instead of
            // cloning it.
            drop(known);
            self.change_dead_letters(change);
        }
        self.folded = upto;
        self.progress = progress;
        // Advance the watermark last, so that a caller that it wakes already sees all dead letters up to `upto`.
        self.table.folded.advance(upto);
        stop_reason.map_or(Ok(WriteOutcome::Folded), |why| Err(Setback::Full(why)))
    }

    /// Commits `transaction` with `notes`, unless it would repeat a write to another program's table.
    async fn commit(
        &self,
        stored: Offset,
        transaction: &Transaction<'_>,
        notes: &[EncodedNote],
    ) -> Result<(), WriteFailure> {
        let table = &*self.table;
        let store = &*self.store;
        let rebuilt_upto = self.rebuilt_upto;
        let refusal = || outside_writes::refusal(table, store, transaction, rebuilt_upto);
        fence::commit(store, stored, transaction, notes, refusal).await
    }

    /// True if `transaction` must be committed to a database at the position `stored`. A transaction that changes
    /// neither rows nor dead letters is usually skipped.
    fn needs_commit(&self, transaction: &Transaction<'_>, stored: Offset) -> bool {
        let has_changes = !transaction.statements.is_empty() || !transaction.change.is_empty();
        has_changes || transaction.upto.0 >= stored.0 + POSITION_GAP || self.table.must_store()
    }

    /// Applies a committed `change` to this node's copy of the dead letters, and logs if it adds a dead letter.
    fn change_dead_letters(&self, change: Change) {
        if !change.replaces && change.added.counts().failed > 0 {
            let table = self.table.definition.name;
            tracing::warn!(
                table,
                "an effect has become a dead letter of a table; see `letters table:{table}`"
            );
        }
        Arc::make_mut(&mut self.table.dead_letters.lock()).apply(change);
    }

    /// Waits until the position in the database changes, and returns the new position. Returns `None` if this node must
    /// take over the writing.
    async fn wait_as_standby(&self, host: &dyn Host) -> Option<Offset> {
        let since = host.now();
        loop {
            let callers_wait = self.table.folded.is_awaited();
            if !callers_wait {
                host.sleep(STANDBY_POLL_INTERVAL).await;
            }

            // If the position cannot be read, this node tries its transaction, which then reports the error.
            let position = self.store.position().await.ok()?;
            if position != self.table.stored() {
                return Some(position);
            }
            // The other node is too slow for the callers of this node, or has stopped writing.
            if callers_wait || host.now().saturating_sub(since) >= TAKEOVER_WAIT {
                return None;
            }
        }
    }
}

/// Fills in the table-specific fields of `proof`. They describe all statements stored so far, including those of
/// `transaction`.
fn complete_proof(
    proof: &mut Proof,
    audited: AuditedStatements,
    transaction: &Transaction<'_>,
    rebuilt_upto: Offset,
) {
    if transaction.upto < rebuilt_upto {
        proof.rebuilt_upto = rebuilt_upto.0;
    }
    proof.statements = Some(audited.digest.whole());
    proof.statement_ranges = audited.digest.digests().to_vec();
    proof.build = audited.build;
    proof.last_stored = Some(transaction.progress.last_stored.0);
    if let Some(effect) = transaction.overtaken {
        proof.doubt = Some(Doubt::OutOfOrder(effect).key());
    }
}
