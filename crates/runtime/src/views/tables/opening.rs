use std::path::Path;
use std::sync::Arc;

use catga_core::{TableBackend, TableError, TablePlace, TableStore};
use catga_host::Host;
use tokio::sync::oneshot;

use super::dead_letters::DeadLetters;
use super::folder::Folder;
use super::notes::Notes;
use super::queries::Queries;
use super::{TableProjector, TableState, outside};
use crate::base::supervisor::{Supervisor, WorkKind};
use crate::{Limits, StartFault};

/// An open database and what it has stored.
type OpenResult = Result<(Arc<dyn TableStore>, Notes), TableError>;

/// Opens the database of each of `tables` on its own thread. Retries transient errors, such as a full disk.
///
/// # Errors
/// A fault for each table that cannot be opened, or has a statement that can never run.
pub(crate) async fn open(
    tables: &[Arc<TableState>],
    backend: &Arc<dyn TableBackend>,
    (host, supervisor): (&Arc<dyn Host>, &Arc<Supervisor>),
    limits: &Limits,
    journal: (Option<&Path>, u64),
) -> Result<Vec<TableProjector>, Vec<StartFault>> {
    let mut opening = Vec::new();
    for table in tables {
        let definition = table.definition;
        let place = place_of(table, &**host, limits, journal);
        let (opened, result) = oneshot::channel::<OpenResult>();
        let folder = Folder::new(table, supervisor.work(WorkKind::Table, definition.name));
        let backend = backend.clone();
        let work = folder.work.clone();
        let machine = host.clone();
        let open = async move {
            // The first call reads the executable, and no command should wait for that.
            machine.executable_hash();
            // The start of the node may be cancelled meanwhile.
            while !opened.is_closed() {
                match open_one(&*backend, place.clone(), definition.statements).await {
                    Err(TableError::Unavailable(why)) => machine.sleep(work.failed(&why)).await,
                    result => {
                        work.recovered();
                        return drop(opened.send(result));
                    }
                }
            }
        };
        opening.push((table, folder, result, host.spawn_thread("open table", Box::pin(open))));
    }
    let mut projectors = Vec::new();
    let mut faults = Vec::new();
    for (table, folder, result, thread) in opening {
        let opened = result.await;
        let ended = thread.await;
        match opened {
            Ok(Ok((store, notes))) => {
                outside::check(table, &*store);
                // A table that has adopted a copy is opened a second time.
                let queries = || Queries::new(table.definition.name, store.clone(), host, limits);
                table.queries.get_or_init(queries).set_store(Some(store.clone()));
                projectors.push(TableProjector::new(store, folder, notes));
            }
            Ok(Err(error)) => faults.push(fault(table, error.to_string())),
            Err(_) => faults.push(fault(table, format!("its thread has ended: {ended:?}"))),
        }
    }
    if faults.is_empty() { Ok(projectors) } else { Err(faults) }
}

pub(super) fn place_of(
    TableState { definition, .. }: &TableState,
    host: &dyn Host,
    limits: &Limits,
    (data_dir, incarnation): (Option<&Path>, u64),
) -> TablePlace {
    let mut place =
        TablePlace::new(definition.name, definition.version, incarnation, definition.schema);
    place.dir = data_dir.and_then(|dir| host.files().real_path(&dir.join("tables")));
    (place.now_ms, place.statement_timeout) = (host.wall_ms(), limits.attempt_timeout);
    place
}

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
    let notes = Notes::read(&*store, store.position().await?, &DeadLetters::default()).await?;
    Ok((store, notes))
}

fn fault(table: &TableState, reason: String) -> StartFault {
    StartFault::Table { name: table.definition.name, reason }
}
