//! Fuzzes the records of a subscriber: valid ones round-trip, and damaged ones are rejected or still round-trip.

use catga_fuzz::{Choices, allocated};
use catga_vocabulary::{Offset, StreamName, Timestamp};

use super::cursor::{Coverage, Cursor, EventPosition, ProcessedRange};
use super::records::{
    RecordKeys, StoredCursor, changes_value, decode_position, encode_position, queue_value,
};
use crate::base::retry_hints::RetryHints;
use crate::subscribers::cursors::records::{decode_letter, letter_value};
use crate::subscribers::dead_letters::overflow::Overflow;
use crate::subscribers::dead_letters::parked::ParkedRange;
use crate::subscribers::dead_letters::queue::{
    DeadLetterQueue, FailedEvent, QueueChange, StreamEntry,
};

fn position(choices: &mut Choices<'_>) -> EventPosition {
    EventPosition { offset: Offset(choices.number()), index: choices.number() as u32 }
}

fn range(choices: &mut Choices<'_>) -> ParkedRange {
    let single = ParkedRange::single(position(choices));
    let last = position(choices);
    if last > single.first { single.extended(last) } else { single }
}

fn entry(choices: &mut Choices<'_>) -> StreamEntry {
    StreamEntry {
        stream: StreamName::new("order", &*choices.text(20)),
        parks: choices.flip(),
        dead_letter: choices.flip().then(|| FailedEvent {
            position: position(choices),
            event_name: choices.text(20),
            attempts: choices.number() as u32,
            last_error: choices.text(40),
            hints: RetryHints::arbitrary(choices),
            at: Timestamp::from_millis(choices.number()),
            attempts_left: choices.number() as u32,
            is_deferred: choices.flip(),
            is_doubtful: choices.flip(),
        }),
        parked: (0..choices.below(5)).map(|_| range(choices)).collect(),
    }
}

fn overflow(choices: &mut Choices<'_>) -> Overflow {
    let since = Timestamp::from_millis(choices.number());
    let count = choices.number();
    Overflow { id: choices.text(12), count, added: count, since }
}

/// A change that is made from the contents of `entry`. An empty entry gives the removal of the event at `removed`.
fn change_from(entry: StreamEntry, removed: EventPosition) -> QueueChange {
    let StreamEntry { stream, parks, dead_letter, parked } = entry;
    match (dead_letter, parked.front()) {
        (Some(event), _) => QueueChange::Failed { stream, parks, event },
        (None, Some(range)) => QueueChange::Parked { stream, range },
        (None, None) => QueueChange::Removed(removed),
    }
}

#[test]
fn records_of_a_subscriber_round_trip_or_are_rejected() {
    let keys = RecordKeys::of("ship");
    catga_fuzz::target!(5_000, 1024, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let cursor = Cursor { upto: Offset(choices.number()), done: choices.number() as u32 };
        let requests_upto = Offset(choices.number());
        let began = choices.flip().then(|| Offset(choices.number()));
        let ahead = (0..choices.below(3))
            .map(|_| ProcessedRange { after: Offset(choices.number()), end: cursor });
        let coverage = Coverage { began, ahead: ahead.collect() };
        let stored =
            StoredCursor { cursor, requests_upto, coverage, changes: choices.number() as u32 };
        let value = stored.encode();
        assert_eq!(keys.decode_cursor(&value).ok(), Some(stored));

        let name = choices.text(12) + ["", "%2F", "/%25"][usize::from(choices.byte() % 3)];
        let named = RecordKeys::of(&name);
        assert_eq!(RecordKeys::subscriber_of(&named.queue), None);
        assert_eq!(RecordKeys::subscriber_of(&named.cursor), Some(name));

        let entries = (0..choices.below(4)).map(|_| entry(&mut choices).into()).collect();
        let with_changes = choices.flip();
        let mut queue = DeadLetterQueue { entries, overflows: Vec::new() };
        if with_changes && choices.flip() {
            queue.overflows.push(overflow(&mut choices));
        }
        let whole = queue_value(&queue, with_changes);
        assert_eq!(keys.decode_queue(&whole).ok(), Some((queue.clone(), with_changes)));

        let removed = EventPosition { offset: cursor.upto, index: 0 };
        let mut changes: Vec<_> =
            queue.entries.iter().map(|entry| change_from((**entry).clone(), removed)).collect();
        changes.extend(queue.overflows.iter().cloned().map(QueueChange::Overflow));
        assert_eq!(keys.decode_changes(&changes_value(&changes)).ok().as_ref(), Some(&changes));

        // The rest decodes damaged bytes as each kind of record.
        let mut bytes = match choices.byte() % 5 {
            0 => value.to_vec(),
            1 => encode_position(position(&mut choices)).to_vec(),
            2 => choices.bytes(200).to_vec(),
            3 => changes_value(&changes).to_vec(),
            _ => whole.to_vec(),
        };
        choices.change(&mut bytes);

        match keys.decode_cursor(&bytes) {
            Ok(stored) => {
                let next = position(&mut choices);
                assert!(stored.cursor.is_past(next) || next.offset > stored.cursor.upto);
                assert_eq!(keys.decode_cursor(&stored.encode()).ok(), Some(stored));
            }
            Err(why) => assert!(why.to_string().contains(keys.cursor.as_str()), "{why}"),
        }

        let ((read_queue, read_changes), took) =
            allocated(|| (keys.decode_queue(&bytes), keys.decode_changes(&bytes)));
        assert!(took.largest <= 256 * bytes.len() + 1024, "{took:?} of {} bytes", bytes.len());
        match read_queue {
            Ok((read, with_changes)) => {
                let value = queue_value(&read, with_changes);
                let with_changes = with_changes || !read.overflows.is_empty();
                assert_eq!(keys.decode_queue(&value).ok(), Some((read, with_changes)));
            }
            Err(why) => assert!(why.to_string().contains(keys.queue.as_str()), "{why}"),
        }

        let mut changed = queue;
        for change in read_changes.unwrap_or_default() {
            changed.apply(change);
        }
        assert!(changed.dead_letters() <= changed.entries.len());

        if let Ok(letter) = decode_letter(&keys.queue, &bytes) {
            let value = letter_value(letter.clone());
            assert_eq!(decode_letter(&keys.queue, &value).ok(), Some(letter));
        }

        if let Some(position) = decode_position(&bytes) {
            assert_eq!(decode_position(&encode_position(position)), Some(position));
        }
    });
}
