//! The keys and the encoding of the records that the journal keeps for each subscriber with `each = "cluster"`.
//!
//! The cursor is one record. A short queue of failed events is another one, which each change rewrites.
//!
//! Rewriting a long queue for each change would cost too much. So its `QueueRecord` is followed by numbered
//! `ChangesRecord`s, which hold only the changes. Once these are as large as the queue, the queue is written as a whole
//! again. On average, a change then costs the same number of bytes in a queue of any length.
//!
//! [`messages`] has the protobuf messages of these records.

mod messages;

use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::{Fault, FaultCode, Offset, StreamName};
use prost::Message;

use self::messages::{ChangesRecord, CursorRecord, EntryRecord, PositionRecord, QueueRecord};
use super::cursor::{Coverage, Cursor, EventPosition};
use crate::subscribers::dead_letters::overflow::OverflowLetter;
use crate::subscribers::dead_letters::queue::{DeadLetterQueue, QueueChange, StreamEntry};

/// The reserved category of these records, and of the streams with the
/// [requests](crate::subscribers::dead_letters::requests) of operators.
pub(crate) const CATEGORY: &str = "catga.subscriber";

/// The prefix of the keys of all these records.
pub(crate) const PREFIX: &str = "catga.subscriber/";

/// The format version of a cursor and of a short queue. A record with an unknown version is refused.
const VERSION: u32 = 1;

/// The version of a `QueueRecord` that may have `ChangesRecord`s on top.
const WITH_CHANGES: u32 = 2;

/// The version of a `QueueRecord` with an [overflow](crate::subscribers::dead_letters::overflow), which an earlier
/// release would lose. It is read like [`WITH_CHANGES`], and so is version 3.
const WITH_OVERFLOW: u32 = 4;

/// The keys of one subscriber's records.
#[derive(Clone, Debug)]
pub(crate) struct RecordKeys {
    /// The cursor. The node that delivers the events (the *owner*) writes this record in each of its effects, on
    /// condition that no other node has changed it. So the effects of a former owner are rejected.
    pub(crate) cursor: StreamName,
    /// The queue of failed events. The record does not exist while the queue is empty.
    pub(crate) queue: StreamName,
    /// The name of a subscriber that an operator has handed over to this one, as after a rename. The owner deletes the
    /// record once it has taken over that subscriber's progress.
    pub(crate) predecessor: StreamName,
    /// The name of the subscriber to which this one was handed over, or an empty name if this one was removed. The
    /// record is deleted when this subscriber runs again.
    pub(crate) successor: StreamName,
    /// The [names of the events](crate::subscribers::renames::event_names) that the subscriber takes.
    pub(crate) events: StreamName,
    /// The [former names](crate::subscribers::renames::former_names) of the subscriber. An event that may have been
    /// attempted under a former name keeps the idempotency key that it had then.
    pub(crate) former_names: StreamName,
}

/// The decoded record of a cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredCursor {
    pub(crate) cursor: Cursor,
    /// Operators' requests to retry or discard dead letters are handled up to this journal offset.
    pub(crate) requests_upto: Offset,
    pub(crate) coverage: Coverage,
    /// How many `ChangesRecord`s to apply on top of the `QueueRecord`.
    pub(crate) changes: u32,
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

    /// The name of the subscriber whose cursor has the key `key`; `None` for any other key.
    pub(crate) fn subscriber_of(key: &StreamName) -> Option<String> {
        let escaped = key.as_str().strip_prefix(PREFIX)?.strip_suffix("/cursor")?;
        // `StreamName::new` has escaped these two characters.
        Some(escaped.replace("%2F", "/").replace("%25", "%"))
    }

    /// The key of a `ChangesRecord`. These records are numbered from 0.
    pub(crate) fn changes(&self, number: u32) -> StreamName {
        StreamName::from_stored(format!("{}/{number}", self.queue.as_str()))
    }

    pub(crate) fn decode_cursor(&self, value: &[u8]) -> Result<StoredCursor, Fault> {
        let record =
            CursorRecord::decode(value).map_err(|error| unreadable(&self.cursor, error))?;
        check_version(&self.cursor, record.version, VERSION)?;

        let ahead = record.ahead.iter().copied().map(Into::into).collect();
        Ok(StoredCursor {
            cursor: Cursor { upto: Offset(record.upto), done: record.done },
            requests_upto: Offset(record.requests_upto),
            coverage: Coverage { began: record.began.map(Offset), ahead },
            changes: record.changes,
        })
    }

    /// Returns the queue, and whether its version allows `ChangesRecord`s on top.
    pub(super) fn decode_queue(&self, value: &[u8]) -> Result<(DeadLetterQueue, bool), Fault> {
        let record = QueueRecord::decode(value).map_err(|error| unreadable(&self.queue, error))?;
        check_version(&self.queue, record.version, WITH_OVERFLOW)?;

        let entries = record.entries.into_iter().map(|entry| Arc::new(entry.into())).collect();
        let with_changes = record.version >= WITH_CHANGES;
        let overflows = record.overflows.into_iter().map(Into::into).collect();
        Ok((DeadLetterQueue { entries, overflows }, with_changes))
    }

    pub(super) fn decode_changes(&self, value: &[u8]) -> Result<Vec<QueueChange>, Fault> {
        let record =
            ChangesRecord::decode(value).map_err(|error| unreadable(&self.queue, error))?;

        let mut changes = Vec::new();
        for entry in record.changes {
            let Some(change) = entry.into_change() else {
                return Err(unreadable(&self.queue, "it has a change of an unknown kind"));
            };
            changes.push(change);
        }
        Ok(changes)
    }
}

impl StoredCursor {
    pub(crate) fn encode(&self) -> Bytes {
        let record = CursorRecord {
            version: VERSION,
            upto: self.cursor.upto.0,
            done: self.cursor.done,
            requests_upto: self.requests_upto.0,
            began: self.coverage.began.map(|offset| offset.0),
            ahead: self.coverage.ahead.iter().copied().map(Into::into).collect(),
            changes: self.changes,
        };
        record.encode_to_vec().into()
    }
}

/// Encodes the whole queue. `with_changes` is true if `ChangesRecord`s may follow.
pub(super) fn queue_value(queue: &DeadLetterQueue, with_changes: bool) -> Bytes {
    let version = if !queue.overflows.is_empty() {
        WITH_OVERFLOW
    } else if with_changes {
        WITH_CHANGES
    } else {
        VERSION
    };
    let overflows = queue.overflows.iter().map(Into::into).collect();
    let entries = queue.entries.iter().map(|entry| EntryRecord::from(&**entry)).collect();
    QueueRecord { version, entries, overflows }.encode_to_vec().into()
}

/// Encodes the record of a dead letter in an overflow.
pub(crate) fn letter_value(letter: OverflowLetter) -> Bytes {
    EntryRecord::from(&StreamEntry::from(letter)).encode_to_vec().into()
}

pub(crate) fn decode_letter(key: &StreamName, value: &[u8]) -> Result<OverflowLetter, Fault> {
    let record = EntryRecord::decode(value).map_err(|error| unreadable(key, error))?;
    let StreamEntry { stream, dead_letter, .. } = record.into();
    let event = dead_letter.ok_or_else(|| unreadable(key, "it has no dead letter"))?;
    Ok(OverflowLetter { stream, event })
}

/// Encodes one `ChangesRecord`.
pub(super) fn changes_value(changes: &[QueueChange]) -> Bytes {
    let changes = changes.iter().map(EntryRecord::of_change).collect();
    ChangesRecord { changes }.encode_to_vec().into()
}

/// Encodes the position of a dead letter, as the payload of an operator's request.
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

/// The fault for a record that cannot be decoded.
pub(crate) fn unreadable(key: &StreamName, why: impl std::fmt::Display) -> Fault {
    Fault::new(FaultCode::Unreadable, format!("cannot decode record {}: {why}", key.as_str()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::messages::FailedEventRecord;
    use super::*;
    use crate::subscribers::dead_letters::queue::FailedEvent;

    /// Journals hold these bytes, so they must never change.
    #[test]
    fn a_failed_event_has_its_hints_in_a_field_or_else_in_its_text() {
        let read = |stored: &[u8]| {
            FailedEvent::from(FailedEventRecord::decode(stored).expect("it is decoded"))
        };
        let with_field = b"\x0a\x00\x22\x02no\x62\x0e\x0a\x0aoverloaded\x10\x07";
        let of_earlier_build = b"\x0a\x00\x22\x21overloaded: no (retry after 7 ms)";
        for stored in [&with_field[..], of_earlier_build] {
            let hints = read(stored).hints;
            assert_eq!(hints.code, Some(FaultCode::Overloaded));
            assert_eq!(hints.wait(), Duration::from_millis(7));
        }
        assert_eq!(FailedEventRecord::from(&read(with_field)).encode_to_vec(), with_field);
    }

    #[test]
    fn a_newer_version_is_an_error() {
        let keys = RecordKeys::of("ship/it");
        assert_eq!(keys.cursor.as_str(), "catga.subscriber/ship%2Fit/cursor");
        let newer = CursorRecord { version: VERSION + 1, ..CursorRecord::default() };
        let error = keys.decode_cursor(&newer.encode_to_vec()).expect_err("a newer version");
        assert!(error.to_string().contains("has version 2"), "{error}");
        let newer = QueueRecord { version: WITH_OVERFLOW + 1, ..QueueRecord::default() };
        assert!(keys.decode_queue(&newer.encode_to_vec()).is_err());
    }
}
