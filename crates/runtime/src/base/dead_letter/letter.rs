//! A dead letter of any kind, as programs and operators see it.

use catga_vocabulary::{Position, StreamName, Timestamp};

use super::id::LetterId;
use crate::base::error_pattern::pattern;

/// Work that has failed for good, and waits for a retry or a discard. [`Letters`](crate::Letters) lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Letter {
    /// `subscriber:NAME:POSITION.INDEX` for a subscriber or a bridge, `table:NAME:POSITION.INDEX`, or `send:NAME`.
    pub id: String,
    /// The kind of work that has failed.
    pub kind: LetterKind,
    /// The name of the subscriber, the bridge or the table. For a job, it is the name of its command.
    pub source: String,
    /// The name of the event or the command that has failed.
    pub message: String,
    /// The stream of the event; `None` for a job.
    pub stream: Option<StreamName>,
    /// The position of the event's effect; `None` for a job.
    pub position: Option<Position>,
    /// The index of the event within that effect, from 0.
    pub index: u32,
    /// The number of attempts.
    pub attempts: u32,
    /// The last error, which may be shortened.
    pub error: String,
    /// The wall time of the last attempt; `None` for a job whose stored record has none.
    pub at: Option<Timestamp>,
    /// The number of later events that wait behind it. For a table, it counts effects.
    pub waiting: usize,
    /// Changes when it fails again, and when another dead job takes its name.
    pub version: u64,
    /// True if an attempt may be running, because of a retry or an outage. A retried job is no longer a dead letter.
    pub running: bool,
    /// True from the request for a retry until it has used all its attempts. The attempts of an outage do not count.
    pub retrying: bool,
    /// True if its discard is recorded, and its subscriber or table has not carried that out yet.
    pub discarding: bool,
    /// True if a retry or the discard of an event would wait, since the source is paused or this node holds its jobs.
    pub held: bool,
}

impl Letter {
    /// A dead letter with all that `id` says. The feature that stores it adds the rest.
    pub(crate) fn new(id: LetterId<'_>) -> Self {
        let (kind, event) = match id {
            LetterId::Subscriber(event) => (LetterKind::Subscriber, Some(event)),
            LetterId::Table(event) => (LetterKind::Table, Some(event)),
            LetterId::Send(_) => (LetterKind::Send, None),
        };
        Self {
            id: id.to_string(),
            kind,
            source: event.map_or("", |event| event.source).to_owned(),
            message: String::new(),
            stream: None,
            position: event.map(|event| event.position),
            index: event.map_or(0, |event| event.index),
            attempts: 0,
            error: String::new(),
            at: None,
            waiting: 0,
            version: 0,
            running: false,
            retrying: false,
            discarding: false,
            held: false,
        }
    }

    /// True if this is the dead letter of the event at `position` and `index`.
    pub(crate) fn is_at(&self, position: Position, index: u32) -> bool {
        self.position == Some(position) && self.index == index
    }

    /// The error without its numbers, ids and quoted parts. Dead letters with one cause probably need one remedy.
    ///
    /// `connection refused (os error 111)` becomes `connection refused (os error #)`.
    pub fn cause(&self) -> String {
        pattern(&self.error)
    }
}

/// The kind of work that has become a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LetterKind {
    /// An event of a subscriber with `each = "cluster"`. The bridges that this node lacks have this kind too.
    Subscriber,
    /// An event that an outbox could not publish.
    Outbox,
    /// A message that an inbox could not process.
    Inbox,
    /// An effect that a table could not store.
    Table,
    /// A command that a transaction or a schedule has sent.
    Send,
}

impl LetterKind {
    /// All kinds.
    pub const ALL: &[Self] =
        &[Self::Subscriber, Self::Outbox, Self::Inbox, Self::Table, Self::Send];

    /// Its name on the command line and in JSON, such as `outbox`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Subscriber => "subscriber",
            Self::Outbox => "outbox",
            Self::Inbox => "inbox",
            Self::Table => "table",
            Self::Send => "send",
        }
    }
}
