use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, Offset, Position, Quarantined, RecordedEvent, TableError, TableStore};
use catga_host::{Host, timeout};
use catga_journal::{Filter, Journal};

use super::TableState;
use super::batch::{StatementBatch, has_no_rows};
use crate::projector::{HISTORY_RETRY_WAIT, is_retried_read};
use crate::race::yield_now;
use crate::releases::Releases;
use crate::retention::{MissCheck, Misses};

/// The maximum number of events in one read from the journal.
const PAGE: usize = 1024;

/// The number of effects without rows after which the position is stored anyway, to bound what a start rereads.
const POSITION_GAP: u64 = 10_000;

/// The delay before a retry after a transient error, such as a full disk.
pub(super) const RETRY_WAIT: Duration = Duration::from_secs(1);

/// How often the position in the database is read while there are no events. Another node may have moved it, and a
/// database that was restored has an older one.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// How often a standby reads the position in the database.
const STANDBY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long the position must be unchanged before a standby takes over. It does so at once if its callers wait.
const TAKEOVER_WAIT: Duration = Duration::from_secs(1);

/// Folds events into the rows of one table.
///
/// Nodes may share the database. Any node can fold, and the position in the database fences their transactions. A
/// fenced node becomes a standby, and folds again when the position stalls or its callers wait for rows. So the leader
/// usually folds, since it answers commands.
pub(crate) struct TableProjector {
    table: Arc<TableState>,
    store: Arc<dyn TableStore>,
    /// True while another node folds.
    is_standby: bool,
    /// The highest position that the database had. Queries wait for it if the database has lost its newest
    /// transactions.
    highest: Offset,
}

/// The outcome of a transaction.
enum WriteOutcome {
    /// It is committed, or nothing had to be written.
    Committed,
    /// The batch was shortened, since a statement has failed.
    Shortened,
    /// The database is at this position: another node has folded, or its newest transactions were lost.
    Moved(Offset),
    /// It may succeed later.
    Retry,
    /// It cannot succeed.
    Failed(String),
}

impl TableProjector {
    pub(super) fn new(table: Arc<TableState>, store: Arc<dyn TableStore>) -> Self {
        let highest = table.stored();
        Self { table, store, is_standby: false, highest }
    }

    /// Folds all events until the table stops or the journal closes. Blocks.
    pub(crate) async fn run(
        mut self,
        host: Arc<dyn Host>,
        journal: Arc<dyn Journal>,
        releases: Arc<Releases>,
        misses: Misses,
    ) {
        let mut check = misses.check_of("table", self.table.definition.name);
        let mut folded = self.table.folded.get();
        loop {
            // A table may be ahead of the journal, and waits until that has caught up.
            let next = journal.applied().reach(folded.next());
            match timeout(&*host, IDLE_POLL_INTERVAL, next).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(_) => {
                    // An error is reported by the next transaction.
                    if let Ok(position) = self.store.position().await
                        && position != self.table.stored()
                    {
                        folded = self.move_to(position);
                    }
                    continue;
                }
            }
            match self.next_batch(folded, &*journal, &releases, &mut check).await {
                Ok(batch) => match self.write(batch, &host, &*journal).await {
                    Some(upto) => folded = upto,
                    None => return,
                },
                Err(fault) if is_retried_read(&fault) => host.sleep(HISTORY_RETRY_WAIT).await,
                Err(fault) => return self.stop(folded.next(), fault.to_string(), &*journal),
            }
            // So that the task can be aborted while it is behind.
            yield_now().await;
        }
    }

    /// Folds the available events after `folded`, up to one batch.
    async fn next_batch(
        &self,
        folded: Offset,
        journal: &dyn Journal,
        releases: &Releases,
        check: &mut MissCheck,
    ) -> Result<StatementBatch, Fault> {
        let definition = &self.table.definition;
        let filter = Filter::Names(definition.events);
        let after = Position { incarnation: journal.incarnation(), partition: 0, offset: folded };
        let mut batch = StatementBatch::new(definition.name, after);
        loop {
            match releases.page(journal, batch.upto, &filter, PAGE).await {
                Ok(page) => {
                    // Retention may forget events without rows after the stored position, so they are no miss.
                    let wants = |event: &RecordedEvent| {
                        filter.wants(&event.name) && !has_no_rows(definition, event)
                    };
                    check.selected_page(journal, (batch.upto, page.upto), None, &wants).await;
                    batch.fold(definition, &page.events, page.upto);
                }
                // Write the pages that were read before reporting the error.
                Err(_) if batch.upto > folded => return Ok(batch),
                Err(fault) => return Err(fault),
            }
            if batch.is_full() || batch.upto >= journal.applied().get() {
                return Ok(batch);
            }
            yield_now().await;
        }
    }

    /// Writes `batch`, unless another node does. Returns the offset to continue after; none if the table has stopped.
    async fn write(
        &mut self,
        mut batch: StatementBatch,
        host: &Arc<dyn Host>,
        journal: &dyn Journal,
    ) -> Option<Offset> {
        if self.is_standby
            && self.is_due(&batch)
            && let Some(position) = self.wait_as_standby(host).await
        {
            return Some(self.move_to(position));
        }
        loop {
            match self.commit(&mut batch, journal).await {
                WriteOutcome::Committed => break,
                WriteOutcome::Shortened => {}
                WriteOutcome::Moved(position) => {
                    self.is_standby = true;
                    return Some(self.move_to(position));
                }
                WriteOutcome::Retry => host.sleep(RETRY_WAIT).await,
                WriteOutcome::Failed(reason) => {
                    batch.end_before_statement(0, &reason);
                    break;
                }
            }
        }
        self.table.folded.advance(batch.upto);
        match batch.stop {
            Some(why) => self.table.stop(why),
            None => return Some(batch.upto),
        }
        None
    }

    /// Waits until the position in the database changes, and returns it; none if this node must take over.
    async fn wait_as_standby(&self, host: &Arc<dyn Host>) -> Option<Offset> {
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

    /// Continues after `position`, which was read from the database.
    fn move_to(&mut self, position: Offset) -> Offset {
        let stored = self.table.stored();
        if position < stored {
            let table = self.table.definition.name;
            tracing::warn!(
                table,
                %position,
                before = %stored,
                "the database has lost its newest transactions, as after a failover or a restore; folding their events \
                 again"
            );
        }
        self.highest = self.highest.max(stored);
        self.table.set_stored(position);
        self.table.folded.advance(position);
        position
    }

    /// True if a transaction must store the position of `batch`.
    fn is_due(&self, batch: &StatementBatch) -> bool {
        let stored = self.table.stored();
        !batch.statements.is_empty()
            || batch.upto.0 >= stored.0 + POSITION_GAP
            // Queries wait until the database is back at its highest position.
            || stored < self.highest
    }

    /// Stores the statements of `batch` and its position in one transaction.
    async fn commit(&mut self, batch: &mut StatementBatch, journal: &dyn Journal) -> WriteOutcome {
        let stored = self.table.stored();
        if !self.is_due(batch) {
            return WriteOutcome::Committed;
        }
        if let Err(fault) = journal.sync_applied().await {
            return self.retry(fault.to_string());
        }
        let run = async {
            self.store.begin(stored, batch.upto).await?;
            self.store.run(&batch.statements).await
        };
        let error = match run.await {
            Ok(()) => match self.store.commit().await {
                Ok(()) => {
                    self.is_standby = false;
                    self.table.set_stored(batch.upto);
                    self.table.set_failing(None);
                    return WriteOutcome::Committed;
                }
                // A deferred constraint failed at the commit, which does not identify the statement.
                Err(TableError::Statement { .. }) if batch.halve() => {
                    return WriteOutcome::Shortened;
                }
                Err(error) => error,
            },
            Err(error) => error,
        };
        match error {
            TableError::Statement { index, reason } => {
                batch.end_before_statement(index, &reason);
                WriteOutcome::Shortened
            }
            TableError::Unavailable(reason) => self.retry(reason),
            TableError::Fenced => match self.store.position().await {
                Ok(position) if position != stored => {
                    self.table.set_failing(None);
                    WriteOutcome::Moved(position)
                }
                Ok(_) => self.retry("another process writes to it at this moment".to_owned()),
                Err(TableError::Unavailable(reason)) => self.retry(reason),
                Err(error) => WriteOutcome::Failed(error.to_string()),
            },
            error => WriteOutcome::Failed(error.to_string()),
        }
    }

    fn retry(&self, reason: String) -> WriteOutcome {
        let table = self.table.definition.name;
        // Log each reason once, since the failure may persist.
        if self.table.set_failing(Some(reason.clone())) {
            tracing::warn!(table, reason, "cannot write a table; retrying each second");
        }
        WriteOutcome::Retry
    }

    fn stop(&self, offset: Offset, reason: String, journal: &dyn Journal) {
        let position = Position { incarnation: journal.incarnation(), partition: 0, offset };
        self.table.stop(Quarantined { projection: self.table.definition.name, position, reason });
    }
}
