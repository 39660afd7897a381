use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;

use crate::{CheckpointTable, StoreError, Tape};

/// The data of one application on a server: a tape for each incarnation of its journal, and a pointer to the current
/// one.
///
/// # Contract
/// 1. Of the calls of [`swap_pointer`](Self::swap_pointer) with the same revision, at most one returns true.
/// 2. [`pointer`](Self::pointer) returns the value of the last swap that succeeded before the call, or a later one.
/// 3. [`open`](Self::open) never creates a tape, and no call changes the settings of an existing one.
/// 4. Its `Display` names the server and the application for people, without credentials.
pub trait Store: fmt::Debug + fmt::Display + Send + Sync + 'static {
    /// Reads the pointer; none if the application has no journal here. Creates nothing.
    ///
    /// # Errors
    /// See [`StoreError`].
    fn pointer(&self) -> BoxFuture<'_, Result<Option<Pointer>, StoreError>>;

    /// Sets the pointer to `value` if its revision is `revision`, which is 0 where there is no pointer. Returns false
    /// if the revision is another one.
    ///
    /// # Errors
    /// See [`StoreError`]. The pointer may have been set.
    fn swap_pointer(&self, revision: u64, value: Bytes) -> BoxFuture<'_, Result<bool, StoreError>>;

    /// Opens the tape of `incarnation`, and creates it first if it does not exist.
    ///
    /// # Errors
    /// See [`StoreError`].
    fn create(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>>;

    /// Opens the tape of `incarnation`.
    ///
    /// # Errors
    /// [`StoreError::Missing`] if it does not exist, [`StoreError::Unusable`] if its settings may delete records.
    fn open(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>>;

    /// The place for a checkpoint beside the tape of `incarnation`; none if this kind of store keeps no checkpoints.
    /// Does no I/O.
    fn checkpoint_table(&self, incarnation: u64) -> Option<Arc<dyn CheckpointTable>> {
        let _ = incarnation;
        None
    }

    /// A text that differs in a restored dump and in a copy of the tape of `incarnation`, and after a
    /// [write-back](Self::note_write_back). None if this kind of store cannot tell.
    ///
    /// # Errors
    /// See [`StoreError`].
    fn fingerprint(&self, _incarnation: u64) -> BoxFuture<'_, Result<Option<String>, StoreError>> {
        Box::pin(async { Ok(None) })
    }

    /// Called before a node writes the records from the place `first` on again, which the tape of `incarnation` has
    /// lost. A database that also has the program's tables notes this, since those tables have lost commits too.
    ///
    /// # Errors
    /// See [`StoreError`]. The node then writes nothing, and tries again.
    fn note_write_back(
        &self,
        _incarnation: u64,
        _first: u64,
    ) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async { Ok(()) })
    }
}

/// Names the tape that holds an application's journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pointer {
    /// The number of swaps so far.
    pub revision: u64,
    /// The bytes of the last swap.
    pub value: Bytes,
}
