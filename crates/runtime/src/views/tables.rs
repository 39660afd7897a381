//! Tables: projections into a database instead of memory.
//!
//! In go the events of the journal, queries, and the requests of operators. Out come rows, the offset that commands and
//! queries wait for, the [limit](lag_limit) of its lag, dead letters and findings.
//!
//! Each table has one [`projector`](self::projector), which writes on its own thread, and a few threads that run [queries].
//! In a simulation these are ordinary tasks and the rows are in memory, since a database cannot open files on a
//! simulated disk. A restarted simulated node therefore folds all events again to restore its rows.

mod audit;
mod batch;
mod connection_use;
mod copies;
mod dead_letters;
mod demand;
mod fence;
mod folder;
#[cfg(test)]
mod fuzz;
mod lag_limit;
mod notes;
mod opening;
mod outside;
mod pace;
mod projector;
mod queries;
mod requests;
mod stop;
mod transaction;
mod varying;
pub(crate) mod watch;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_core::{
    Fault, FaultCode, FoldError, Offset, Position, Quarantined, ReadTable, RecordedEvent, RowSet,
    Rows, TableFuture, TableProjection, TableQuery, Tag,
};
use catga_host::{Host, timeout};
use catga_journal::{Journal, Watermark};
use parking_lot::Mutex;

pub(crate) use self::copies::TableFile;
use self::dead_letters::DeadLetters;
pub(crate) use self::demand::DeferredReader;
use self::demand::Demand;
use self::notes::REBUILD;
pub(crate) use self::opening::open;
pub(crate) use self::projector::TableProjector;
use self::queries::Queries;
pub(crate) use self::requests::TableRequests;
use self::stop::Stop;
use self::varying::VaryingSql;
use super::provenance::Provenance;
use crate::command::admission::TableGate;
use crate::command::views::Gaps;
use crate::{Finding, FindingCode, ProjectionStatus};

const LOG_TARGET: &str = "catga_runtime::read::tables";

/// How often a starting node logs the progress of its tables.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// How long a stopping node waits until the databases are closed.
const CLOSE_WAIT: Duration = Duration::from_secs(10);

/// The tables of a node.
#[derive(Debug, Default)]
pub(crate) struct Tables(pub(crate) Vec<Arc<TableState>>);

/// A type-erased [`TableProjection`].
#[derive(Clone, Copy)]
pub(crate) struct TableDefinition {
    pub(crate) name: &'static str,
    version: u32,
    schema: &'static str,
    events: &'static [&'static str],
    statements: &'static [&'static str],
    accept: &'static str,
    fold: fn(&RecordedEvent) -> Result<Rows, FoldError>,
}

/// The state of one table on this node, shared by its projector and its readers.
pub(crate) struct TableState {
    pub(crate) definition: TableDefinition,
    /// The offset up to which rows are committed, by any node. Closed while the table is stopped.
    pub(crate) folded: Arc<Watermark>,
    pub(crate) demand: Demand,
    /// Holds back commands while the table is too far behind.
    pub(crate) gate: Arc<TableGate>,
    /// The position in the database, after which the next start begins to fold. It is behind `folded` by effects
    /// that change no rows.
    stored: AtomicU64,
    stopped: Stop,
    /// The position that the database must reach even without rows: for a new proof, for retention, or since queries wait
    /// for it after the database has lost its newest transactions.
    least: AtomicU64,
    pub(crate) provenance: Arc<Provenance>,
    /// As of `folded`.
    dead_letters: Mutex<Arc<DeadLetters>>,
    /// How another program has changed the rows.
    foreign_change: Mutex<Option<String>>,
    writes_outside: Mutex<Option<Finding>>,
    varying: VaryingSql,
    /// Set once the database is open.
    queries: OnceLock<Queries>,
}

impl TableState {
    pub(crate) fn of<T: TableProjection>() -> Self {
        let definition = TableDefinition {
            name: T::NAME,
            version: T::VERSION,
            schema: T::SCHEMA,
            events: T::EVENTS,
            statements: T::STATEMENTS,
            accept: T::ACCEPT,
            fold: T::fold,
        };
        Self {
            definition,
            folded: Arc::default(),
            demand: Demand::default(),
            gate: Arc::new(TableGate::new(T::NAME)),
            stored: AtomicU64::new(0),
            stopped: Stop::default(),
            least: AtomicU64::new(0),
            provenance: Arc::new(Provenance::of_table::<T>()),
            dead_letters: Mutex::default(),
            foreign_change: Mutex::default(),
            writes_outside: Mutex::default(),
            varying: VaryingSql::new(T::SCHEMA, T::STATEMENTS, T::ACCEPT),
            queries: OnceLock::new(),
        }
    }

    fn dead_letters(&self) -> Arc<DeadLetters> {
        self.dead_letters.lock().clone()
    }

    fn store_upto(&self, offset: Offset) {
        self.least.fetch_max(offset.0, Ordering::Relaxed);
    }

    fn must_store(&self) -> bool {
        self.stored().0 < self.least.load(Ordering::Relaxed)
    }

    fn stored(&self) -> Offset {
        Offset(self.stored.load(Ordering::Acquire))
    }

    /// Syncs the database, and returns the offset up to which its rows are durable. The search stops at `needed`.
    pub(crate) async fn stored_upto(
        &self,
        needed: Offset,
        journal: &dyn Journal,
    ) -> Result<Offset, Fault> {
        // The stored position lags while events have no rows, and moves back if the database loses transactions.
        let upto = self.provenance.idle_upto(journal, (self.stored(), needed)).await?;
        if upto < needed {
            self.store_upto(self.folded.get());
        }
        let Some(queries) = self.queries.get() else { return Ok(Offset::ZERO) };
        if let Err(reason) = queries.sync().await {
            let table = self.definition.name;
            tracing::warn!(target: LOG_TARGET,
                table,
                reason,
                "cannot sync a table; no events are forgotten until it can"
            );
            return Ok(Offset::ZERO);
        }
        // A retry reads the events again.
        Ok(self.dead_letters().complete_upto().map_or(upto, |complete| upto.min(complete)))
    }

    fn set_stored(&self, offset: Offset) {
        self.stored.store(offset.0, Ordering::Release);
    }

    fn add_findings(&self, now: Duration, found: &mut Vec<Finding>) {
        let name = self.definition.name;
        if let Some(why) = self.stopped.get() {
            let message = format!("table `{name}` stopped at {}: {}", why.position, why.reason);
            found.push(FindingCode::TableStopped.finding(message).with("table", name));
        }
        if self.gate.throttles_for_long(now) {
            let message = format!(
                "table `{name}` cannot keep up, so commands wait for it or are rejected; speed up its database or its \
                 statements, or let it fall behind with `limits.table_lag = 0`"
            );
            found.push(FindingCode::TableSlow.finding(message).with("table", name));
        }
        found.extend(self.dead_letters().finding(name));
        if let Some(how) = &*self.foreign_change.lock() {
            let message = format!("table `{name}` may be wrong: {how}; otherwise {REBUILD}");
            found.push(FindingCode::ViewUnproven.finding(message).with("table", name));
        }
        found.extend(self.writes_outside.lock().clone());
        found.extend(self.varying.finding(name));
        self.provenance.add_findings(found);
    }
}

impl ReadTable for TableState {
    fn query(&self, query: TableQuery) -> TableFuture<'_, Result<RowSet, Fault>> {
        Box::pin(async move {
            if let Some(queries) = self.queries.get() {
                return queries.run(query).await;
            }
            let name = self.definition.name;
            let message = format!("table `{name}` is not open before the node has started");
            Err(Fault::new(FaultCode::Starting, message))
        })
    }

    fn stopped(&self) -> Option<&Quarantined> {
        self.stopped.get()
    }

    fn has_dead_letters(&self) -> bool {
        self.dead_letters.lock().has_unknown_tags
    }
}

impl Gaps for TableState {
    fn lacks(&self, tag: &Tag) -> bool {
        self.dead_letters.lock().has_tag(tag)
    }

    fn has_any_upto(&self, offset: Offset) -> bool {
        self.dead_letters.lock().complete_upto().is_some_and(|complete| complete < offset)
    }

    fn filled_at(&self) -> Offset {
        Offset(self.dead_letters.lock().base_at)
    }
}

impl Tables {
    /// Waits until all running tables have folded up to `offset`. Logs their progress, since filling a new version of
    /// a table may take minutes.
    pub(crate) async fn reach(&self, offset: Offset, host: &Arc<dyn Host>) {
        for table in &self.0 {
            let catch_up = || table.demand.catch_up(&table.folded, offset);
            while timeout(&**host, PROGRESS_INTERVAL, catch_up()).await.is_err() {
                let name = table.definition.name;
                let folded = table.folded.get();
                tracing::info!(target: LOG_TARGET, table = name, %folded, of = %offset, "filling a table before the node is ready");
            }
        }
    }

    /// Closes the databases, once the projectors have stopped.
    pub(crate) async fn close(&self, host: &Arc<dyn Host>) {
        let stores: Vec<_> = self.0.iter().filter_map(|it| it.queries.get()?.close()).collect();
        if stores.is_empty() {
            return;
        }
        // On a thread, since closing a database flushes it to its file.
        let close = host.spawn_thread("close tables", Box::pin(async move { drop(stores) }));
        if timeout(&**host, CLOSE_WAIT, close).await.is_err() {
            tracing::warn!(target: LOG_TARGET, "the tables were not closed within {CLOSE_WAIT:?}; no row is lost");
        }
    }

    /// The status of each table, in the form of a projection's status.
    pub(crate) fn status(&self, journal: &dyn Journal) -> impl Iterator<Item = ProjectionStatus> {
        let applied = journal.applied().get();
        let incarnation = journal.incarnation();
        self.0.iter().map(move |table| {
            let offset = table.folded.get();
            ProjectionStatus {
                name: table.definition.name,
                version: table.definition.version,
                position: Position { incarnation, partition: 0, offset },
                behind: applied.0.saturating_sub(offset.0),
                checkpointed: Some(table.stored()),
                quarantined: table.stopped.get().cloned(),
            }
        })
    }

    /// The name of each table, and the number of its dead letters.
    pub(crate) fn dead_letters(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.0.iter().map(|table| (table.definition.name, table.dead_letters().counts().0))
    }

    /// The name of each table with files on this node, and their size.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().filter_map(|it| Some((it.definition.name, it.queries.get()?.file_bytes()?)))
    }

    pub(crate) fn warnings(&self, now: Duration) -> Vec<Finding> {
        let mut found = Vec::new();
        self.0.iter().for_each(|table| table.add_findings(now, &mut found));
        found
    }
}

catga_host::debug_fields!(TableState { folded, .. });
