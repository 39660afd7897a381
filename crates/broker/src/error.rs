use std::fmt;

/// The broker cannot be used now, whatever the message: it is down, refuses the user, or lacks the queue.
///
/// A bridge connects again until that ends. The text is shown to operators, and never has a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(String);

impl Unavailable {
    /// An error that says what failed, why, and what to do.
    #[cold]
    pub fn new(reason: impl fmt::Display) -> Self {
        Self(reason.to_string())
    }

    /// The error of a read from the offset `from` of a partition whose next message gets the lower offset `end`.
    #[cold]
    pub fn beyond_end(partition: impl fmt::Display, from: u64, end: u64) -> Self {
        Self(format!(
            "{partition} ends at offset {end}, but was read up to offset {from}: it was created again or has lost \
             messages; give the inbox a new name to read it from its start"
        ))
    }
}

/// Why a message is not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// The broker has not stored the message and would reject it again: it is too large, or has no receiver.
    #[error("{0}")]
    Rejected(String),
    /// The broker may or may not have stored the message.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}
