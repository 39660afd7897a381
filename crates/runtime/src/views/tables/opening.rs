//! Opens the databases of a node's tables at the start, and creates a projector for each table.
//!
//! All databases are opened at once, each on its own thread. Their statements are checked too, so that a mistake in
//! the SQL of a fold fails the start instead of the first event.

use std::path::Path;
use std::sync::Arc;

use catga_core::{TableBackend, TableError, TablePlace, TableStore};
use catga_host::{Host, Task};
use tokio::sync::oneshot;

use super::dead_letters::DeadLetters;
use super::fold_runner::FoldRunner;
use super::notes::Notes;
use super::queries::Queries;
use super::{TableProjector, TableState, outside_writes};
use crate::base::supervisor::{Supervisor, WorkKind};
use crate::{Limits, StartFault};

/// An open database, and its [`Notes`] (the bookkeeping stored beside the rows) as they were when it was opened.
type OpenResult = Result<(Arc<dyn TableStore>, Notes), TableError>;

/// A table whose database a thread is opening.
struct Opening<'a> {
    table: &'a TableState,
    fold_runner: FoldRunner,
    result: oneshot::Receiver<OpenResult>,
    thread: Task,
}

/// Opens the database of each of `tables` on its own thread. Retries transient errors, such as a full disk.
///
/// `journal` is a pair: the node's data directory, if it has one, and the journal's incarnation.
///
/// # Errors
/// A fault for each table that cannot be opened, or has a statement that can never run.
pub(crate) async fn open(
    tables: &[Arc<TableState>],
    backend: &Arc<dyn TableBackend>,
    host: &Arc<dyn Host>,
    supervisor: &Arc<Supervisor>,
    limits: &Limits,
    journal: (Option<&Path>, u64),
) -> Result<Vec<TableProjector>, Vec<StartFault>> {
    let (data_dir, incarnation) = journal;
    let mut openings = Vec::new();
    for table in tables {
        let place = place_of(table, &**host, limits, data_dir, incarnation);
        openings.push(start_opening(table, place, backend, host, supervisor));
    }

    let mut projectors = Vec::new();
    let mut faults = Vec::new();
    for Opening { table, fold_runner, result, thread } in openings {
        let opened = result.await;
        let ended = thread.await;
        match opened {
            Ok(Ok((store, notes))) => {
                outside_writes::check(table, &*store);
                // Create the table's `Queries`, or give the existing ones the new store. They exist if the table is
                // opened a second time, after its file was replaced by a copy from a backup or another node.
                let new_queries =
                    || Queries::new(table.definition.name, store.clone(), host, limits);
                table.queries.get_or_init(new_queries).set_store(Some(store.clone()));
                projectors.push(TableProjector::new(store, fold_runner, notes));
            }
            Ok(Err(error)) => faults.push(start_fault(table, error.to_string())),
            Err(_) => faults.push(start_fault(table, format!("its thread has ended: {ended:?}"))),
        }
    }
    if faults.is_empty() { Ok(projectors) } else { Err(faults) }
}

/// Starts the thread that opens the database of `table`. The thread retries as long as the database is unavailable.
fn start_opening<'a>(
    table: &'a Arc<TableState>,
    place: TablePlace,
    backend: &Arc<dyn TableBackend>,
    host: &Arc<dyn Host>,
    supervisor: &Arc<Supervisor>,
) -> Opening<'a> {
    let definition = table.definition;
    let (sender, result) = oneshot::channel::<OpenResult>();
    let fold_runner = FoldRunner::new(table, supervisor.work(WorkKind::Table, definition.name));

    let backend = backend.clone();
    let work = fold_runner.work.clone();
    let thread_host = host.clone();
    let open = async move {
        // Compute the executable's hash now, so that no command has to wait for it later. The first call reads the
        // whole executable.
        thread_host.executable_hash();
        // The channel closes if the start of the node is cancelled.
        while !sender.is_closed() {
            match open_one(&*backend, place.clone(), definition.statements).await {
                Err(TableError::Unavailable(why)) => thread_host.sleep(work.failed(&why)).await,
                // The database is open, or no retry can help.
                outcome => {
                    work.recovered();
                    let _ = sender.send(outcome);
                    return;
                }
            }
        }
    };

    let thread = host.spawn_thread("open table", Box::pin(open));
    Opening { table, fold_runner, result, thread }
}

/// Describes to the backend which database belongs to `table`, and where its file is.
pub(super) fn place_of(
    table: &TableState,
    host: &dyn Host,
    limits: &Limits,
    data_dir: Option<&Path>,
    incarnation: u64,
) -> TablePlace {
    let definition = &table.definition;
    let mut place =
        TablePlace::new(definition.name, definition.version, incarnation, definition.schema);
    place.dir = data_dir.and_then(|dir| host.files().real_path(&dir.join("tables")));
    place.now_ms = host.wall_ms();
    place.statement_timeout = limits.attempt_timeout;
    place
}

/// Makes one attempt to open a database, check `statements` against its schema, and read its notes.
async fn open_one(
    backend: &dyn TableBackend,
    place: TablePlace,
    statements: &[&'static str],
) -> OpenResult {
    let store = backend.open(place).await?;
    for sql in statements {
        store.prepare(sql).await.map_err(|error| match error {
            TableError::Statement { index, reason } => TableError::Statement {
                index,
                reason: format!("{reason}; correct the statement `{sql}`"),
            },
            error => error,
        })?;
    }

    let position = store.position().await?;
    let notes = Notes::read(&*store, position, &DeadLetters::default()).await?;
    Ok((store, notes))
}

fn start_fault(table: &TableState, reason: String) -> StartFault {
    StartFault::Table { name: table.definition.name, reason }
}
