//! The protobuf messages in the [records](super) of a subscriber, and their conversions.
//!
//! Journals hold these messages, so the tag of a field never changes.

use catga_vocabulary::{Offset, StreamName, Timestamp};
use prost::Message;

use crate::base::retry_hints::RetryHints;
use crate::base::retry_hints::record::RetryHintsRecord;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition, ProcessedRange};
use crate::subscribers::dead_letters::overflow::Overflow;
use crate::subscribers::dead_letters::parked::ParkedRange;
use crate::subscribers::dead_letters::queue::{FailedEvent, QueueChange, StreamEntry};

/// The stored form of a [`StoredCursor`](super::StoredCursor).
#[derive(Clone, PartialEq, Message)]
pub(super) struct CursorRecord {
    #[prost(uint32, tag = "1")]
    pub(super) version: u32,
    #[prost(uint64, tag = "2")]
    pub(super) upto: u64,
    #[prost(uint32, tag = "3")]
    pub(super) done: u32,
    #[prost(uint64, tag = "4")]
    pub(super) requests_upto: u64,
    #[prost(uint64, optional, tag = "5")]
    pub(super) began: Option<u64>,
    #[prost(message, repeated, tag = "6")]
    pub(super) ahead: Vec<RangeRecord>,
    /// How many `ChangesRecord`s to apply on top of the `QueueRecord`.
    #[prost(uint32, tag = "7")]
    pub(super) changes: u32,
}

/// The stored form of a [`ProcessedRange`].
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct RangeRecord {
    #[prost(uint64, tag = "1")]
    after: u64,
    #[prost(uint64, tag = "2")]
    upto: u64,
    #[prost(uint32, tag = "3")]
    done: u32,
}

/// A whole queue of failed events.
#[derive(Clone, PartialEq, Message)]
pub(super) struct QueueRecord {
    #[prost(uint32, tag = "1")]
    pub(super) version: u32,
    #[prost(message, repeated, tag = "2")]
    pub(super) entries: Vec<EntryRecord>,
    #[prost(message, repeated, tag = "3")]
    pub(super) overflows: Vec<OverflowRecord>,
}

/// The stored form of an [`Overflow`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct OverflowRecord {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(uint64, tag = "2")]
    count: u64,
    #[prost(uint64, tag = "3")]
    added: u64,
    #[prost(uint64, tag = "4")]
    since_ms: u64,
}

/// The changes of a queue that one effect has recorded, in order.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ChangesRecord {
    #[prost(message, repeated, tag = "1")]
    pub(super) changes: Vec<EntryRecord>,
}

/// The stored form of both a [`StreamEntry`] and a [`QueueChange`].
///
/// A change has exactly one of these: a `dead_letter`, one range in `parked`, a `removed` position, or an `overflow`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct EntryRecord {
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
    #[prost(message, optional, boxed, tag = "6")]
    overflow: Option<Box<OverflowRecord>>,
}

/// The stored form of a [`FailedEvent`].
///
/// A stored record may have only the fields up to `at_ms`. Its event is then a dead letter.
#[derive(Clone, PartialEq, Message)]
pub(super) struct FailedEventRecord {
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
    #[prost(uint32, tag = "14")]
    attempts_left: u32,
    #[prost(bool, tag = "15")]
    is_deferred: bool,
    #[prost(bool, tag = "13")]
    is_doubtful: bool,
    /// `None` if the record was stored without hints. The hints are then read from the text of `last_error`.
    #[prost(message, optional, boxed, tag = "12")]
    hints: Option<Box<RetryHintsRecord>>,
}

/// The stored form of an [`EventPosition`].
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct PositionRecord {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint32, tag = "2")]
    index: u32,
}

/// The stored form of a [`ParkedRange`]. A range of one event has the same bytes as a [`PositionRecord`].
#[derive(Clone, Copy, PartialEq, Message)]
struct ParkedRecord {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint32, tag = "2")]
    index: u32,
    /// `None` for a single event.
    #[prost(message, optional, tag = "3")]
    last: Option<PositionRecord>,
    /// The number of events after the first.
    #[prost(uint32, tag = "4")]
    more: u32,
}

impl EntryRecord {
    pub(super) fn of_change(change: &QueueChange) -> Self {
        let mut record = Self::default();
        match change {
            QueueChange::Failed { stream, parks, event } => {
                record.stream = stream.as_str().to_owned();
                record.parks = *parks;
                record.dead_letter = Some(event.into());
            }
            QueueChange::Parked { stream, range } => {
                record.stream = stream.as_str().to_owned();
                record.parked = vec![(*range).into()];
            }
            QueueChange::Removed(position) => record.removed = Some((*position).into()),
            QueueChange::Overflow(overflow) => record.overflow = Some(Box::new(overflow.into())),
        }
        record
    }

    /// The change that this record holds; `None` if its fields fit no known kind of change.
    pub(super) fn into_change(self) -> Option<QueueChange> {
        let Self { stream, parks, dead_letter, parked, removed, overflow } = self;
        let stream = StreamName::from_stored(stream);
        match (dead_letter, &*parked, removed, overflow) {
            (Some(event), [], None, None) => {
                Some(QueueChange::Failed { stream, parks, event: event.into() })
            }
            (None, &[range], None, None) => {
                Some(QueueChange::Parked { stream, range: range.into() })
            }
            (None, [], Some(position), None) => Some(QueueChange::Removed(position.into())),
            (None, [], None, Some(overflow)) => Some(QueueChange::Overflow((*overflow).into())),
            _ => None,
        }
    }
}

impl From<&Overflow> for OverflowRecord {
    fn from(Overflow { id, count, added, since }: &Overflow) -> Self {
        Self { id: id.clone(), count: *count, added: *added, since_ms: since.as_millis() }
    }
}

impl From<OverflowRecord> for Overflow {
    fn from(OverflowRecord { id, count, added, since_ms }: OverflowRecord) -> Self {
        Self { id, count, added, since: Timestamp::from_millis(since_ms) }
    }
}

impl From<ProcessedRange> for RangeRecord {
    fn from(range: ProcessedRange) -> Self {
        Self { after: range.after.0, upto: range.end.upto.0, done: range.end.done }
    }
}

impl From<RangeRecord> for ProcessedRange {
    fn from(record: RangeRecord) -> Self {
        let end = Cursor { upto: Offset(record.upto), done: record.done };
        Self { after: Offset(record.after), end }
    }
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
    fn from(range: ParkedRange) -> Self {
        Self {
            offset: range.first.offset.0,
            index: range.first.index,
            last: if range.is_single() { None } else { Some(range.last.into()) },
            more: range.count - 1,
        }
    }
}

impl From<ParkedRecord> for ParkedRange {
    fn from(record: ParkedRecord) -> Self {
        let first = EventPosition { offset: Offset(record.offset), index: record.index };
        // The record may be inconsistent. If `last` is after `first`, count at least two events, whatever `more` says.
        // In all other cases, count one.
        match record.last.map(EventPosition::from) {
            Some(last) if last > first => {
                Self { first, last, count: record.more.saturating_add(1).max(2) }
            }
            _ => Self::single(first),
        }
    }
}

impl From<&FailedEvent> for FailedEventRecord {
    fn from(event: &FailedEvent) -> Self {
        Self {
            position: Some(event.position.into()),
            event_name: event.event_name.clone(),
            attempts: event.attempts,
            last_error: event.last_error.clone(),
            hints: Some(Box::new(event.hints.into())),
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
            hints: RetryHints::of_record(event.hints.as_deref(), &event.last_error),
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
            overflow: None,
        }
    }
}

impl From<EntryRecord> for StreamEntry {
    fn from(entry: EntryRecord) -> Self {
        Self {
            stream: StreamName::from_stored(entry.stream),
            parks: entry.parks,
            dead_letter: entry.dead_letter.map(Into::into),
            parked: entry.parked.iter().copied().map(ParkedRange::from).collect(),
        }
    }
}
