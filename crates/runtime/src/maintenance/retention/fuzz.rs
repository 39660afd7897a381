//! Fuzzes the keys of the entries in a retention queue: they parse to what was written, and sort by their time.

use catga_fuzz::Choices;
use catga_vocabulary::StreamName;

use crate::command::commit::Writes;
use crate::command::streams::retention_queue::RetentionQueue;

#[test]
fn entries_to_forget_round_trip_and_sort_by_time() {
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (one_ms, one_key) = round_trip_entry(&mut choices);
        let (other_ms, other_key) = round_trip_entry(&mut choices);
        assert!(one_ms == other_ms || one_ms.cmp(&other_ms) == one_key.cmp(&other_key));
    });
}

/// Writes an arbitrary entry, and checks that only its own queue parses the key. Returns the entry's time and key.
fn round_trip_entry(choices: &mut Choices<'_>) -> (u64, StreamName) {
    let time_ms = choices.number();
    let version = choices.number();
    let stream = choices.text(40);

    let mut writes = Writes::default();
    let stream_name = StreamName::from_stored(stream.as_str());
    RetentionQueue::Streams.push(time_ms, &stream_name, version, &mut writes);
    let key = writes.records.remove(0).key;

    let parsed = RetentionQueue::Streams.parse(key.as_str());
    let parts = parsed.map(|entry| (entry.time_ms, entry.version, entry.stream));
    assert_eq!(parts, Some((time_ms, version, stream.as_str())));
    assert!(RetentionQueue::Sagas.parse(key.as_str()).is_none());
    (time_ms, key)
}
