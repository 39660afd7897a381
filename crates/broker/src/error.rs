use std::fmt;

/// The broker is unavailable for all messages: it is down, rejects the credentials, or lacks the queue.
///
/// A bridge reconnects until the broker is available. The text is shown to operators, and never has a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Unavailable {
    reason: String,
    divergence: Option<Divergence>,
}

/// The offsets at which an inbox can go on after its partition was created again or has lost messages. An operator
/// chooses between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The first offset that may be unread: zero, unless the broker knows better.
    pub unread_from: u64,
    /// The recorded offset, or the end of a shorter partition.
    pub resume_at: u64,
}

impl Unavailable {
    /// An error that says what failed, why, and what to do.
    #[cold]
    pub fn new(reason: impl fmt::Display) -> Self {
        Self { reason: reason.to_string(), divergence: None }
    }

    /// The error for a read at the offset `from`, which is beyond the partition's next offset `end`.
    #[cold]
    pub fn beyond_end(partition: impl fmt::Display, from: u64, end: u64) -> Self {
        Self::diverged(partition, from, end, 0)
    }

    /// The error for a partition that lacks the message that was read before the offset `from`, or has another one
    /// there. `end` is its next offset, and `unread_from` the first offset that may be unread.
    #[cold]
    pub fn diverged(partition: impl fmt::Display, from: u64, end: u64, unread_from: u64) -> Self {
        let reason = format!(
            "{partition} was created again or has lost messages since it was read up to offset {from}"
        );
        Self { reason, divergence: Some(Divergence { unread_from, resume_at: from.min(end) }) }
    }

    /// The choices of an operator, if the partition was created again or has lost messages.
    pub fn divergence(&self) -> Option<Divergence> {
        self.divergence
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
