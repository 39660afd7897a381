//! The errors of stores and tapes.

/// The reason why a store operation failed. Each text says what failed, on which server, and what to do.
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

/// The reason why a write was not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// A record's place was not the next one. An earlier attempt may have stored the same record there.
    #[error("the place is not the next free one of the tape")]
    Taken,
    /// Nothing was stored, and nothing will be.
    #[error("{0}")]
    Rejected(StoreError),
    /// The server did not answer.
    #[error("{0}")]
    Unknown(String),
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
