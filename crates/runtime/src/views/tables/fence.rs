//! Commits a table's transaction, unless another node that shares the database has committed first.
//!
//! Each transaction moves the database's position from the value that the node expects. If another node has moved the
//! position meanwhile, the database rejects the transaction as *fenced*. So no event is folded into the rows twice.

use catga_core::{Offset, TableError, TableStore};

use super::notes::{EncodedNote, HOW_TO_REBUILD, Notes};
use super::transaction::Transaction;

/// Why a transaction was not stored.
pub(super) struct WriteFailure {
    pub(super) error: TableError,
    /// True if all statements have run, and the commit itself has failed, as it does for a deferred constraint.
    pub(super) is_at_commit: bool,
}

/// Stores `transaction` together with `notes`, provided that the database is still at the position `stored`.
pub(super) async fn commit(
    store: &dyn TableStore,
    stored: Offset,
    transaction: &Transaction<'_>,
    notes: &[EncodedNote],
) -> Result<(), WriteFailure> {
    let before_commit = |error| WriteFailure { error, is_at_commit: false };

    begin(store, stored, transaction).await.map_err(|error| match error {
        // No statement of a fold has run yet, so this error must not make a dead letter of any effect.
        TableError::Statement { reason, .. } => {
            before_commit(TableError::Damaged(format!("{reason}; {HOW_TO_REBUILD}")))
        }
        error => before_commit(error),
    })?;
    store.run(&transaction.statements).await.map_err(before_commit)?;
    store.commit_with(notes).await.map_err(|error| WriteFailure { error, is_at_commit: true })
}

/// Begins the transaction in the database, or fails with [`TableError::Fenced`].
///
/// The position alone is not always enough for the fence. If the dead letters have unlisted effects, one retry or
/// discard may take several transactions, which leave the position where it is. So in that case the stored dead letters
/// must also equal those that the transaction started from.
async fn begin(
    store: &dyn TableStore,
    stored: Offset,
    transaction: &Transaction<'_>,
) -> Result<(), TableError> {
    store.begin(stored, transaction.upto).await?;

    let known = transaction.known;
    if known.has_unlisted
        && let Some(stored_letters) = Notes::read(store, stored, known).await?.dead_letters
        && stored_letters.effects() != known.effects()
    {
        // A store has no rollback. An empty transaction replaces the open one, and its commit releases the lock.
        store.begin(stored, stored).await?;
        store.commit().await?;
        return Err(TableError::Fenced);
    }
    Ok(())
}
