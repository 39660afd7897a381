use crate::{MessageId, Position};

/// The id and position of a durable command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The command's id, with which it can be retried.
    pub message_id: MessageId,
    /// The position of its effect; none if it is not known to be recorded.
    pub position: Option<Position>,
    /// True if the views of the called node show the effect.
    pub visible: bool,
}

impl Report {
    /// A report on a command that is not known to be recorded.
    pub const fn new(message_id: MessageId) -> Self {
        Self { message_id, position: None, visible: false }
    }
}
