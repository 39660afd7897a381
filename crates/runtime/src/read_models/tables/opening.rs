//! Opens the databases of a node's tables at the start, and creates a projector for each table.
//!
//! All databases are opened at once, each on its own thread. Their statements are checked too, so that a mistake in
//! the SQL of a fold fails the start instead of the first event.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_host::{Host, Task};
use catga_vocabulary::{TableBackend, TableError, TablePlace, TableStore};
use tokio::sync::oneshot;

use super::dead_letters::DeadLetters;
use super::fold_runner::FoldRunner;
use super::notes::Notes;
use super::queries::Queries;
use super::{TableProjector, TableState, outside_writes};
use crate::base::context::NodeContext;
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
/// A fault for each table that cannot be opened, or has a statement that can never run or whose result varies.
pub(crate) async fn open(
    tables: &[Arc<TableState>],
    backend: &Arc<dyn TableBackend>,
    host: &Arc<dyn Host>,
    supervisor: &Arc<Supervisor>,
    limits: &Limits,
    journal: (Option<&Path>, u64),
) -> Result<Vec<TableProjector>, Vec<StartFault>> {
    let (data_dir, incarnation) = journal;
    let varying = tables.iter().filter_map(|table| {
        let why = table.varying_sql.check_declared().err()?;
        Some(start_fault(table, why))
    });
    let varying: Vec<_> = varying.collect();
    if !varying.is_empty() {
        return Err(varying);
    }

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

/// Closes the table of `former`, and opens an empty one beside it.
pub(crate) async fn open_rebuild(
    former: TableProjector,
    backend: &Arc<dyn TableBackend>,
    node: &NodeContext,
    data_dir: Option<&Path>,
) -> Result<TableProjector, Vec<StartFault>> {
    let table = former.table.clone();
    let former_proof = former.opened.proof.clone();
    let former_store = table.queries.get().and_then(Queries::store);
    drop(former);

    table.rebuild.fetch_add(1, Ordering::Relaxed);
    let NodeContext { host, supervisor, limits, journal, .. } = node;
    let tables = std::slice::from_ref(&table);
    let location = (data_dir, journal.incarnation());
    let rebuild = open(tables, backend, host, supervisor, limits, location).await?.remove(0);
    // Closing a database blocks.
    let _ = host.spawn_thread("close tables", Box::pin(async move { drop(former_store) })).await;

    // The new table has rows if another node that shares the database has begun it.
    let proof = rebuild.opened.proof.as_ref();
    let has_other_folds = proof.is_some_and(|proof| !table.provenance.has_folds_of(proof));
    if has_other_folds || (proof.is_some() && proof == former_proof.as_ref()) {
        let why = "it needs a rebuild, for which its database has no place: raise its version";
        return Err(vec![start_fault(&table, why.to_owned())]);
    }
    Ok(rebuild)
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
    let thread_table = table.clone();
    let open = async move {
        // Compute the executable's hash now, so that no command has to wait for it later. The first call reads the
        // whole executable.
        thread_host.executable_hash();
        // The channel closes if the start of the node is cancelled.
        while !sender.is_closed() {
            match open_one(&*backend, place.clone(), &thread_table).await {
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
    place.rebuild = table.rebuild.load(Ordering::Relaxed);
    place.dir = data_dir.and_then(|dir| host.files().real_path(&dir.join("tables")));
    place.now_ms = host.wall_ms();
    place.statement_timeout = limits.attempt_timeout;
    place
}

/// Makes one attempt to open the newest rebuild of `table`, check its statements against its schema, and read its
/// notes.
async fn open_one(
    backend: &dyn TableBackend,
    mut place: TablePlace,
    table: &TableState,
) -> OpenResult {
    for stored in backend.stored(&place).await? {
        if stored.version == place.version {
            place.rebuild = place.rebuild.max(stored.rebuild);
        } else {
            table.provenance.note_former(stored.version);
        }
    }
    table.rebuild.store(place.rebuild, Ordering::Relaxed);

    let store = backend.open(place).await?;
    for sql in table.definition.statements {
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
