use catga_core::{Offset, StreamName, Timestamp};
use catga_fuzz::{Choices, allocated};

use super::cursor::{Coverage, Cursor, EventPosition, ProcessedRange};
use super::dead_letter_queue::{DeadLetterQueue, FailedEvent, StreamEntry};
use super::records::{RecordKeys, cursor_value, decode_position, encode_position, queue_value};

fn position(choices: &mut Choices<'_>) -> EventPosition {
    EventPosition { offset: Offset(choices.number()), index: choices.number() as u32 }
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
            at: Timestamp::from_millis(choices.number()),
            attempts_left: choices.number() as u32,
            is_deferred: choices.flip(),
        }),
        parked: (0..choices.below(5)).map(|_| position(choices)).collect(),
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
        let value = cursor_value(cursor, requests_upto, &coverage);
        assert_eq!(keys.decode_cursor(&value), Ok((cursor, requests_upto, coverage)));
        let name = choices.text(12) + ["", "%2F", "/%25"][usize::from(choices.byte() % 3)];
        let named = RecordKeys::of(&name);
        assert_eq!(RecordKeys::subscriber_of(&named.queue), None);
        assert_eq!(RecordKeys::subscriber_of(&named.cursor), Some(name));
        let entries = (0..choices.below(4)).map(|_| entry(&mut choices)).collect();
        let queue = DeadLetterQueue { entries };
        if let Some(value) = queue_value(&queue) {
            assert_eq!(keys.decode_queue(&value), Ok(queue.clone()));
        }
        let mut bytes = match choices.byte() % 4 {
            0 => value.to_vec(),
            1 => encode_position(position(&mut choices)).to_vec(),
            2 => choices.bytes(200).to_vec(),
            _ => queue_value(&queue).unwrap_or_default().to_vec(),
        };
        choices.change(&mut bytes);
        match keys.decode_cursor(&bytes) {
            Ok((cursor, requests_upto, coverage)) => {
                let value = cursor_value(cursor, requests_upto, &coverage);
                assert_eq!(keys.decode_cursor(&value), Ok((cursor, requests_upto, coverage)));
                let next = position(&mut choices);
                assert!(cursor.is_past(next) || next.offset > cursor.upto);
            }
            Err(why) => assert!(why.to_string().contains(keys.cursor.as_str()), "{why}"),
        }
        let (queue, took) = allocated(|| keys.decode_queue(&bytes));
        assert!(took.largest <= 256 * bytes.len() + 1024, "{took:?} of {} bytes", bytes.len());
        match queue {
            Ok(queue) if queue.is_empty() => assert_eq!(queue_value(&queue), None),
            Ok(queue) => {
                assert!(queue.dead_letters() <= queue.entries.len());
                let value = queue_value(&queue).expect("not empty");
                assert_eq!(keys.decode_queue(&value), Ok(queue));
            }
            Err(why) => assert!(why.to_string().contains(keys.queue.as_str()), "{why}"),
        }
        if let Some(position) = decode_position(&bytes) {
            assert_eq!(decode_position(&encode_position(position)), Some(position));
        }
    });
}
