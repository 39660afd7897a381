use bytes::Bytes;
use catga_engine::Limits;
use catga_fuzz::{Choices, CountingAllocator, allocated};
use catga_journal::LogIndex;
use catga_vocabulary::NodeName;
use xxhash_rust::xxh3::xxh3_64;

use super::bookmark::Bookmark;
use super::genesis::{Genesis, PointerValue};
use super::record::{Header, Point, Record, RecordKind};
use crate::chain::{Chain, Cursor};
use crate::{Address, InstanceId};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn point(choices: &mut Choices<'_>) -> Point {
    Point { place: choices.number() >> 1, hash: choices.number() }
}

fn index(choices: &mut Choices<'_>) -> Option<LogIndex> {
    choices.flip().then(|| LogIndex { term: choices.number(), index: choices.number() })
}

/// Corrects the checksum of a changed record.
fn seal(record: &mut [u8]) {
    if let Some(checked) = record.get(12..) {
        let checksum = xxh3_64(checked);
        record[4..12].copy_from_slice(&checksum.to_le_bytes());
    }
}

#[test]
fn record_round_trips_and_a_changed_one_is_rejected_or_foreign() {
    catga_fuzz::target!(5_000, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let header = Header {
            kind: *choices.one_of(&RecordKind::ALL),
            attempt: choices.number() as u32,
            term: choices.number(),
            place: choices.number() % 3,
            after: choices.number(),
            seen: point(&mut choices),
            instance: InstanceId(choices.number()),
            part: choices.number() as u32,
            parts: choices.number() as u32,
        };
        let record = Record::new(header, choices.bytes(100));
        assert_eq!(Record::decode(record.bytes.clone()).as_ref(), Ok(&record));
        let (mut changed, is_sealed) = (record.bytes.to_vec(), choices.flip());
        choices.change(&mut changed);
        if is_sealed {
            seal(&mut changed);
        }
        let Ok(read) = Record::decode(changed.into()) else { return };
        if let Some(header) = read.header {
            assert!(is_sealed || read == record, "a changed record was accepted");
            assert_eq!(Record::new(header, &read.body()), read);
        }
        let leader = Some(Address { name: NodeName::new("a"), life: header.instance });
        let cursor =
            Cursor { last_counted: header.after, term: header.term, leader, ..Cursor::default() };
        let (_, took) = allocated(|| Chain::resume(cursor).read(&read));
        assert!(took.largest <= 8 * read.bytes.len() + 64, "{took:?}");
    });
}

#[test]
fn pointer_round_trips_or_is_rejected() {
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let genesis = Genesis {
            application: choices.text(20),
            incarnation: choices.number(),
            limits: Limits { key_retention_ms: choices.number(), ..Limits::default() },
            segment_bytes: choices.number(),
            origin: index(&mut choices),
        };
        let pointer = PointerValue { genesis, has_tape: choices.flip() };
        assert_eq!(PointerValue::decode(&pointer.encode()).as_ref(), Ok(&pointer));
        let (mut changed, is_sealed) = (pointer.encode().to_vec(), choices.flip());
        choices.change(&mut changed);
        if is_sealed && !changed.is_empty() {
            seal(&mut changed[1..]);
        }
        if let Ok(read) = PointerValue::decode(&changed.into()) {
            assert!(is_sealed || read.genesis == pointer.genesis, "a changed genesis was accepted");
            assert_eq!(PointerValue::decode(&read.encode()), Ok(read));
        }
    });
}

#[test]
fn bookmark_round_trips_or_is_rejected() {
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (one, other) = (point(&mut choices), point(&mut choices));
        let (compare_from, at) = if one.place <= other.place { (one, other) } else { (other, one) };
        let leader =
            Address { name: NodeName::new(choices.text(9)), life: InstanceId(choices.number()) };
        let leader = choices.flip().then_some(leader);
        let cursor = Cursor { at, last_counted: choices.number(), term: choices.number(), leader };
        let bookmark = Bookmark { applied: index(&mut choices), cursor, compare_from };
        assert_eq!(Bookmark::decode(bookmark.encode()).as_ref(), Some(&bookmark));
        let mut changed = bookmark.encode().to_vec();
        choices.change(&mut changed);
        if let Some(read) = Bookmark::decode(Bytes::from(changed)) {
            assert!(read.compare_from.place <= read.cursor.at.place);
            assert_eq!(Bookmark::decode(read.encode()), Some(read));
        }
    });
}
