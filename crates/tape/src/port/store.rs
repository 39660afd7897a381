use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;

use crate::{Tape, WriteError};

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
}

/// Names the tape that holds an application's journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pointer {
    /// The number of swaps so far.
    pub revision: u64,
    /// The bytes of the last swap.
    pub value: Bytes,
}

/// The reason why a store did not do what it was asked. Each text says what failed, on which server, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The server cannot be reached or is not ready. Trying again may help.
    #[error("{0}")]
    Unavailable(String),
    /// The server has no room for more records.
    #[error("{0}")]
    Full(String),
    /// The tape, or the place from which it is read, does not exist.
    #[error("{0}")]
    Missing(String),
    /// An operator must act first: wrong credentials, settings that may delete records, a record that is too large.
    #[error("{0}")]
    Unusable(String),
}

/// Why a call of an adapter to its server has no result. It converts to the errors of reads and of writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreFailure {
    /// The call has changed nothing, and will not.
    Rejected(StoreError),
    /// The call may have had its effect, or may still have it.
    Unknown(String),
}

impl From<StoreFailure> for StoreError {
    fn from(failure: StoreFailure) -> Self {
        match failure {
            StoreFailure::Rejected(error) => error,
            StoreFailure::Unknown(why) => Self::Unavailable(why),
        }
    }
}

impl From<StoreFailure> for WriteError {
    fn from(failure: StoreFailure) -> Self {
        match failure {
            StoreFailure::Rejected(error) => Self::Rejected(error),
            StoreFailure::Unknown(why) => Self::Unknown(why),
        }
    }
}
