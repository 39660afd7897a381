//! The cursor of a copy is a stream, so that the effects of one page can each depend on the one before.

use catga_core::{Condition, Fault, NewEvent, Offset, RecordedEvent, StreamName};
use catga_journal::Journal;
use prost::Message;

use super::page::Place;
use crate::base::context::last_event;
use crate::base::copied_streams::CURSOR_CATEGORY;
use crate::command::stored::{decode, encode};

/// The payload of each event of that stream.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Moved {
    #[prost(message, required, tag = "1")]
    pub(super) to: Place,
    /// False if its effect has copied nothing.
    #[prost(bool, tag = "2")]
    pub(super) is_copy: bool,
}

/// The last event of the stream.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Cursor {
    /// None before the first read.
    pub(super) place: Option<Place>,
    version: u64,
}

pub(crate) fn stream_of(application: &str) -> StreamName {
    StreamName::new(CURSOR_CATEGORY, application)
}

pub(super) fn is_cursor(event: &RecordedEvent) -> bool {
    event.meta.stream.category() == CURSOR_CATEGORY
}

/// The source and the offset there, if `event` is the cursor in the effect of a copy.
pub(crate) fn copied_from(event: &RecordedEvent) -> Option<(String, Offset)> {
    let moved = is_cursor(event).then(|| Moved::of(event).ok())?.filter(|it| it.is_copy)?;
    let (_, application) = event.meta.stream.as_str().split_once('/')?;
    Some((application.to_owned(), Offset(moved.to.offset)))
}

impl Moved {
    pub(super) fn of(event: &RecordedEvent) -> Result<Self, Fault> {
        decode(&event.meta.stream, &event.payload)
    }

    pub(super) fn to_event(self, stream: &StreamName) -> NewEvent {
        let stream = stream.clone();
        let name = "catga.import.moved".into();
        NewEvent { stream, name, schema: 1, tags: Vec::new(), payload: encode(&self) }
    }
}

impl Cursor {
    pub(super) async fn read(journal: &dyn Journal, stream: &StreamName) -> Result<Self, Fault> {
        let Some(event) = last_event(journal, stream).await? else { return Ok(Self::default()) };
        Ok(Self { place: Some(Moved::of(&event)?.to), version: event.meta.version })
    }

    /// The condition that it has not moved.
    pub(super) fn unmoved(&self, stream: &StreamName) -> Condition {
        match (self.version, stream.clone()) {
            (0, stream) => Condition::StreamAbsent { stream },
            (version, stream) => Condition::StreamAt { stream, version },
        }
    }
}
