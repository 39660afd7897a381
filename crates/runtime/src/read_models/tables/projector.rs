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
//! The child modules:
//! - `judging`: decides at the start whether the table must be rebuilt.
//! - `writing`: writes one batch, or waits as a standby.
//! - `position`: continues from the position in the database, at the start and after that position has moved.

mod judging;
mod position;
mod writing;

use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, Offset, Position, Quarantined, RecordedEvent, TableStore};

pub(crate) use self::judging::Judgement;
use self::writing::WriteOutcome;
use super::TableState;
use super::audit::Audit;
use super::batch::Batch;
use super::fold_runner::FoldRunner;
use super::lag_limit::LagLimit;
use super::notes::Notes;
use super::requests::{Request, with_requests};
use super::stop::Setback;
use super::transaction::Progress;
use crate::base::misses::MissCheck;
use crate::base::race::yield_now;
use crate::command::Commands;

/// The maximum number of events in one read from the journal.
pub(super) const PAGE: usize = 1024;

/// How often an idle projector reads the position in the database. The position can change without this node: another
/// node may have advanced it, or the database may have been restored to an older state.
///
/// At the same interval, the projector asks the database whether another program has changed the rows.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// How often a table whose dead letters are full looks for a retry or a discard.
const REQUEST_POLL_INTERVAL: Duration = Duration::from_millis(250);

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
            WriteOutcome::DatabaseAt(position) => self.follow(position, commands).await,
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
}
