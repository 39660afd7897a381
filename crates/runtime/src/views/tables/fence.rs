//! Lets only one of the nodes that share a database store a transaction.

use catga_core::{Offset, TableError, TableStore};

use super::notes::{Notes, REBUILD};
use super::transaction::Transaction;

/// Stores `transaction` with its `notes` in a database at the position `stored`. The flag in the error is true if the
/// commit itself has failed.
pub(super) async fn commit(
    store: &dyn TableStore,
    stored: Offset,
    transaction: &Transaction<'_>,
    notes: &[(&'static str, Vec<u8>)],
) -> Result<(), (TableError, bool)> {
    begin(store, stored, transaction).await.map_err(|error| match error {
        // No event is at fault.
        TableError::Statement { reason, .. } => {
            (TableError::Damaged(format!("{reason}; {REBUILD}")), false)
        }
        error => (error, false),
    })?;
    store.run(&transaction.statements).await.map_err(|error| (error, false))?;
    store.commit_with(notes).await.map_err(|error| (error, true))
}

/// The position does not move while unlisted effects are released, so the dead letters fence those transactions.
async fn begin(
    store: &dyn TableStore,
    stored: Offset,
    Transaction { upto, known, .. }: &Transaction<'_>,
) -> Result<(), TableError> {
    store.begin(stored, *upto).await?;
    if known.has_unlisted
        && let Some(letters) = Notes::read(store, stored, known).await?.dead_letters
        && letters.effects() != known.effects()
    {
        // An empty transaction replaces this one, and ends its lock.
        store.begin(stored, stored).await?;
        store.commit().await?;
        return Err(TableError::Fenced);
    }
    Ok(())
}
