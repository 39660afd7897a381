//! Lets a table that no command waits for put off its writes: it *gathers* events until a query needs them.
//!
//! A table is *eager* if the commands of some service wait for its rows. It then writes each event at once. Otherwise
//! the table is *deferred*: it writes later and in larger transactions, and its queries wait for the rows. That costs
//! much less for each event, since a transaction writes each changed page of the database only once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_host::timeout;
use catga_journal::Watermark;
use catga_vocabulary::{
    CursorCipher, Fault, Offset, Quarantined, ReadTable, RowSet, TableFuture, TableQuery, ViewId,
};

use super::TableState;
use crate::base::context::{NodeContext, not_reached};
use crate::base::late::Late;
use crate::base::race::{race, unless};
use crate::command::Running;

/// The longest time for which a deferred table gathers events. The next query has to wait until they are written.
const GATHER_TIME: Duration = Duration::from_millis(500);

/// Decides when a table writes its events.
#[derive(Default)]
pub(crate) struct Demand {
    /// True if the commands of a service wait for the table.
    is_eager: AtomicBool,
    /// The projector writes the events up to this offset without delay. A query advances the offset to make the
    /// projector stop gathering.
    wanted: Watermark,
    /// Used only as a signal; its offset never advances. It is closed while the table's transactions fail, and closing
    /// it wakes the waiting queries.
    working: Watermark,
}

/// Reads a table. A query first waits for the rows that it must see, unless the call that runs it has done so.
pub(crate) struct TableReader {
    pub(crate) table: Arc<TableState>,
    pub(crate) node: Late<dyn Running>,
    /// True if no call of the service waits for the table.
    pub(crate) is_deferred: bool,
}

impl Demand {
    pub(crate) fn make_eager(&self) {
        self.is_eager.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_eager(&self) -> bool {
        self.is_eager.load(Ordering::Relaxed)
    }

    /// Records whether the table can be written. While it cannot, the queries of a deferred table fail without a wait.
    pub(super) fn set_working(&self, is_working: bool) {
        if is_working { self.working.reopen() } else { self.working.close() }
    }

    /// Waits until the projector should write the effect at `next`. An eager table does not wait.
    ///
    /// A deferred table waits until a query needs the effect, [`GATHER_TIME`] has passed, or the table is
    /// `lag_limit / 2` effects behind the journal. Commands are slowed down once it is `lag_limit` effects behind, so
    /// the last rule ensures that gathering alone never slows them.
    pub(super) async fn gather(&self, next: Offset, lag_limit: u64, node: &NodeContext) {
        if self.is_eager() {
            return;
        }

        let enough = Offset(next.0 + lag_limit / 2);
        let applied = node.journal.applied();
        let gathered = timeout(&*node.host, GATHER_TIME, applied.reach(enough));
        let is_wanted = unless(self.wanted.reach(next), gathered).await.is_none();
        if !is_wanted {
            // Mark all gathered effects as wanted. They may need several transactions, and the projector must not start
            // gathering again between those.
            self.wanted.advance(applied.get());
        }
    }

    /// Makes the table write the effects up to `offset`, and waits until `folded` reaches that offset. Returns false if
    /// the table stops, or if it is deferred and cannot be written.
    pub(super) async fn catch_up(&self, folded: &Watermark, offset: Offset) -> bool {
        if self.is_eager() {
            return folded.reach(offset).await;
        }

        self.wanted.advance(offset);
        // `working` never reaches this offset, so the future ends only when the watermark is closed.
        let outage = self.working.reach(Offset(u64::MAX));
        // `race` wraps the output of its first future in `Err`, so `Err(true)` means that `folded` has reached
        // `offset`.
        race(folded.reach(offset), outage).await == Err(true)
    }
}

impl TableReader {
    /// Waits until the table has the rows that the query must see.
    async fn catch_up(&self) -> Result<(), Fault> {
        let table = &self.table;
        let node = self.node.get()?.commands().node.clone();
        node.before_read().await?;
        let must_wait = self.is_deferred || !node.has_read_level();
        // Do not wait for a stopped table, which cannot catch up. A query on a stopped table gets this far only if its
        // caller has used `even_if_stopped`.
        if must_wait && table.stopped().is_none() {
            let catch_up = table.demand.catch_up(&table.folded, node.journal.applied().get());
            let outcome = timeout(&*node.host, node.limits.deadline, catch_up).await;
            let has_caught_up = outcome.unwrap_or(false);
            if !has_caught_up {
                let name = table.definition.name;
                return Err(not_reached(&format!("its newest events in table `{name}`")));
            }
        }
        Ok(())
    }
}

impl ReadTable for TableReader {
    fn query(&self, query: TableQuery) -> TableFuture<'_, Result<RowSet, Fault>> {
        Box::pin(async move {
            self.catch_up().await?;
            self.table.query(query).await
        })
    }

    fn guarded_query(
        &self,
        query: TableQuery,
        view: ViewId,
    ) -> TableFuture<'_, Result<RowSet, Fault>> {
        Box::pin(async move {
            self.catch_up().await?;
            self.table.guarded_query(query, view).await
        })
    }

    fn cursor_cipher(&self) -> TableFuture<'_, Result<CursorCipher, Fault>> {
        Box::pin(async move {
            let secrets = self.node.get()?.commands().secrets.clone();
            secrets.for_cursors().await
        })
    }

    fn stopped(&self) -> Option<&Quarantined> {
        self.table.stopped()
    }

    fn lacking(&self) -> Option<&'static str> {
        self.table.lacking()
    }
}

catga_host::debug_fields!(TableReader { table, .. });
