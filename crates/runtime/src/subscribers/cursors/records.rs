//! The records that the journal keeps of each subscriber with `each = "cluster"`.
//!
//! A short queue is one record, which each change rewrites. A long one is followed by numbered records of its changes,
//! until these are as large as the queue. So a change costs the same number of bytes in a queue of any length.

use std::sync::Arc;

use bytes::Bytes;
use catga_core::{Fault, FaultCode, Offset, StreamName, Timestamp};
use prost::Message;

use super::cursor::{Coverage, Cursor, EventPosition, ProcessedRange};
use crate::subscribers::dead_letters::parked::ParkedRange;
use crate::subscribers::dead_letters::queue::{
    DeadLetterQueue, FailedEvent, QueueChange, StreamEntry,
};

/// The reserved category of the records and of the [request](crate::subscribers::dead_letters::requests) streams.
pub(crate) const CATEGORY: &str = "catga.subscriber";

/// The prefix of all records.
pub(crate) const PREFIX: &str = "catga.subscriber/";

/// The minimum format version that a reader must support.
const VERSION: u32 = 1;

/// The version of a queue that changes may follow. An earlier build would miss those, and pauses at this version.
const WITH_CHANGES: u32 = 2;

/// The version of such a queue with [ranges](crate::subscribers::dead_letters::parked), of which an earlier build would deliver only the first event.
const WITH_RANGES: u32 = 3;

/// The keys of one subscriber's records.
#[derive(Clone, Debug)]
pub(crate) struct RecordKeys {
    /// Every effect of an owner writes this record, on condition that it is unchanged since the owner read
    /// it. So the effects of a former owner are rejected.
    pub(crate) cursor: StreamName,
    /// Deleted while the queue is empty.
    pub(crate) queue: StreamName,
    /// The name of a subscriber that was handed over to this one, until the owner has taken it over.
    pub(crate) predecessor: StreamName,
    /// The name to which this subscriber was handed over, until it runs again. Empty if it was removed.
    pub(crate) successor: StreamName,
    /// The [names of its events](crate::subscribers::renames::event_names).
    pub(crate) events: StreamName,
    /// The [names in the keys](crate::subscribers::renames::former_names) of the events that it has taken over.
    pub(crate) former_names: StreamName,
}

#[derive(Clone, PartialEq, Message)]
struct CursorRecord {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    upto: u64,
    #[prost(uint32, tag = "3")]
    done: u32,
    #[prost(uint64, tag = "4")]
    requests_upto: u64,
    #[prost(uint64, optional, tag = "5")]
    began: Option<u64>,
    #[prost(message, repeated, tag = "6")]
    ahead: Vec<RangeRecord>,
    /// The number of records with changes of the queue.
    #[prost(uint32, tag = "7")]
    changes: u32,
}

/// The content of the record of a cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredCursor {
    pub(crate) cursor: Cursor,
    pub(crate) requests_upto: Offset,
    pub(crate) coverage: Coverage,
    /// The number of records with changes of the queue.
    pub(crate) changes: u32,
}

#[derive(Clone, PartialEq, Message)]
struct ChangesRecord {
    #[prost(message, repeated, tag = "1")]
    changes: Vec<EntryRecord>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct RangeRecord {
    #[prost(uint64, tag = "1")]
    after: u64,
    #[prost(uint64, tag = "2")]
    upto: u64,
    #[prost(uint32, tag = "3")]
    done: u32,
}

#[derive(Clone, PartialEq, Message)]
struct QueueRecord {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(message, repeated, tag = "2")]
    entries: Vec<EntryRecord>,
}

/// An entry of a queue, or a change, which has one of the last three fields once.
#[derive(Clone, PartialEq, Message)]
struct EntryRecord {
    #[prost(string, tag = "1")]
    stream: String,
    #[prost(bool, tag = "2")]
    parks: bool,
    #[prost(message, optional, tag = "3")]
    dead_letter: Option<FailedEventRecord>,
    #[prost(message, repeated, tag = "4")]
    parked: Vec<ParkedRecord>,
    #[prost(message, optional, tag = "5")]
    removed: Option<PositionRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct FailedEventRecord {
    #[prost(message, optional, tag = "1")]
    position: Option<PositionRecord>,
    #[prost(string, tag = "2")]
    event_name: String,
    #[prost(uint32, tag = "3")]
    attempts: u32,
    #[prost(string, tag = "4")]
    last_error: String,
    #[prost(uint64, tag = "5")]
    at_ms: u64,
    /// An earlier build skips the next fields, and so takes a deferred event for a dead letter.
    #[prost(uint32, tag = "14")]
    attempts_left: u32,
    #[prost(bool, tag = "15")]
    is_deferred: bool,
    #[prost(bool, tag = "13")]
    is_doubtful: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct PositionRecord {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint32, tag = "2")]
    index: u32,
}

/// A single event has the fields of a [`PositionRecord`] only.
#[derive(Clone, Copy, PartialEq, Message)]
struct ParkedRecord {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint32, tag = "2")]
    index: u32,
    #[prost(message, optional, tag = "3")]
    last: Option<PositionRecord>,
    /// The number of events after the first.
    #[prost(uint32, tag = "4")]
    more: u32,
}

impl RecordKeys {
    pub(crate) fn of(subscriber: &str) -> Self {
        let key = |record: &str| StreamName::new(CATEGORY, &(subscriber, record));
        Self {
            cursor: key("cursor"),
            queue: key("dead-letters"),
            predecessor: key("predecessor"),
            successor: key("successor"),
            events: key("events"),
            former_names: key("former-names"),
        }
    }

    /// The name of the subscriber, if `key` is that of a cursor.
    pub(crate) fn subscriber_of(key: &StreamName) -> Option<String> {
        let escaped = key.as_str().strip_prefix(PREFIX)?.strip_suffix("/cursor")?;
        Some(escaped.replace("%2F", "/").replace("%25", "%"))
    }

    /// The key of the changes with this number, from 0.
    pub(crate) fn changes(&self, number: u32) -> StreamName {
        StreamName::from_stored(format!("{}/{number}", self.queue.as_str()))
    }

    pub(crate) fn decode_cursor(&self, value: &[u8]) -> Result<StoredCursor, Fault> {
        let record =
            CursorRecord::decode(value).map_err(|error| unreadable(&self.cursor, error))?;
        check_version(&self.cursor, record.version, VERSION)?;
        let range = |&RangeRecord { after, upto, done }: &RangeRecord| ProcessedRange {
            after: Offset(after),
            end: Cursor { upto: Offset(upto), done },
        };
        let ahead = record.ahead.iter().map(range).collect();
        Ok(StoredCursor {
            cursor: Cursor { upto: Offset(record.upto), done: record.done },
            requests_upto: Offset(record.requests_upto),
            coverage: Coverage { began: record.began.map(Offset), ahead },
            changes: record.changes,
        })
    }

    /// Returns the queue, and whether changes may follow it.
    pub(super) fn decode_queue(&self, value: &[u8]) -> Result<(DeadLetterQueue, bool), Fault> {
        let record = QueueRecord::decode(value).map_err(|error| unreadable(&self.queue, error))?;
        check_version(&self.queue, record.version, WITH_RANGES)?;
        let entries = record.entries.into_iter().map(|it| Arc::new(it.into())).collect();
        Ok((DeadLetterQueue { entries }, record.version >= WITH_CHANGES))
    }

    pub(super) fn decode_changes(&self, value: &[u8]) -> Result<Vec<QueueChange>, Fault> {
        let record =
            ChangesRecord::decode(value).map_err(|error| unreadable(&self.queue, error))?;
        let mut changes = Vec::new();
        for EntryRecord { stream, parks, dead_letter, parked, removed } in record.changes {
            let stream = StreamName::from_stored(stream);
            changes.push(match (dead_letter, &*parked, removed) {
                (Some(it), [], None) => QueueChange::Failed { stream, parks, event: it.into() },
                (None, &[it], None) => QueueChange::Parked { stream, range: it.into() },
                (None, [], Some(it)) => QueueChange::Removed(it.into()),
                _ => return Err(unreadable(&self.queue, "it has a change of an unknown kind")),
            });
        }
        Ok(changes)
    }
}

impl StoredCursor {
    pub(crate) fn encode(&self) -> Bytes {
        let range = |ProcessedRange { after, end }: &ProcessedRange| RangeRecord {
            after: after.0,
            upto: end.upto.0,
            done: end.done,
        };
        let record = CursorRecord {
            version: VERSION,
            upto: self.cursor.upto.0,
            done: self.cursor.done,
            requests_upto: self.requests_upto.0,
            began: self.coverage.began.map(|it| it.0),
            ahead: self.coverage.ahead.iter().map(range).collect(),
            changes: self.changes,
        };
        record.encode_to_vec().into()
    }
}

pub(super) fn queue_value(queue: &DeadLetterQueue, with_changes: bool) -> Bytes {
    let version = match with_changes {
        true if queue.has_ranges() => WITH_RANGES,
        true => WITH_CHANGES,
        false => VERSION,
    };
    QueueRecord { version, entries: queue.entries.iter().map(|it| (&**it).into()).collect() }
        .encode_to_vec()
        .into()
}

pub(super) fn changes_value(changes: &[QueueChange]) -> Bytes {
    let record = |change: &QueueChange| {
        let mut record = EntryRecord::default();
        match change {
            QueueChange::Failed { stream, parks, event } => {
                (record.stream, record.parks) = (stream.as_str().to_owned(), *parks);
                record.dead_letter = Some(event.into());
            }
            QueueChange::Parked { stream, range } => {
                (record.stream, record.parked) =
                    (stream.as_str().to_owned(), vec![(*range).into()]);
            }
            QueueChange::Removed(position) => record.removed = Some((*position).into()),
        }
        record
    };
    ChangesRecord { changes: changes.iter().map(record).collect() }.encode_to_vec().into()
}

/// Encodes the position as the payload of a request.
pub(crate) fn encode_position(position: EventPosition) -> Bytes {
    PositionRecord::from(position).encode_to_vec().into()
}

pub(crate) fn decode_position(payload: &[u8]) -> Option<EventPosition> {
    PositionRecord::decode(payload).ok().map(Into::into)
}

fn check_version(key: &StreamName, version: u32, supported: u32) -> Result<(), Fault> {
    if version <= supported {
        return Ok(());
    }
    Err(unreadable(key, format!("it has version {version}, and this node supports {supported}")))
}

pub(crate) fn unreadable(key: &StreamName, why: impl std::fmt::Display) -> Fault {
    Fault::new(FaultCode::Unreadable, format!("cannot decode record {}: {why}", key.as_str()))
}

impl From<EventPosition> for PositionRecord {
    fn from(position: EventPosition) -> Self {
        Self { offset: position.offset.0, index: position.index }
    }
}

impl From<PositionRecord> for EventPosition {
    fn from(position: PositionRecord) -> Self {
        Self { offset: Offset(position.offset), index: position.index }
    }
}

impl From<ParkedRange> for ParkedRecord {
    fn from(ParkedRange { first, last, count }: ParkedRange) -> Self {
        let last = (last != first).then(|| last.into());
        Self { offset: first.offset.0, index: first.index, last, more: count - 1 }
    }
}

impl From<ParkedRecord> for ParkedRange {
    fn from(ParkedRecord { offset, index, last, more }: ParkedRecord) -> Self {
        let first = EventPosition { offset: Offset(offset), index };
        let range = |last| Self { first, last, count: more.saturating_add(1).max(2) };
        last.map(EventPosition::from)
            .filter(|last| *last > first)
            .map_or(Self::single(first), range)
    }
}

impl From<&FailedEvent> for FailedEventRecord {
    fn from(event: &FailedEvent) -> Self {
        Self {
            position: Some(event.position.into()),
            event_name: event.event_name.clone(),
            attempts: event.attempts,
            last_error: event.last_error.clone(),
            at_ms: event.at.as_millis(),
            attempts_left: event.attempts_left,
            is_deferred: event.is_deferred,
            is_doubtful: event.is_doubtful,
        }
    }
}

impl From<FailedEventRecord> for FailedEvent {
    fn from(event: FailedEventRecord) -> Self {
        Self {
            position: event.position.unwrap_or_default().into(),
            event_name: event.event_name,
            attempts: event.attempts,
            last_error: event.last_error,
            at: Timestamp::from_millis(event.at_ms),
            attempts_left: event.attempts_left,
            is_deferred: event.is_deferred,
            is_doubtful: event.is_doubtful,
        }
    }
}

impl From<&StreamEntry> for EntryRecord {
    fn from(entry: &StreamEntry) -> Self {
        Self {
            stream: entry.stream.as_str().to_owned(),
            parks: entry.parks,
            dead_letter: entry.dead_letter.as_ref().map(Into::into),
            parked: entry.parked.iter().map(Into::into).collect(),
            removed: None,
        }
    }
}

impl From<EntryRecord> for StreamEntry {
    fn from(entry: EntryRecord) -> Self {
        Self {
            stream: StreamName::from_stored(entry.stream),
            parks: entry.parks,
            dead_letter: entry.dead_letter.map(Into::into),
            parked: entry.parked.iter().map(|it| ParkedRange::from(*it)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_version_is_an_error() {
        let keys = RecordKeys::of("ship/it");
        assert_eq!(keys.cursor.as_str(), "catga.subscriber/ship%2Fit/cursor");
        let newer = CursorRecord { version: VERSION + 1, ..CursorRecord::default() };
        let error = keys.decode_cursor(&newer.encode_to_vec()).expect_err("a newer version");
        assert!(error.to_string().contains("has version 2"), "{error}");
        let newer = QueueRecord { version: WITH_RANGES + 1, entries: Vec::new() };
        assert!(keys.decode_queue(&newer.encode_to_vec()).is_err());
    }
}
