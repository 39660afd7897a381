use catga_core::StreamName;
use catga_fuzz::Choices;

use crate::command::commit::Writes;
use crate::command::streams::retention_queue::RetentionQueue;

#[test]
fn entries_to_forget_round_trip_and_sort_by_time() {
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let [one, other] = [(); 2].map(|()| {
            let ms = choices.number();
            let version = choices.number();
            let stream = choices.text(40);
            let mut writes = Writes::default();
            RetentionQueue::Streams.push(
                ms,
                &StreamName::from_stored(stream.as_str()),
                version,
                &mut writes,
            );
            let key = writes.records.remove(0).key;
            assert_eq!(
                RetentionQueue::Streams.parse(key.as_str()),
                Some((ms, version, stream.as_str()))
            );
            assert_eq!(RetentionQueue::Sagas.parse(key.as_str()), None);
            (ms, key)
        });
        assert!(one.0 == other.0 || one.0.cmp(&other.0) == one.1.cmp(&other.1));
    });
}
