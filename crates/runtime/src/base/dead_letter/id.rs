//! The id of a dead letter, as text and in parts.
//!
//! | what has failed | id |
//! |---|---|
//! | the event of a subscriber or an outbox, or the message of an inbox | `subscriber:NAME:POSITION.INDEX` |
//! | the effect of a table | `table:NAME:POSITION.INDEX` |
//! | a job | `send:NAME` |
//!
//! A name may contain colons. A position has none, so the last colon ends the name.

use std::fmt;

use catga_vocabulary::{Fault, Offset, Position};

use crate::base::history_cursor::HistoryCursor;

/// The parts of an id.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum LetterId<'a> {
    Subscriber(EventId<'a>),
    Table(EventId<'a>),
    /// The name of the job.
    Send(&'a str),
}

/// An event that has failed in the subscriber or the table `source`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct EventId<'a> {
    pub(crate) source: &'a str,
    pub(crate) position: Position,
    pub(crate) index: u32,
}

/// The place of a dead letter in a listing. It has no incarnation, so a page can be continued after a restore.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank<'a> {
    Subscriber(&'a str, Offset, u32),
    Table(&'a str, Offset, u32),
    Send(&'a str),
}

impl<'a> LetterId<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, Fault> {
        let parsed = match text.split_once(':') {
            Some(("subscriber", rest)) => EventId::parse(rest).map(Self::Subscriber),
            Some(("table", rest)) => EventId::parse(rest).map(Self::Table),
            Some(("send", name)) => Some(Self::Send(name)),
            _ => None,
        };
        parsed.ok_or_else(|| {
            Fault::invalid(format!(
                "`{text}` is not the id of a dead letter, such as `subscriber:mail:1a2b-0-ff.0` or `send:invoice/7`"
            ))
        })
    }

    pub(crate) fn rank(self) -> Rank<'a> {
        match self {
            Self::Subscriber(event) => {
                Rank::Subscriber(event.source, event.position.offset, event.index)
            }
            Self::Table(event) => Rank::Table(event.source, event.position.offset, event.index),
            Self::Send(name) => Rank::Send(name),
        }
    }
}

impl<'a> EventId<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (source, event) = text.rsplit_once(':')?;
        let cursor: HistoryCursor = event.parse().ok()?;
        Some(Self { source, position: cursor.position(), index: cursor.index()? })
    }
}

impl fmt::Display for LetterId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (prefix, event) = match self {
            Self::Subscriber(event) => ("subscriber", event),
            Self::Table(event) => ("table", event),
            Self::Send(name) => return write!(f, "send:{name}"),
        };
        write!(f, "{prefix}:{}:{}.{}", event.source, event.position, event.index)
    }
}
