//! Fuzzes the keys of pointers, and the record of failed attempts.

use catga_fuzz::Choices;
use prost::Message;

use super::failures::Failures;
use super::pointer::{nonce_of, parse};
use super::scheduled_work::Queue;
use super::time::{Clock, Time};
use crate::base::retry_hints::RetryHints;
use crate::base::supervisor::WorkKind;

const QUEUE: Queue = Queue {
    name: "job",
    records: &[],
    work: WorkKind::Task,
    running_max: |_| 1,
    workload: None,
    pausable: None,
    has_inner_timers: false,
    is_awaited: false,
};

#[test]
fn pointers_round_trip_and_sort_by_time() {
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let [(one_ms, one_key), (other_ms, other_key)] = [(); 2].map(|()| {
            let ms = choices.number();
            let name = choices.text(40);
            let nonce = choices.number();
            let key = QUEUE.pointer(Time::new(Clock::Journal, ms), nonce, &name);
            assert_eq!(nonce_of(key.as_str()), Some(nonce));
            assert_eq!(
                parse(key.as_str()).map(|parsed| (parsed.due_ms, parsed.name)),
                Some((ms, name.as_str()))
            );
            (ms, key)
        });
        assert!(one_ms == other_ms || one_ms.cmp(&other_ms) == one_key.cmp(&other_key));
    });
}

#[test]
fn failures_keep_the_hints_of_their_last_error_or_are_rejected() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let hints = RetryHints::arbitrary(&mut choices);
        let mut failures = Failures::default();
        failures.set_last_error(&choices.text(40), hints);
        let read = |bytes: &[u8]| Failures::decode(bytes).ok();
        let mut bytes = failures.encode_to_vec();
        assert_eq!(read(&bytes).map(|failures| failures.hints()), Some(hints));

        choices.change(&mut bytes);
        if let Some(changed) = read(&bytes) {
            let again = read(&changed.encode_to_vec());
            assert_eq!(again.map(|failures| failures.hints()), Some(changed.hints()));
        }
    });
}
