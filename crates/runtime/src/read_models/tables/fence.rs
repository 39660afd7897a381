//! Commits a table's transaction, unless another node that shares the database has committed first.
//!
//! The database stores a *position*: the offset up to which it has folded the journal. Each transaction states the
//! position that it expects to find, and moves it forward. If another node has moved the position meanwhile, the
//! database rejects the transaction as *fenced*. So no event is folded into the rows twice.

use catga_vocabulary::{Offset, TableError, TableStore};

use super::notes::{EncodedNote, HOW_TO_REBUILD, Notes};
use super::transaction::Transaction;

/// Why a transaction was not stored.
pub(super) struct WriteFailure {
    pub(super) error: TableError,
    /// True if all statements have run, and the commit itself has failed, as it does for a deferred constraint.
    pub(super) is_at_commit: bool,
}

/// Stores `transaction` together with `notes`, provided that the database is still at the position `stored`.
///
/// `refusal` is asked once the statements have run. If it gives a reason, nothing is stored.
pub(super) async fn commit(
    store: &dyn TableStore,
    stored: Offset,
    transaction: &Transaction<'_>,
    notes: &[EncodedNote],
    refusal: impl FnOnce() -> Option<String>,
) -> Result<(), WriteFailure> {
    let before_commit = |error| WriteFailure { error, is_at_commit: false };

    begin(store, stored, transaction).await.map_err(|error| match error {
        // No statement of a fold has run yet, so report a damaged database. A `Statement` error would be blamed on an
        // effect, which would become a dead letter.
        TableError::Statement { reason, .. } => {
            before_commit(TableError::Damaged(format!("{reason}; {HOW_TO_REBUILD}")))
        }
        error => before_commit(error),
    })?;
    store.run(&transaction.statements).await.map_err(before_commit)?;
    if let Some(reason) = refusal() {
        abandon(store, stored).await.map_err(before_commit)?;
        return Err(before_commit(TableError::Settings(reason)));
    }
    store.commit_with(notes).await.map_err(|error| WriteFailure { error, is_at_commit: true })
}

/// Begins the transaction in the database, or fails with [`TableError::Fenced`].
///
/// Comparing the position is not always enough. If the list of dead letters has overflowed (`has_unlisted`), one retry
/// or discard may take several transactions, which change the list but leave the position where it is. In that case,
/// this also checks that the stored list is still the one that the transaction started from.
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
        abandon(store, stored).await?;
        return Err(TableError::Fenced);
    }
    Ok(())
}

/// Abandons the open transaction. A store has no rollback, so this replaces the transaction with an empty one, and
/// commits that to release the lock.
async fn abandon(store: &dyn TableStore, stored: Offset) -> Result<(), TableError> {
    store.begin(stored, stored).await?;
    store.commit().await
}
