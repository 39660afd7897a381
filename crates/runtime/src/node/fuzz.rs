//! Fuzzes the stored records of all kinds of work, of pauses and of passes.

use bytes::Bytes;
use catga_fuzz::Choices;
use catga_vocabulary::{Offset, Position, StreamName};
use prost::Message;

use crate::command::stored::{decode, encode};
use crate::jobs::JobRecord;
use crate::jobs::concurrency::LanePlace;
use crate::jobs::kept_status::KeptStatus;
use crate::jobs::progress::StoredProgress;
use crate::jobs::schedules::ScheduleRecord;
use crate::jobs::stored::JobFailures;
use crate::sagas::records::event::SagaEvent;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::{SagaRecord, SagasSeen};
use crate::scheduler::downtime::{Downtimes, Reading};
use crate::scheduler::pointer::PointerValue;
use crate::scheduler::time::{Clock, Time};

/// Decodes `bytes` as a record in format 1. Checks that the record round-trips, and that a newer format is rejected.
fn decoded<T: Message + Default + PartialEq>(bytes: &[u8]) -> Option<T> {
    let key = StreamName::from_stored("key");
    assert!(decode::<T>(&key, &Bytes::from([&[9], bytes].concat())).is_err(), "a newer format");
    let value: T = decode(&key, &Bytes::from([&[1], bytes].concat())).ok()?;
    assert!(decode::<T>(&key, &encode(&value)).is_ok_and(|again| again == value));
    Some(value)
}

#[test]
fn records_and_events_of_the_scheduler_round_trip_or_are_rejected() {
    catga_fuzz::target!(500, 256, |input: &[u8]| {
        let mut history = RunHistory::default();
        for bytes in input.chunks(2).chain(input.chunks(6)).chain([input]) {
            decoded::<JobRecord>(bytes);
            decoded::<JobFailures>(bytes);
            decoded::<KeptStatus>(bytes);
            decoded::<StoredProgress>(bytes);
            decoded::<LanePlace>(bytes);
            decoded::<SagaRecord>(bytes);
            decoded::<Reading>(bytes);
            PointerValue::read(&Bytes::copy_from_slice(bytes));
            if let Some(downtimes) = decoded::<Downtimes>(bytes) {
                let mut time = Time::new(Clock::Journal, 1000);
                time.set_after = Some(0);
                let shortened = downtimes.apply(time);
                assert!(shortened.ms <= time.ms && downtimes.apply(shortened) == shortened);
                downtimes.cohorts();
            }
            decoded::<ScheduleRecord>(bytes);
            decoded::<crate::command::pause_gate::PauseRecord>(bytes);
            if let Some(pass) = decoded::<crate::PassRecord>(bytes) {
                assert_eq!(crate::PassRecord::id_of(&pass.hash).len(), 16);
            }
            if let Some(event) = decoded::<SagaEvent>(bytes) {
                RunHistory::default().apply_remaining(event.clone());
                history.apply(event);
            }
        }
    });
}

#[test]
fn what_an_operator_has_seen_round_trips_or_is_rejected() {
    catga_fuzz::target!(2_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let incarnation = choices.number();
        let offset = Offset(choices.number());
        let text =
            format!("{}.{}", Position { incarnation, partition: 0, offset }, choices.number());
        assert_eq!(text.parse::<SagasSeen>().map(|seen| seen.to_string()), Ok(text.clone()));
        let mut bytes = text.into_bytes();
        choices.change(&mut bytes);
        let text = String::from_utf8_lossy(&bytes);
        match text.parse::<SagasSeen>() {
            Ok(seen) => assert_eq!(seen.to_string().parse(), Ok(seen)),
            Err(fault) => assert!(fault.to_string().contains("expected the `seen`"), "{fault}"),
        }
    });
}
