//! Runs the loop that keeps the rows of one table up to date: it waits for effects, reads a batch, and writes it.
//!
//! Several nodes may share the table's database. Any of them can fold, and the position in the database *fences* their
//! transactions: of two that begin at the same position, only one commits. The *position* is the offset up to which the
//! database has folded the journal. A node whose transaction is rejected ("fenced") becomes a *standby*, and leaves the
//! writing to the other node.
//!
//! | state | what happens | next state |
//! |---|---|---|
//! | writing | a transaction is fenced | standby |
//! | standby | another node moves the position, and this node continues from there | standby |
//! | standby | the position stalls, or callers on this node wait for rows | writing |
//! | any | the database or the journal is unavailable | the same, after a backoff |
//! | any | the list of dead letters (failed effects) is full | stopped |
//! | stopped | an operator requests a retry or a discard | the state before the stop |
//! | any | no retry can help, or the journal closes | ended |
//!
//! The leader usually does the writing, since it answers commands, and those wait for rows.
//!
//! At the start, the projector *judges* whether the table must be rebuilt, and *resumes* from the position in the
//! database. Later it *follows* the database whenever the position has moved without this node: forward if another node
//! has folded, or back if the database has lost its newest transactions.
//!
//! A batch is written together with the table's proof and its dead letters. If the database rejects a statement, the
//! batch is folded again, and the effect at fault becomes a dead letter.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_journal::{Filter, Journal};
use catga_vocabulary::{
    Fault, Offset, Position, Quarantined, ReadLevel, RecordedEvent, TableError, TableStore,
};

use super::audit::{Audit, AuditedStatements};
use super::batch::Batch;
use super::dead_letters::Change;
use super::fence::{self, WriteFailure};
use super::fold_runner::FoldRunner;
use super::lag_limit::LagLimit;
use super::notes::{EncodedNote, HOW_TO_REBUILD, Notes};
use super::requests::{Request, with_requests};
use super::stop::Setback;
use super::transaction::{Progress, Transaction};
use super::{TableState, outside_writes};
use crate::StartFault;
use crate::base::context::NodeContext;
use crate::base::misses::MissCheck;
use crate::base::race::yield_now;
use crate::command::Commands;
use crate::read_models::known_views::check_new;
use crate::read_models::provenance::{Doubt, Origin, Proof};

/// The maximum number of events in one read from the journal.
pub(super) const PAGE: usize = 1024;

/// How often an idle projector reads the position in the database. The position can change without this node: another
/// node may have advanced it, or the database may have been restored to an older state.
///
/// At the same interval, the projector asks the database whether another program has changed the rows.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// How often a table whose dead letters are full looks for a retry or a discard.
const REQUEST_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// If the database is ahead of this node's journal, how long to wait for the journal to catch up before asking the
/// leader for the journal's head.
const AHEAD_WAIT: Duration = Duration::from_millis(200);

/// After this many effects that change no rows, the position is stored anyway. That limits how much of the journal the
/// table has to read again after a restart.
const POSITION_GAP: u64 = 10_000;

/// How often a standby reads the position in the database.
const STANDBY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long the position must stay the same before a standby takes over. A standby takes over at once if callers on its
/// node wait for rows.
const TAKEOVER_WAIT: Duration = Duration::from_secs(1);

/// Folds events into the rows of one table.
pub(crate) struct TableProjector {
    pub(crate) table: Arc<TableState>,
    store: Arc<dyn TableStore>,
    fold_runner: FoldRunner,
    audit: Audit,
    lag_limit: LagLimit,
    /// Selects the events that the table folds, and operators' requests to retry or discard a dead letter.
    filter: Filter,
    /// The position and other bookkeeping that the database had when it was opened. [`Self::resume`] empties this
    /// field.
    pub(super) opened: Notes,
    /// The offset after which the next batch begins. Unlike the watermark `table.folded`, this offset moves back if the
    /// database loses transactions.
    folded: Offset,
    /// The effects up to this offset are older than the table, so a former table may have folded them.
    rebuilt_upto: Offset,
    /// True while another node folds.
    is_standby: bool,
    progress: Progress,
}

/// What has ended the projector's wait for effects.
#[derive(Clone, Copy, PartialEq)]
enum Wakeup {
    NewEffects,
    /// No effect has arrived for [`IDLE_POLL_INTERVAL`].
    Idle,
    JournalClosed,
}

/// What the start does with a stored table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Judgement {
    Continue,
    Rebuild,
    /// Its rows come from another journal, so the table is stopped.
    Stopped,
}

/// How an attempt to write a batch has ended, unless it had a [`Setback`].
enum WriteOutcome {
    /// This node has folded the batch, or a first part of it.
    Folded,
    /// Nothing was written, and the projector must continue from this position of the database. Either another node has
    /// written, or the database has lost its newest transactions.
    DatabaseAt(Offset),
}

impl TableProjector {
    pub(super) fn new(store: Arc<dyn TableStore>, fold_runner: FoldRunner, opened: Notes) -> Self {
        let table = fold_runner.table.clone();
        let filter = Filter::Names(with_requests(table.definition.events));
        Self {
            table,
            store,
            fold_runner,
            audit: Audit::default(),
            lag_limit: LagLimit::default(),
            filter,
            opened,
            folded: Offset::ZERO,
            rebuilt_upto: Offset::ZERO,
            is_standby: false,
            progress: Progress::default(),
        }
    }

    /// Folds all events until the table stops for good or the journal closes. Blocks.
    pub(crate) async fn run(mut self, commands: Arc<Commands>) {
        let mut miss_check =
            commands.node.misses.check_for_reader("table", self.table.definition.name);
        // `judge` has stopped the table if its rows come from another journal.
        if self.table.stopped.get().is_some() {
            return;
        }

        let host = &*commands.node.host;
        let journal = &*commands.node.journal;
        let mut next_foreign_check = Duration::ZERO;
        loop {
            if host.now() >= next_foreign_check && self.fold_runner.work.outage().is_none() {
                next_foreign_check = host.now() + IDLE_POLL_INTERVAL;
                // An error is ignored here. If the database is down, the next transaction reports that.
                if let Ok(change) = self.store.foreign_change().await {
                    *self.table.foreign_change.lock() = change;
                }
            }

            let outcome = self.advance(&commands, &mut miss_check).await;
            let is_outage = matches!(outcome, Err(Setback::Outage(_)));
            self.table.demand.set_working(!is_outage);
            if outcome.is_err() {
                self.lag_limit.failed(&self.table.gate, is_outage);
            }

            match outcome {
                Ok(()) => {
                    let stored = self.table.stored();
                    self.lag_limit.advanced(&self.table.gate, self.folded, stored, &commands.node);
                    self.fold_runner.work.advanced();
                    self.table.stopped.end_if_caught_up(&self.table.folded, journal);
                }
                Err(Setback::Outage(why)) => host.sleep(self.fold_runner.work.failed(&why)).await,
                Err(Setback::Full(why)) if self.store.keeps_notes() => {
                    self.stop(why, journal);
                    // The table waits for an operator, so the supervisor must not report it as failing or stalled.
                    self.fold_runner.work.advanced();
                    self.fold_runner.work.set_waiting(false);

                    let handled_upto = self.folded.max(self.progress.looked_ahead);
                    let newest_request = || Request::newest(journal, &self.table.definition);
                    while !newest_request().await.is_ok_and(|offset| offset > handled_upto) {
                        host.sleep(REQUEST_POLL_INTERVAL).await;
                    }
                }
                // Stop for good. `Full` gets here only if the database cannot store dead letters at all, so there is
                // nothing that an operator could retry or discard.
                Err(Setback::Full(why) | Setback::Stop(why)) => {
                    self.stop(why, journal);
                    return;
                }
                // The node is shutting down.
                Err(Setback::Closed) => return,
            }

            // Yield so that the task can be aborted. That is possible only while it is suspended, and a table that is
            // behind might otherwise never suspend.
            yield_now().await;
        }
    }

    /// Waits for effects, and writes one batch of them. If the position in the database has moved meanwhile, continues
    /// from that position instead.
    async fn advance(
        &mut self,
        commands: &Commands,
        miss_check: &mut MissCheck,
    ) -> Result<(), Setback> {
        // For the supervisor, "waiting" means that work is due. None is due while the projector waits for an effect, or
        // while `gather` lets effects accumulate for a deferred table.
        self.fold_runner.work.set_waiting(false);
        let next_effect = commands.node.journal.applied().reach(self.folded.next());
        let wakeup = match timeout(&*commands.node.host, IDLE_POLL_INTERVAL, next_effect).await {
            Ok(true) => Wakeup::NewEffects,
            Ok(false) => Wakeup::JournalClosed,
            Err(_) => Wakeup::Idle,
        };
        if wakeup == Wakeup::NewEffects {
            let lag_limit = self.lag_limit.effects(&commands.node);
            self.table.demand.gather(self.folded.next(), lag_limit, &commands.node).await;
        }
        self.fold_runner.work.set_waiting(true);
        self.lag_limit.begin(&self.table.gate, self.folded, self.table.stored(), &commands.node);

        let outcome = match wakeup {
            Wakeup::NewEffects => {
                let batch = self.next_batch(commands, miss_check).await?;
                if batch.is_full() {
                    self.lag_limit.full_batch_end = batch.upto;
                }
                self.write(batch, commands).await?
            }
            Wakeup::JournalClosed => return Err(Setback::Closed),
            // No effect has arrived, but `require_position` has asked for a later stored position, as it does for
            // retention. Write an empty batch. That stores only the position and the proof (the record of which journal
            // and which code produced the rows).
            Wakeup::Idle if self.table.must_store() && self.folded > self.table.stored() => {
                self.write(Batch::new(self.folded), commands).await?
            }
            Wakeup::Idle => {
                let position = self.store.position().await;
                let position = position.map_err(|error| Setback::Outage(error.to_string()))?;
                if position == self.table.stored() {
                    return Ok(());
                }
                WriteOutcome::DatabaseAt(position)
            }
        };

        match outcome {
            WriteOutcome::Folded => Ok(()),
            WriteOutcome::DatabaseAt(position) => self.follow(position, &commands.node).await,
        }
    }

    /// Reads the events after `self.folded`, until the batch is full or the journal has no more.
    async fn next_batch(
        &self,
        commands: &Commands,
        miss_check: &mut MissCheck,
    ) -> Result<Batch, Fault> {
        let journal = &*commands.node.journal;
        let provenance = &self.table.provenance;
        let mut batch = Batch::new(self.folded);
        let effects_max = self.lag_limit.batch_effects(&commands.node);
        // A forgotten event counts as missed only if it would have changed rows. The stored position does not advance
        // for events that change none, so retention may have forgotten such events beyond it.
        let is_needed = |event: &RecordedEvent| self.fold_runner.needs(event);

        loop {
            let page = match commands.releases.page(journal, batch.upto, &self.filter, PAGE).await {
                Ok(page) => page,
                // Ignore the error for now, and write the pages that were already read. If the error persists, the next
                // batch runs into it again.
                Err(_) if batch.upto > self.folded => return Ok(batch),
                Err(fault) => return Err(fault),
            };

            let range = (batch.upto, page.upto);
            provenance.check_page(journal, range, &is_needed).await?;
            let has_forgotten = provenance.forgotten.any(journal, range, &is_needed);
            miss_check.view_page(journal, batch.upto, has_forgotten).await;
            batch.add(page.events, page.upto);

            let has_enough_effects = batch.cut_to(effects_max);
            if has_enough_effects || batch.is_full() || batch.upto >= journal.applied().get() {
                return Ok(batch);
            }
            yield_now().await;
        }
    }

    /// Stops the table at the first effect that it has not folded.
    fn stop(&self, reason: String, journal: &dyn Journal) {
        let incarnation = journal.incarnation();
        let position = Position { incarnation, partition: 0, offset: self.folded.next() };
        let why = Quarantined { projection: self.table.definition.name, position, reason };
        self.table.stopped.set(why, &self.table.folded);
    }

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
    async fn follow(&mut self, position: Offset, node: &NodeContext) -> Result<(), Setback> {
        let host = &*node.host;
        let journal = &*node.journal;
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
                let head = timeout(host, node.limits.deadline, head).await;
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

    /// Folds `batch` and commits the result, unless the database has changed without this node.
    async fn write(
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

/// The reason for stopping a table when its rows up to `position` come from another journal.
///
/// The rows are not removed automatically, since they may be the last trace of acknowledged commands.
fn other_journal_reason(position: Offset) -> String {
    format!(
        "its rows up to offset {position} come from effects that the journal does not have, as after its store has \
         lost the newest ones, or if a copy of a data directory uses the same database; save the rows that you need, \
         {HOW_TO_REBUILD}"
    )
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
