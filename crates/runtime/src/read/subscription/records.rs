//! The records that the journal keeps of each subscriber with `each = "cluster"`.

use bytes::Bytes;
use catga_core::{Offset, StreamName, Timestamp};
use prost::Message;

use super::cursor::{Coverage, Cursor, EventPosition, ProcessedRange};
use super::dead_letter_queue::{DeadLetterQueue, FailedEvent, StreamEntry};

/// The reserved category of the records and of the [request](super::requests) streams.
pub(super) const CATEGORY: &str = "catga.subscriber";

/// The prefix of all records.
pub(super) const PREFIX: &str = "catga.subscriber/";

/// The minimum format version that a reader must support.
const VERSION: u32 = 1;

/// The keys of one subscriber's records.
#[derive(Clone, Debug)]
pub(super) struct RecordKeys {
    /// Every effect of an owner writes this record, on condition that it is unchanged since the owner read
    /// it. So the effects of a former owner are rejected.
    pub(super) cursor: StreamName,
    /// Deleted while the queue is empty.
    pub(super) queue: StreamName,
    /// The name of a subscriber that was handed over to this one, until the owner has taken it over.
    pub(super) predecessor: StreamName,
}

/// A record cannot be decoded.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("cannot decode record {key}: {why}")]
pub(super) struct UnreadableRecord {
    key: StreamName,
    why: String,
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

#[derive(Clone, PartialEq, Message)]
struct EntryRecord {
    #[prost(string, tag = "1")]
    stream: String,
    #[prost(bool, tag = "2")]
    parks: bool,
    #[prost(message, optional, tag = "3")]
    dead_letter: Option<FailedEventRecord>,
    #[prost(message, repeated, tag = "4")]
    parked: Vec<PositionRecord>,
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
    /// An earlier build skips these two fields, and so takes a deferred event for a dead letter.
    #[prost(uint32, tag = "14")]
    attempts_left: u32,
    #[prost(bool, tag = "15")]
    is_deferred: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct PositionRecord {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint32, tag = "2")]
    index: u32,
}

impl RecordKeys {
    pub(super) fn of(subscriber: &str) -> Self {
        let key = |record: &str| StreamName::new(CATEGORY, &(subscriber, record));
        Self { cursor: key("cursor"), queue: key("dead-letters"), predecessor: key("predecessor") }
    }

    /// The name of the subscriber, if `key` is that of a cursor.
    pub(super) fn subscriber_of(key: &StreamName) -> Option<String> {
        let escaped = key.as_str().strip_prefix(PREFIX)?.strip_suffix("/cursor")?;
        Some(escaped.replace("%2F", "/").replace("%25", "%"))
    }

    /// Returns the cursor, the offset up to which requests are handled, and the coverage.
    pub(super) fn decode_cursor(
        &self,
        value: &[u8],
    ) -> Result<(Cursor, Offset, Coverage), UnreadableRecord> {
        let record =
            CursorRecord::decode(value).map_err(|error| unreadable(&self.cursor, error))?;
        check_version(&self.cursor, record.version)?;
        let cursor = Cursor { upto: Offset(record.upto), done: record.done };
        let range = |RangeRecord { after, upto, done }| ProcessedRange {
            after: Offset(after),
            end: Cursor { upto: Offset(upto), done },
        };
        let ahead = record.ahead.into_iter().map(range).collect();
        Ok((
            cursor,
            Offset(record.requests_upto),
            Coverage { began: record.began.map(Offset), ahead },
        ))
    }

    pub(super) fn decode_queue(&self, value: &[u8]) -> Result<DeadLetterQueue, UnreadableRecord> {
        let record = QueueRecord::decode(value).map_err(|error| unreadable(&self.queue, error))?;
        check_version(&self.queue, record.version)?;
        Ok(DeadLetterQueue { entries: record.entries.into_iter().map(Into::into).collect() })
    }
}

pub(super) fn cursor_value(cursor: Cursor, requests_upto: Offset, coverage: &Coverage) -> Bytes {
    let Cursor { upto, done } = cursor;
    let range = |ProcessedRange { after, end }: &ProcessedRange| RangeRecord {
        after: after.0,
        upto: end.upto.0,
        done: end.done,
    };
    let (began, ahead) =
        (coverage.began.map(|it| it.0), coverage.ahead.iter().map(range).collect());
    CursorRecord {
        version: VERSION,
        upto: upto.0,
        done,
        requests_upto: requests_upto.0,
        began,
        ahead,
    }
    .encode_to_vec()
    .into()
}

/// Encodes the queue; none if it is empty, which deletes its record.
pub(super) fn queue_value(queue: &DeadLetterQueue) -> Option<Bytes> {
    let entries = || queue.entries.iter().map(Into::into).collect();
    let value = || QueueRecord { version: VERSION, entries: entries() }.encode_to_vec().into();
    (!queue.is_empty()).then(value)
}

/// Encodes the position as the payload of a request.
pub(super) fn encode_position(position: EventPosition) -> Bytes {
    PositionRecord::from(position).encode_to_vec().into()
}

pub(super) fn decode_position(payload: &[u8]) -> Option<EventPosition> {
    PositionRecord::decode(payload).ok().map(Into::into)
}

fn check_version(key: &StreamName, version: u32) -> Result<(), UnreadableRecord> {
    if version <= VERSION {
        return Ok(());
    }
    let why = format!("it has version {version}, and this node supports {VERSION}");
    Err(unreadable(key, why))
}

fn unreadable(key: &StreamName, why: impl ToString) -> UnreadableRecord {
    UnreadableRecord { key: key.clone(), why: why.to_string() }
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

impl From<&StreamEntry> for EntryRecord {
    fn from(entry: &StreamEntry) -> Self {
        let dead_letter = |event: &FailedEvent| FailedEventRecord {
            position: Some(event.position.into()),
            event_name: event.event_name.clone(),
            attempts: event.attempts,
            last_error: event.last_error.clone(),
            at_ms: event.at.as_millis(),
            attempts_left: event.attempts_left,
            is_deferred: event.is_deferred,
        };
        Self {
            stream: entry.stream.as_str().to_owned(),
            parks: entry.parks,
            dead_letter: entry.dead_letter.as_ref().map(dead_letter),
            parked: entry.parked.iter().copied().map(Into::into).collect(),
        }
    }
}

impl From<EntryRecord> for StreamEntry {
    fn from(entry: EntryRecord) -> Self {
        let dead_letter = |event: FailedEventRecord| FailedEvent {
            position: event.position.unwrap_or_default().into(),
            event_name: event.event_name,
            attempts: event.attempts,
            last_error: event.last_error,
            at: Timestamp::from_millis(event.at_ms),
            attempts_left: event.attempts_left,
            is_deferred: event.is_deferred,
        };
        Self {
            stream: StreamName::from_stored(entry.stream),
            parks: entry.parks,
            dead_letter: entry.dead_letter.map(dead_letter),
            parked: entry.parked.into_iter().map(Into::into).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_round_trip_and_a_newer_version_is_an_error() {
        let keys = RecordKeys::of("ship/it");
        assert_eq!(keys.cursor.as_str(), "catga.subscriber/ship%2Fit/cursor");
        let cursor = Cursor { upto: Offset(70), done: 2 };
        let decoded = keys.decode_cursor(&cursor_value(cursor, Offset(90), &Coverage::default()));
        assert_eq!(decoded, Ok((cursor, Offset(90), Coverage::default())));
        let position = EventPosition { offset: Offset(71), index: 3 };
        let event = FailedEvent {
            position,
            event_name: "order.created".into(),
            attempts: 10,
            last_error: "no".into(),
            at: Timestamp::from_millis(5),
            attempts_left: 2,
            is_deferred: true,
        };
        let mut queue = DeadLetterQueue::default();
        let stream = StreamName::new("order", "1");
        queue.dead_letter(&stream, true, event);
        queue.park(&stream, EventPosition { offset: Offset(80), index: 0 });
        let value = queue_value(&queue).expect("not empty");
        assert_eq!(keys.decode_queue(&value), Ok(queue));
        assert_eq!(queue_value(&DeadLetterQueue::default()), None);
        assert_eq!(decode_position(&encode_position(position)), Some(position));
        let newer = CursorRecord { version: VERSION + 1, ..CursorRecord::default() };
        let error = keys.decode_cursor(&newer.encode_to_vec()).expect_err("a newer version");
        assert!(error.to_string().contains("has version 2"), "{error}");
        assert!(keys.decode_queue(b"\xff").is_err());
    }
}
