use std::path::Path;
use std::sync::Arc;

use catga_core::{Offset, TableBackend, TableError, TablePlace, TableStore};
use catga_host::Host;
use tokio::sync::oneshot;

use super::projector::RETRY_WAIT;
use super::queries::Queries;
use super::{TableProjector, TableState};
use crate::{Limits, StartFault};

/// An open database and the position of its rows.
type OpenResult = Result<(Arc<dyn TableStore>, Offset), TableError>;

/// Opens the database of each of `tables` on its own thread. Retries transient errors, such as a full disk.
///
/// # Errors
/// A fault for each table that cannot be opened.
pub(crate) async fn open(
    tables: &[Arc<TableState>],
    backend: &Arc<dyn TableBackend>,
    host: &Arc<dyn Host>,
    limits: &Limits,
    (data_dir, incarnation): (Option<&Path>, u64),
) -> Result<Vec<TableProjector>, Vec<StartFault>> {
    let dir = data_dir.and_then(|dir| host.files().real_path(&dir.join("tables")));
    let mut opening = Vec::new();
    for table in tables {
        let definition = table.definition;
        let mut place =
            TablePlace::new(definition.name, definition.version, incarnation, definition.schema);
        place.dir.clone_from(&dir);
        place.now_ms = host.wall_ms();
        let (opened, result) = oneshot::channel();
        let open = open_when_possible(backend.clone(), place, host.clone(), opened);
        opening.push((table, result, host.spawn_thread("open table", Box::pin(open))));
    }
    let (mut projectors, mut faults) = (Vec::new(), Vec::new());
    for (table, result, thread) in opening {
        let opened = result.await;
        let ended = thread.await;
        match opened {
            Ok(Ok((store, position))) => {
                table.folded.advance(position);
                table.set_stored(position);
                let queries = Queries::new(table.definition.name, store.clone(), host, limits);
                // Cannot fail, since a table is opened once.
                let _ = table.queries.set(queries);
                projectors.push(TableProjector::new(table.clone(), store));
            }
            Ok(Err(error)) => faults.push(fault(table, error.to_string())),
            Err(_) => faults.push(fault(table, format!("its thread has ended: {ended:?}"))),
        }
    }
    if faults.is_empty() { Ok(projectors) } else { Err(faults) }
}

/// Sends the open database to `opened`, unless the start of the node is cancelled before.
async fn open_when_possible(
    backend: Arc<dyn TableBackend>,
    place: TablePlace,
    host: Arc<dyn Host>,
    opened: oneshot::Sender<OpenResult>,
) {
    let mut last = String::new();
    while !opened.is_closed() {
        match open_one(&*backend, place.clone()).await {
            Err(TableError::Unavailable(reason)) => {
                // Log each reason once, since the failure may persist.
                if reason != last {
                    tracing::warn!(
                        table = place.name,
                        reason,
                        "cannot open a table; retrying each second"
                    );
                }
                last = reason;
                host.sleep(RETRY_WAIT).await;
            }
            result => {
                // Fails if the start was cancelled meanwhile.
                let _ = opened.send(result);
                return;
            }
        }
    }
}

async fn open_one(backend: &dyn TableBackend, place: TablePlace) -> OpenResult {
    let store = backend.open(place).await?;
    let position = store.position().await?;
    Ok((store, position))
}

fn fault(table: &TableState, reason: String) -> StartFault {
    StartFault::Table { name: table.definition.name, reason }
}
