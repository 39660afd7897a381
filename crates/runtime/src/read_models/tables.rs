//! Runs tables: views whose folds write rows to an SQL database, in place of a state in memory.
//!
//! Each table has one *projector*, which runs on its own thread. It reads a batch of events from the journal, folds
//! them into SQL statements, and commits these in one transaction. The transaction also moves the *position*, which is
//! the offset up to which the database has folded the journal. A few other threads run the table's queries.
//!
//! In a simulation these threads are ordinary tasks and the rows are in memory, since a database cannot open files on a
//! simulated disk. A restarted simulated node therefore folds all events again to restore its rows.
//!
//! When the node starts, the [`projector`] compares the table with the program:
//!
//! | what has changed | what happens |
//! |---|---|
//! | the table's version | all events are folded into a new table, beside the former one |
//! | the code of a fold, or the statements that it makes | the same |
//! | either, and the new table would lack forgotten events | the start fails |
//! | the rows come from another journal | the table stops |
//!
//! This file has `Tables`, through which the node waits for its tables, reports on them and closes them.
//!
//! The child modules, in reading order:
//!
//! | module | what it does |
//! |---|---|
//! | `state` | holds what the projector of a table shares with the rest of the node |
//! | `opening` | opens the databases when the node starts |
//! | `projector` | runs the loop that keeps the rows up to date |
//! | `batch` | collects the events for one transaction |
//! | `fold_runner` | calls the program's folds |
//! | `transaction` | turns a batch into statements, and holds back the effects that fail |
//! | `fence` | commits a transaction, unless another node that shares the database has committed first |
//! | `notes` | reads and encodes what the database stores beside the rows |
//! | `dead_letters`, `unwritten_effect` | list the effects that are not in the rows: failed ones, and those behind them |
//! | `requests`, `operators` | let operators retry or discard a dead letter |
//! | `stop` | classifies failures, and stops and restarts a table |
//! | `queries` | runs queries on blocking threads |
//! | `demand` | delays a table's writes until a query needs them, if no command waits for that table |
//! | `lag_limit`, `pace` | slow commands down to the speed of a table, or of the indexes of an aggregate |
//! | `audit` | checks that a new executable folds old events into the same statements as before |
//! | `varying_sql`, `connection_use` | refuse SQL that produces different rows in each rebuild |
//! | `outside_writes` | refuses a rebuild whose folds write the tables of other programs |
//! | `copies` | copies the file of a table for a backup or another node |
//! | `watch` | takes the node out of service while it cannot write a table that a peer can write |

mod audit;
mod batch;
mod connection_use;
mod copies;
mod dead_letters;
mod demand;
mod fence;
mod fold_runner;
#[cfg(test)]
mod fuzz;
mod inspection;
mod lag_limit;
mod notes;
mod opening;
mod operators;
mod outside_writes;
mod pace;
mod projector;
mod queries;
mod requests;
mod state;
mod stop;
mod transaction;
mod unwritten_effect;
mod varying_sql;
pub(crate) mod watch;

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_journal::Journal;
use catga_vocabulary::{Offset, Position};

pub(crate) use self::copies::TableFile;
pub(crate) use self::demand::TableReader;
pub(crate) use self::inspection::inspect;
pub(super) use self::lag_limit::LagLimit;
pub(crate) use self::opening::{open, open_rebuild};
pub(crate) use self::operators::TableAdmin;
pub(crate) use self::projector::{Judgement, TableProjector};
pub(crate) use self::state::TableState;
use crate::{Finding, ProjectionStatus};

/// How often a starting node logs the progress of its tables.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// How long a stopping node waits until the databases are closed.
const CLOSE_WAIT: Duration = Duration::from_secs(10);

/// The tables of a node.
#[derive(Debug, Default)]
pub(crate) struct Tables(pub(crate) Vec<Arc<TableState>>);

impl Tables {
    /// Waits until all running tables have folded up to `offset`. Logs their progress, since filling a new version of
    /// a table may take minutes.
    pub(crate) async fn reach(&self, offset: Offset, host: &Arc<dyn Host>) {
        for table in &self.0 {
            let catch_up = || table.demand.catch_up(&table.folded, offset);
            while timeout(&**host, PROGRESS_INTERVAL, catch_up()).await.is_err() {
                let name = table.definition.name;
                let folded = table.folded.get();
                tracing::info!(table = name,
                    %folded,
                    of = %offset,
                    "filling a table before the node is ready"
                );
            }
        }
    }

    /// Closes the databases. The projectors must have stopped.
    pub(crate) async fn close(&self, host: &Arc<dyn Host>) {
        let stores: Vec<_> =
            self.0.iter().filter_map(|table| table.queries.get()?.close()).collect();
        if stores.is_empty() {
            return;
        }

        // Dropping a store closes its database and flushes it to its file. That blocks, so it runs on a thread.
        let close = host.spawn_thread("close tables", Box::pin(async move { drop(stores) }));
        if timeout(&**host, CLOSE_WAIT, close).await.is_err() {
            tracing::warn!("the tables were not closed within {CLOSE_WAIT:?}; no row is lost");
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
                dead_letters: table.dead_letters().counts().failed,
            }
        })
    }

    /// The name of each table, and the number of its dead letters.
    pub(crate) fn dead_letters(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.0.iter().map(|table| (table.definition.name, table.dead_letters().counts().failed))
    }

    /// The name of each table with files on this node, and the size of those files in bytes.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().filter_map(|table| {
            let bytes = table.queries.get()?.file_bytes()?;
            Some((table.definition.name, bytes))
        })
    }

    /// The findings of all tables. `now` is the time on the host's clock.
    pub(crate) fn warnings(&self, now: Duration) -> Vec<Finding> {
        let mut found = Vec::new();
        for table in &self.0 {
            table.add_findings(now, &mut found);
        }
        found
    }
}
