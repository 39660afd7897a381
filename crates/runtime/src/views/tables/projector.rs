use std::sync::Arc;
use std::time::Duration;

use catga_core::{
    Fault, Offset, Position, Quarantined, ReadLevel, RecordedEvent, TableError, TableStore,
};
use catga_host::{Host, timeout};
use catga_journal::{Filter, Journal};

use super::audit::Audit;
use super::batch::Batch;
use super::folder::Folder;
use super::lag_limit::LagLimit;
use super::notes::{Notes, REBUILD};
use super::requests::{Request, with_requests};
use super::stop::Setback;
use super::transaction::Transaction;
use super::{TableState, fence, outside};
use crate::StartFault;
use crate::base::misses::MissCheck;
use crate::base::race::yield_now;
use crate::command::Commands;
use crate::views::provenance::{Doubt, Origin, Proof};

const LOG_TARGET: &str = "catga_runtime::read::tables::projector";

/// The maximum number of events in one read from the journal.
pub(super) const PAGE: usize = 1024;

/// The number of effects without rows after which the position is stored anyway, to bound what a start rereads.
const POSITION_GAP: u64 = 10_000;

/// How often the position in the database is read while there are no events. Another node may have moved it, and a
/// database that was restored has an older one. Changes by other programs are looked for as often.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// How often a table whose dead letters are full looks for a retry or a discard.
const REQUEST_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How often a standby reads the position in the database.
const STANDBY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long the position must be unchanged before a standby takes over. It does so at once if its callers wait.
const TAKEOVER_WAIT: Duration = Duration::from_secs(1);

/// How long the database may be ahead of this node's journal before the leader is asked for its head.
const AHEAD_WAIT: Duration = Duration::from_millis(200);

/// Folds events into the rows of one table.
///
/// Nodes may share the database. Any node can fold, and the position in the database fences their transactions. A
/// fenced node becomes a standby, and folds again when the position stalls or its callers wait for rows. So the leader
/// usually folds, since it answers commands.
pub(crate) struct TableProjector {
    table: Arc<TableState>,
    store: Arc<dyn TableStore>,
    folder: Folder,
    audit: Audit,
    lag_limit: LagLimit,
    /// Selects the events of the table and the requests of operators.
    filter: Filter,
    /// What the database had when it was opened.
    pub(super) opened: Notes,
    /// The offset after which the next batch begins.
    folded: Offset,
    /// True while another node folds.
    is_standby: bool,
    /// The newest effect whose statements the rows have.
    last_stored: Offset,
    /// The newest request that was handled ahead of its offset.
    looked_ahead: Offset,
}

impl TableProjector {
    pub(super) fn new(store: Arc<dyn TableStore>, folder: Folder, opened: Notes) -> Self {
        let table = folder.table.clone();
        let filter = Filter::Names(with_requests(table.definition.events));
        let [folded, last_stored, looked_ahead] = [Offset::ZERO; 3];
        Self {
            table,
            store,
            folder,
            audit: Audit::default(),
            lag_limit: LagLimit::default(),
            filter,
            opened,
            folded,
            is_standby: false,
            last_stored,
            looked_ahead,
        }
    }

    /// Checks where the rows came from, and continues after them. The journal must have applied everything that was
    /// committed when the database was opened.
    pub(crate) async fn resume(&mut self, journal: &dyn Journal) -> Result<(), StartFault> {
        let mut notes = std::mem::take(&mut self.opened);
        let provenance = &self.table.provenance;
        let mut is_proven =
            notes.proof.as_ref().is_some_and(|proof| provenance.has_folds_of(proof));
        match provenance.origin(journal, notes.position, notes.proof.as_ref()).await {
            Origin::Same => {}
            Origin::OtherCode(why) => {
                is_proven = false;
                notes.proof.iter_mut().for_each(|proof| proof.statements = None);
                // Taken out of the proof, so that it does not replace the new doubt when that is adopted.
                let former = notes.proof.as_mut().and_then(|proof| proof.doubt.take());
                former.into_iter().for_each(|key| provenance.set_doubt(key));
                provenance.set_doubt(why.key());
            }
            Origin::OtherEvents(name) => {
                let reason = format!(
                    "its fold of `{name}` was added or removed after such events: raise its version"
                );
                return Err(StartFault::Table { name: self.table.definition.name, reason });
            }
            Origin::OtherJournal => {
                self.stop(other_journal(notes.position), journal);
                return Ok(());
            }
        }
        if !is_proven && notes.position > Offset::ZERO && self.store.keeps_notes() {
            // So that the proof is written now.
            self.table.store_upto(notes.position.next());
        }
        self.move_to(notes);
        Ok(())
    }

    /// Folds all events until the table stops for good or the journal closes. Blocks.
    pub(crate) async fn run(mut self, commands: Arc<Commands>) {
        let mut check = commands.node.misses.check_of("table", self.table.definition.name);
        if self.table.stopped.get().is_some() {
            return;
        }
        let _audit = self.audit.start(&self.table, &commands);
        let journal = &*commands.node.journal;
        let mut check_at = Duration::ZERO;
        loop {
            if commands.node.host.now() >= check_at && self.folder.work.outage().is_none() {
                check_at = commands.node.host.now() + IDLE_POLL_INTERVAL;
                // The next transaction reports an outage.
                if let Ok(change) = self.store.foreign_change().await {
                    *self.table.foreign_change.lock() = change;
                }
            }
            let advanced = self.advance(&commands, &mut check).await;
            let is_outage = matches!(advanced, Err(Setback::Outage(_)));
            self.table.demand.set_working(!is_outage);
            if advanced.is_err() {
                self.lag_limit.failed(&self.table, is_outage);
            }
            match advanced {
                Ok(()) => {
                    self.lag_limit.advanced(&self.table, self.folded, &commands.node);
                    self.folder.work.advanced();
                    self.table.stopped.end_if_caught_up(&self.table.folded, journal);
                }
                Err(Setback::Outage(why)) => {
                    commands.node.host.sleep(self.folder.work.failed(&why)).await
                }
                Err(Setback::Full(why)) if self.store.keeps_notes() => {
                    self.stop(why, journal);
                    self.folder.work.advanced();
                    self.folder.work.set_waiting(false);
                    let newest = || Request::newest(journal, &self.table.definition);
                    while !newest().await.is_ok_and(|at| at > self.folded.max(self.looked_ahead)) {
                        commands.node.host.sleep(REQUEST_POLL_INTERVAL).await;
                    }
                }
                Err(Setback::Full(why) | Setback::Stop(why)) => return self.stop(why, journal),
                Err(Setback::Closed) => return,
            }
            // So that the task can be aborted while it is behind.
            yield_now().await;
        }
    }

    /// Waits for effects and folds one batch of them, unless another node does.
    async fn advance(&mut self, commands: &Commands, check: &mut MissCheck) -> Result<(), Setback> {
        self.folder.work.set_waiting(false);
        let next = commands.node.journal.applied().reach(self.folded.next());
        let is_open = timeout(&*commands.node.host, IDLE_POLL_INTERVAL, next).await;
        if let Ok(true) = is_open {
            let lag_limit = self.lag_limit.effects(&commands.node);
            self.table.demand.gather(self.folded.next(), lag_limit, &commands.node).await;
        }
        self.folder.work.set_waiting(true);
        self.lag_limit.begin(&self.table, self.folded, &commands.node);
        let moved = match is_open {
            Ok(true) => {
                let batch = self.next_batch(commands, check).await?;
                if batch.is_full() {
                    self.lag_limit.full_at = batch.upto;
                }
                self.write(batch, commands).await?
            }
            Ok(false) => return Err(Setback::Closed),
            Err(_) if self.table.must_store() && self.folded > self.table.stored() => {
                self.write(Batch::new(self.folded), commands).await?
            }
            Err(_) => {
                let position = self.store.position().await;
                let position = position.map_err(|error| Setback::Outage(error.to_string()))?;
                (position != self.table.stored()).then_some(position)
            }
        };
        match moved {
            Some(position) => self.follow(position, commands).await,
            None => Ok(()),
        }
    }

    /// Reads the available events, up to one batch.
    async fn next_batch(&self, commands: &Commands, check: &mut MissCheck) -> Result<Batch, Fault> {
        let journal = &*commands.node.journal;
        let mut batch = Batch::new(self.folded);
        let effects_max = self.lag_limit.batch_effects(&commands.node);
        // Retention may forget events without rows after the stored position, so they are no miss.
        let wants = |event: &RecordedEvent| self.folder.needs(event);
        loop {
            match commands.releases.page(journal, batch.upto, &self.filter, PAGE).await {
                Ok(page) => {
                    let range = (batch.upto, page.upto);
                    self.table.provenance.check_page(journal, range, &wants).await?;
                    let name_collisions = commands.releases.name_collisions.get();
                    self.table.provenance.check_names(name_collisions, &page.events);
                    let has_forgotten = self.table.provenance.forgotten.any(journal, range, &wants);
                    check.view_page(journal, batch.upto, has_forgotten).await;
                    batch.add(page.events, page.upto);
                }
                // Write the pages that were read before reporting the error.
                Err(_) if batch.upto > self.folded => return Ok(batch),
                Err(fault) => return Err(fault),
            }
            if batch.cut_to(effects_max) || batch.is_full() || batch.upto >= journal.applied().get()
            {
                return Ok(batch);
            }
            yield_now().await;
        }
    }

    /// Writes `batch`. Returns the position of the database instead if that has moved: another node has folded, or its
    /// newest transactions were lost.
    async fn write(
        &mut self,
        mut batch: Batch,
        commands: &Commands,
    ) -> Result<Option<Offset>, Setback> {
        let known = self.table.dead_letters();
        let stored = self.table.stored();
        loop {
            let dead_letters = (&*known, self.store.keeps_notes());
            let marks = (self.last_stored, self.looked_ahead);
            let transaction =
                Transaction::fold(&batch, dead_letters, marks, &self.folder, commands).await?;
            let upto = transaction.upto;
            let has_changes = !transaction.statements.is_empty() || transaction.change.at > 0;
            if has_changes || upto.0 >= stored.0 + POSITION_GAP || self.table.must_store() {
                if self.is_standby
                    && let Some(position) = self.wait_as_standby(&*commands.node.host).await
                {
                    return Ok(Some(position));
                }
                self.is_standby = false;
                let synced = commands.node.journal.sync_applied().await;
                synced.map_err(|fault| Setback::Outage(fault.to_string()))?;
                let audited = self.audit.with(&transaction, commands.node.host.executable_hash());
                let mut proof = self.table.provenance.proof(&*commands.node.journal, upto).await;
                (proof.statements, proof.statement_ranges, proof.build) = audited;
                proof.last_stored = Some(transaction.last_stored.0);
                proof.doubt =
                    transaction.overtaken.map(|at| Doubt::OutOfOrder(at).key()).or(proof.doubt);
                let notes = Notes::encode(&mut proof, &known, &transaction.change);
                match fence::commit(&*self.store, stored, &transaction, &notes).await {
                    Ok(()) => {
                        self.table.provenance.adopt(&proof);
                        self.audit.move_to(upto, Some(&proof));
                        self.table.set_stored(upto);
                        outside::check(&self.table, &*self.store);
                    }
                    Err((TableError::Statement { index, reason }, is_commit))
                        if index < transaction.steps.len() =>
                    {
                        let Transaction { statements, steps, .. } = transaction;
                        let sql = statements[index].sql;
                        match is_commit {
                            true => batch.fail_commit(&steps, reason),
                            false => batch.fail(steps[index], format!("{reason}; in `{sql}`")),
                        }
                        continue;
                    }
                    Err((TableError::Fenced, _)) => {
                        self.is_standby = true;
                        let position = self.store.position().await?;
                        return if position == stored && !known.has_unlisted {
                            Err(TableError::Fenced.into())
                        } else {
                            Ok(Some(position))
                        };
                    }
                    Err((error, _)) => return Err(error.into()),
                }
            }
            let Transaction { change, stop, last_stored, looked_ahead, .. } = transaction;
            if change.at > 0 {
                if !change.replaces && change.added.counts().0 > 0 {
                    let table = self.table.definition.name;
                    tracing::warn!(target: LOG_TARGET,
                        table,
                        "an effect has become a dead letter of a table; see `letters table:{table}`"
                    );
                }
                // So that they are changed in place.
                drop(known);
                Arc::make_mut(&mut self.table.dead_letters.lock()).apply(change);
            }
            (self.folded, self.last_stored, self.looked_ahead) = (upto, last_stored, looked_ahead);
            self.table.folded.advance(upto);
            return stop.map_or(Ok(None), |why| Err(Setback::Full(why)));
        }
    }

    /// Waits until the position in the database changes, and returns it; none if this node must take over.
    async fn wait_as_standby(&self, host: &dyn Host) -> Option<Offset> {
        let since = host.now();
        loop {
            let is_awaited = self.table.folded.is_awaited();
            if !is_awaited {
                host.sleep(STANDBY_POLL_INTERVAL).await;
            }
            match self.store.position().await {
                Ok(position) if position != self.table.stored() => return Some(position),
                Ok(_) if !is_awaited && host.now().saturating_sub(since) < TAKEOVER_WAIT => {}
                // The transaction reports an error.
                _ => return None,
            }
        }
    }

    /// Continues after `position`, which was read from the database, if the journal has the effects of its rows.
    async fn follow(&mut self, position: Offset, commands: &Commands) -> Result<(), Setback> {
        let host = &*commands.node.host;
        let journal = &*commands.node.journal;
        let mut notes = Notes::read(&*self.store, position, &self.table.dead_letters()).await?;
        let needed = position.max(Offset(notes.proof.as_ref().map_or(0, |proof| proof.offset)));
        match timeout(host, AHEAD_WAIT, journal.applied().reach(needed)).await {
            Ok(true) => {}
            Ok(false) => return Err(Setback::Closed),
            Err(_) => {
                let head = journal.head(ReadLevel::Linearizable);
                if !matches!(timeout(host, commands.node.limits.deadline, head).await, Ok(Ok(_))) {
                    // A node that is cut off goes on serving local reads, but passes no dead letter that it does not know.
                    let complete = notes.dead_letters.and_then(|it| it.complete_upto());
                    let upto = position.min(complete.unwrap_or(position));
                    self.table.folded.advance(upto.min(journal.applied().get()));
                    let why = "its rows are ahead of this node's journal, and no leader confirms the head";
                    return Err(Setback::Outage(why.to_owned()));
                }
            }
        }
        if !Proof::fits(notes.proof.as_ref(), journal, position).await {
            return Err(Setback::Stop(other_journal(position)));
        }
        let table = self.table.definition.name;
        let stored = self.table.stored();
        if let Some(proof) = &mut notes.proof {
            self.audit.follow(proof, &self.table);
            self.table.provenance.check_writer(journal, (stored, position), proof).await?;
        }
        if position <= stored {
            self.looked_ahead = Offset::ZERO;
        }
        if position < stored {
            tracing::warn!(target: LOG_TARGET,
                table,
                %position,
                before = %stored,
                "the database has lost its newest transactions, as after a failover or a restore; folding their events \
                 again"
            );
        }
        self.table.store_upto(stored);
        self.move_to(notes);
        Ok(())
    }

    fn move_to(&mut self, Notes { position, proof, dead_letters }: Notes) {
        proof.iter().for_each(|proof| self.table.provenance.adopt(proof));
        self.audit.move_to(position, proof.as_ref());
        if let Some(letters) = dead_letters {
            *self.table.dead_letters.lock() = Arc::new(letters);
        }
        self.last_stored = proof.and_then(|proof| proof.last_stored).map_or(position, Offset);
        self.folded = position;
        self.table.set_stored(position);
        self.table.folded.advance(position);
    }

    fn stop(&self, reason: String, journal: &dyn Journal) {
        let incarnation = journal.incarnation();
        let offset = self.folded.next();
        let position = Position { incarnation, partition: 0, offset };
        let why = Quarantined { projection: self.table.definition.name, position, reason };
        self.table.stopped.set(why, &self.table.folded);
    }
}

/// The rows are not removed automatically, since they may be the last trace of acknowledged commands.
fn other_journal(position: Offset) -> String {
    format!(
        "its rows up to offset {position} come from effects that the journal does not have, as after its store has \
         lost the newest ones, or if a copy of a data directory uses the same database; save the rows that you need, {REBUILD}"
    )
}
