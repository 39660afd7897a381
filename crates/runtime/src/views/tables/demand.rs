//! Deferred tables, which gather events until a query needs them. A transaction writes each page that it changes, so
//! a large one costs much less for each event.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_core::{Fault, Offset, Quarantined, ReadTable, RowSet, TableFuture, TableQuery};
use catga_host::timeout;
use catga_journal::Watermark;

use super::TableState;
use crate::base::context::{NodeContext, not_reached};
use crate::base::late::Late;
use crate::base::race::{race, unless};
use crate::command::Running;

/// How long a deferred table gathers events. The next query waits until they are written.
const GATHER_TIME: Duration = Duration::from_millis(500);

/// Decides when a table writes its events.
#[derive(Default)]
pub(crate) struct Demand {
    /// True if the commands of a service wait for the table.
    is_eager: AtomicBool,
    /// The offset up to which events are written without a pause.
    wanted: Watermark,
    /// Never advances. It is closed while transactions fail.
    working: Watermark,
}

/// Runs each query once the table has all that the node has applied.
pub(crate) struct DeferredReader {
    pub(crate) table: Arc<TableState>,
    pub(crate) node: Late<dyn Running>,
}

impl Demand {
    pub(crate) fn make_eager(&self) {
        self.is_eager.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_eager(&self) -> bool {
        self.is_eager.load(Ordering::Relaxed)
    }

    pub(super) fn set_working(&self, is_working: bool) {
        if is_working { self.working.reopen() } else { self.working.close() }
    }

    /// Waits until the effect at `next` is due. At half of `lag_limit` it is, so that no command waits for a table that
    /// only gathers.
    pub(super) async fn gather(&self, next: Offset, lag_limit: u64, node: &NodeContext) {
        if self.is_eager() {
            return;
        }
        let enough = Offset(next.0 + lag_limit / 2);
        let applied = node.journal.applied();
        let gathered = timeout(&*node.host, GATHER_TIME, applied.reach(enough));
        if unless(self.wanted.reach(next), gathered).await.is_some() {
            self.wanted.advance(applied.get());
        }
    }

    /// Waits until `folded` reaches `offset`. False if the table stops, or is deferred and cannot be written.
    pub(super) async fn catch_up(&self, folded: &Watermark, offset: Offset) -> bool {
        if self.is_eager() {
            return folded.reach(offset).await;
        }
        self.wanted.advance(offset);
        let fails = self.working.reach(Offset(u64::MAX));
        race(folded.reach(offset), fails).await == Err(true)
    }
}

impl ReadTable for DeferredReader {
    fn query(&self, query: TableQuery) -> TableFuture<'_, Result<RowSet, Fault>> {
        Box::pin(async move {
            let table = &self.table;
            let node = self.node.get()?.commands().node.clone();
            // Only `even_if_stopped` reads a stopped table.
            if table.stopped().is_none() {
                let caught_up = table.demand.catch_up(&table.folded, node.journal.applied().get());
                if !timeout(&*node.host, node.limits.deadline, caught_up).await.unwrap_or(false) {
                    let name = table.definition.name;
                    return Err(not_reached(&format!("its newest events in table `{name}`")));
                }
            }
            table.query(query).await
        })
    }

    fn stopped(&self) -> Option<&Quarantined> {
        self.table.stopped()
    }

    fn has_dead_letters(&self) -> bool {
        self.table.has_dead_letters()
    }
}

catga_host::debug_fields!(DeferredReader { table, .. });
