use std::fmt;

/// The broker is unavailable for all messages: it is down, rejects the credentials, or lacks the queue.
///
/// A bridge reconnects until the broker is available. The text is shown to operators, and never has a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(String);

impl Unavailable {
    /// An error that says what failed, why, and what to do.
    #[cold]
    pub fn new(reason: impl fmt::Display) -> Self {
        Self(reason.to_string())
    }

    /// The error for a read at the offset `from`, which is beyond the partition's next offset `end`.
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
