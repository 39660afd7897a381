use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

use crate::{MessageId, Offset, StreamName, Tag};

/// Identifies one execution of a handler for a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AttemptId {
    /// The command.
    pub message: MessageId,
    /// The term of the leader that ran it.
    pub term: u64,
    /// The number of the attempt on that node.
    pub sequence: u64,
}

/// A condition that must hold when an effect is applied. Otherwise the effect conflicts and is not recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    /// The stream has this version.
    StreamAt {
        /// The stream.
        stream: StreamName,
        /// The version of its last event.
        version: u64,
    },
    /// The stream does not exist.
    StreamAbsent {
        /// The stream.
        stream: StreamName,
    },
    /// The record was last written at this offset, or does not exist.
    RecordAt {
        /// The record's key.
        key: StreamName,
        /// The offset of its last write; none if it does not exist.
        offset: Option<Offset>,
    },
    /// No event after this offset has the tag.
    TagQuiet {
        /// The tag.
        tag: Tag,
        /// The offset of the views that the handler has read.
        after: Offset,
    },
    /// This attempt wrote the last event of the stream. Used when the handler read that event before it was applied.
    WrittenBy {
        /// The stream.
        stream: StreamName,
        /// The attempt.
        attempt: AttemptId,
    },
    /// No event after this offset has one of the names.
    EventsQuiet {
        /// The view that the handler has read, for operators. The engine does not use it.
        view: Arc<str>,
        /// The names of the events that the view folds. Without a name, each event breaks the condition.
        names: Arc<[Arc<str>]>,
        /// The offset up to which the view had folded.
        after: Offset,
    },
}

/// An event to be recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewEvent {
    /// The stream to which it is appended.
    pub stream: StreamName,
    /// The event's name.
    pub name: Cow<'static, str>,
    /// The schema version of the payload.
    pub schema: u32,
    /// The tags, for conditions.
    pub tags: Vec<Tag>,
    /// The payload in the event's format.
    pub payload: Bytes,
}
