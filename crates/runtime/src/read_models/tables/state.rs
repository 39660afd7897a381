//! Holds the state of one table that its projector shares with the rest of the node.
//!
//! The projector publishes here how far it has folded, which effects have failed (its *dead letters*), and whether the
//! table has stopped. Commands, queries, retention and the health check read that state.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_journal::{Journal, Watermark};
use catga_vocabulary::{
    Fault, FaultCode, FoldError, Offset, Quarantined, ReadTable, RecordedEvent, RowSet, Rows,
    TableFuture, TableProjection, TableQuery, ViewId,
};
use parking_lot::Mutex;

use super::dead_letters::DeadLetters;
use super::demand::Demand;
use super::notes::HOW_TO_REBUILD;
use super::queries::Queries;
use super::stop::Stop;
use super::varying_sql::VaryingSql;
use crate::command::admission::TableGate;
use crate::command::read_models::{Gaps, incomplete_view};
use crate::read_models::provenance::{PROOF_OF_BEING_RIGHT, Provenance};
use crate::{Finding, FindingCode};

/// What the program declares about a table: a type-erased [`TableProjection`].
#[derive(Clone, Copy)]
pub(crate) struct TableDefinition {
    pub(crate) name: &'static str,
    pub(super) version: u32,
    /// The SQL that creates the tables and indexes.
    pub(super) schema: &'static str,
    /// The names of the events that the table folds.
    pub(super) events: &'static [&'static str],
    /// The SQL of the folds, as far as it is known before they run.
    pub(super) statements: &'static [&'static str],
    /// The `accept = "…"` option of the table's attribute. It lists the findings that a programmer has checked and
    /// wants silenced.
    pub(super) accept: &'static str,
    /// Turns an event into statements.
    pub(super) fold: fn(&RecordedEvent) -> Result<Rows, FoldError>,
}

/// The state of one table on this node, shared by its projector and its readers.
pub(crate) struct TableState {
    pub(crate) definition: TableDefinition,
    /// The offset up to which the rows are committed, by this node or another. Commands and queries wait for this
    /// watermark. It is closed while the table is stopped.
    pub(crate) folded: Arc<Watermark>,
    /// Decides whether the projector writes events at once or gathers them first.
    pub(crate) demand: Demand,
    /// Holds back commands while the table is too far behind.
    pub(crate) gate: Arc<TableGate>,
    /// The [rebuild](catga_vocabulary::TablePlace::rebuild) of the table that this node uses.
    pub(super) rebuild: AtomicU32,
    /// The position in the database, after which the next start begins to fold. It may be behind `folded`, since
    /// effects that change no rows need no transaction.
    stored: AtomicU64,
    pub(super) stopped: Stop,
    /// The position that the database must reach even if no rows change. See [`Self::require_position`].
    required_position: AtomicU64,
    pub(crate) provenance: Arc<Provenance>,
    /// The effects up to `folded` whose rows are not written: the failed ones, and those that wait behind them.
    pub(super) dead_letters: Mutex<Arc<DeadLetters>>,
    /// The database's description of how another program has changed the rows, if one has. Reads fail meanwhile.
    pub(super) foreign_change: Mutex<Option<String>>,
    /// The finding `table-writes-outside`, if the folds write to SQL tables of other programs.
    pub(super) writes_outside: Mutex<Option<Finding>>,
    pub(super) varying_sql: VaryingSql,
    /// Set once the database is open.
    pub(super) queries: OnceLock<Queries>,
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
            rebuild: AtomicU32::new(0),
            stored: AtomicU64::new(0),
            stopped: Stop::default(),
            required_position: AtomicU64::new(0),
            provenance: Arc::new(Provenance::of_table::<T>()),
            dead_letters: Mutex::default(),
            foreign_change: Mutex::default(),
            writes_outside: Mutex::default(),
            varying_sql: VaryingSql::new(T::SCHEMA, T::STATEMENTS, T::ACCEPT),
            queries: OnceLock::new(),
        }
    }

    /// A snapshot of the dead letters.
    pub(super) fn dead_letters(&self) -> Arc<DeadLetters> {
        self.dead_letters.lock().clone()
    }

    /// The position in the database, as this node has last written or read it.
    pub(super) fn stored(&self) -> Offset {
        Offset(self.stored.load(Ordering::Acquire))
    }

    pub(super) fn set_stored(&self, offset: Offset) {
        self.stored.store(offset.0, Ordering::Release);
    }

    /// Makes the projector commit transactions, even without rows, until the database's position reaches `offset`.
    ///
    /// There are three uses:
    /// - To store a new proof (the record of which journal and code produced the rows).
    /// - To let retention forget the events that a restart from the old position would still need.
    /// - To get back to the former position after the database has lost its newest transactions. Queries wait for that
    ///   position.
    pub(super) fn require_position(&self, offset: Offset) {
        self.required_position.fetch_max(offset.0, Ordering::Relaxed);
    }

    /// True while the database is behind the [required position](Self::require_position).
    pub(super) fn must_store(&self) -> bool {
        self.stored().0 < self.required_position.load(Ordering::Relaxed)
    }

    /// Syncs the database, and returns the offset up to which the table would need no event after a restart. `needed`
    /// is the offset up to which retention wants to forget events. The search for the table's next event may stop
    /// there.
    pub(crate) async fn stored_upto(
        &self,
        needed: Offset,
        journal: &dyn Journal,
    ) -> Result<Offset, Fault> {
        // The search begins at the stored position, since a restart would begin there. That position lags while events
        // change no rows, and moves back if the database loses transactions.
        let upto = self.provenance.forgettable_upto(journal, self.stored(), needed).await?;
        if upto < needed {
            self.require_position(self.folded.get());
        }

        let Some(queries) = self.queries.get() else { return Ok(Offset::ZERO) };
        if let Err(reason) = queries.sync().await {
            let table = self.definition.name;
            tracing::warn!(
                table,
                reason,
                "cannot sync a table; no events are forgotten until it can"
            );
            return Ok(Offset::ZERO);
        }

        // The events from the first dead letter on must stay, since a retry reads them again.
        let complete_upto = self.dead_letters().complete_upto();
        Ok(complete_upto.map_or(upto, |complete| upto.min(complete)))
    }

    /// Adds the findings of this table to `found`. `now` is the time on the host's clock.
    pub(super) fn add_findings(&self, now: Duration, found: &mut Vec<Finding>) {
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
            let message = format!(
                "table `{name}` may be wrong, so its reads fail: {how}; otherwise {HOW_TO_REBUILD}"
            );
            found.push(FindingCode::ViewUnproven.finding(message).with("table", name));
        }
        found.extend(self.writes_outside.lock().clone());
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

    fn guarded_query(
        &self,
        query: TableQuery,
        view: ViewId,
    ) -> TableFuture<'_, Result<RowSet, Fault>> {
        // The table notes a dead letter before its offset passes it, so this order cannot miss one.
        let folded = self.folded.get();
        if self.stopped.get().is_some() || self.lacking().is_some() {
            return Box::pin(std::future::ready(Err(incomplete_view(self.definition.name))));
        }
        view.note_read(folded);
        self.query(query)
    }

    fn stopped(&self) -> Option<&Quarantined> {
        self.stopped.get()
    }

    fn lacking(&self) -> Option<&'static str> {
        if self.dead_letters.lock().complete_upto().is_some() {
            return Some("the rows of its dead letters");
        }
        if self.foreign_change.lock().is_some() {
            return Some(PROOF_OF_BEING_RIGHT);
        }
        self.provenance.flaw.get().copied()
    }
}

impl Gaps for TableState {
    fn has_any_upto(&self, offset: Offset) -> bool {
        self.dead_letters.lock().complete_upto().is_some_and(|complete| complete < offset)
    }
}

catga_host::debug_fields!(TableState { folded, .. });
