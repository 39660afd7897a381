use std::path::Path;
use std::sync::Arc;

use super::{TableError, TablePlace, TableStore};

/// Takes in the files of [`TableStore::write_copy`], from backups and from other nodes. Its methods block.
///
/// # Contract
/// 1. A copy has the rows, the position and the notes of whole transactions, and all that were committed before it
///    began. Transactions and queries go on meanwhile.
/// 2. A copy can be adopted in another incarnation of the journal.
pub trait TableCopies: Send + Sync {
    /// Verifies and opens the file `copy`, which is meant for `place`.
    ///
    /// # Errors
    /// [`Unavailable`](TableError::Unavailable) if it may be usable later; any other error if it is not.
    fn open_copy(&self, place: &TablePlace, copy: &Path)
    -> Result<Arc<dyn TableStore>, TableError>;

    /// Moves the file `copy` to `place`, durably. Both are closed. A crash leaves the former table or the copy there.
    ///
    /// # Errors
    /// When the file cannot be moved.
    fn adopt_copy(&self, place: &TablePlace, copy: &Path) -> Result<(), TableError>;
}
