//! Stores how far an importer has copied the events of a source.
//!
//! The cursor is a stream in the importer's journal. Each copied effect appends one event to it, which names the place
//! of the original effect in the source's history.
//!
//! A stream has two advantages over a record. When several effects are copied at once, each can be made conditional on
//! the cursor event of the one before it. And the earlier places are kept, so that a [resumption](super::resumption)
//! can go back to one of them after the source has lost events.

use catga_journal::Journal;
use catga_vocabulary::{Condition, Fault, NewEvent, Offset, RecordedEvent, StreamName};
use prost::Message;

use super::page::SourcePlace;
use crate::base::context::last_event;
use crate::base::copied_streams::CURSOR_CATEGORY;
use crate::command::stored::{decode, encode};

/// The payload of each event in the cursor's stream.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Moved {
    /// The place in the source up to which everything is copied.
    #[prost(message, required, tag = "1")]
    pub(super) to: SourcePlace,
    /// False if the effect that contains this event copies nothing, and only moves the cursor.
    #[prost(bool, tag = "2")]
    pub(super) is_copy: bool,
}

/// The present cursor, as read from the last event of its stream.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Cursor {
    /// The place in the source up to which everything is copied; `None` while the stream has no event.
    pub(super) place: Option<SourcePlace>,
    /// The version of the stream; zero while the stream has no event.
    version: u64,
}

/// The stream of the cursor for the source `application`.
pub(crate) fn stream_of(application: &str) -> StreamName {
    StreamName::new(CURSOR_CATEGORY, application)
}

/// True if `event` moves the cursor of any import.
pub(super) fn is_cursor(event: &RecordedEvent) -> bool {
    event.meta.stream.category() == CURSOR_CATEGORY
}

/// Tells where a copied effect comes from. If `event` is the cursor event of such an effect, returns the name of the
/// source, and the offset of the original effect in the source.
pub(crate) fn copied_from(event: &RecordedEvent) -> Option<(String, Offset)> {
    if !is_cursor(event) {
        return None;
    }
    let moved = Moved::of(event).ok().filter(|moved| moved.is_copy)?;
    let (_, application) = event.meta.stream.as_str().split_once('/')?;
    Some((application.to_owned(), Offset(moved.to.offset)))
}

impl Moved {
    pub(super) fn of(event: &RecordedEvent) -> Result<Self, Fault> {
        decode(&event.meta.stream, &event.payload)
    }

    pub(super) fn to_event(self, stream: &StreamName) -> NewEvent {
        NewEvent {
            stream: stream.clone(),
            name: "catga.import.moved".into(),
            schema: 1,
            tags: Vec::new(),
            payload: encode(&self),
        }
    }
}

impl Cursor {
    pub(super) async fn read(journal: &dyn Journal, stream: &StreamName) -> Result<Self, Fault> {
        let Some(event) = last_event(journal, stream).await? else { return Ok(Self::default()) };
        Ok(Self { place: Some(Moved::of(&event)?.to), version: event.meta.version })
    }

    /// The condition that the cursor in `stream` has not moved since it was read.
    pub(super) fn unmoved(&self, stream: &StreamName) -> Condition {
        let stream = stream.clone();
        match self.version {
            0 => Condition::StreamAbsent { stream },
            version => Condition::StreamAt { stream, version },
        }
    }
}
