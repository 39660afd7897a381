//! Compares a table with a database that the command `check` must not change, since production uses it.

use std::sync::Arc;

use catga_host::Host;
use catga_vocabulary::{TableBackend, TableError};
use tokio::sync::oneshot;

use super::TableState;
use super::opening::place_of;
use crate::Limits;

/// Notes the stored versions of `table` for the journal `incarnation`, as the start does before it opens the table.
///
/// # Errors
/// When the database cannot be read, or reports that another schema has made the rows.
pub(crate) async fn inspect(
    table: &TableState,
    backend: &Arc<dyn TableBackend>,
    host: &dyn Host,
    limits: &Limits,
    incarnation: u64,
) -> Result<(), TableError> {
    let place = place_of(table, host, limits, None, incarnation);
    let backend = Arc::clone(backend);
    let (sender, result) = oneshot::channel();
    let listing = async move {
        let _ = sender.send(backend.stored(&place).await);
    };
    let ended = host.spawn_thread("inspect table", Box::pin(listing)).await;
    let stored = result
        .await
        .map_err(|_| TableError::Unavailable(format!("its thread has ended: {ended:?}")))??;
    for former in stored.iter().filter(|stored| stored.version != table.definition.version) {
        table.provenance.note_former(former.version);
    }
    Ok(())
}
