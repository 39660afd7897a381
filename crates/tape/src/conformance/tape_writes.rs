//! The checks of writing and cutting.

use bytes::Bytes;
use futures_util::future::join_all;

use super::Subject;
use super::subject::{ends, expect, next, record, write};
use crate::{StoreError, Tape, WriteError};

const RACES: u64 = 20;

const TAKEN: Result<(), WriteError> = Err(WriteError::Taken);

async fn write_other(tape: &dyn Tape, place: u64) -> Result<(), WriteError> {
    tape.write(place, vec![Bytes::from_static(b"other")]).await
}

pub(super) async fn tape_1_places_begin_at_one(subject: &Subject) {
    let [tape] = subject.new_tape().await;
    assert_eq!(ends(&*tape).await, (1, 0), "tape 1: the ends of an empty tape");
    assert_eq!(write_other(&*tape, 2).await, TAKEN, "tape 1: the first place is not 2");
    write(&*tape, 1, 1).await;
    assert_eq!(ends(&*tape).await, (1, 1), "tape 1: the ends of one record");
    write(&*tape, 2, 5).await;
    assert_eq!(ends(&*tape).await, (1, 5), "tape 1: the ends of five records");
}

pub(super) async fn tape_2_only_the_next_place_is_written(subject: &Subject) {
    let [tape, other] = subject.new_tape().await;
    write(&*tape, 1, 3).await;
    for (place, what) in [(3, "the last place"), (1, "an old place"), (5, "a place after a gap")] {
        assert_eq!(write_other(&*other, place).await, TAKEN, "tape 2: {what}");
        assert_eq!(write_other(&*tape, place).await, TAKEN, "tape 2: {what}, by its writer");
    }
    let repeated = tape.write(3, vec![record(3)]).await;
    assert_eq!(repeated, TAKEN, "tape 2: a repetition with the same bytes");
    assert_eq!(ends(&*other).await, (1, 3), "tape 2: none of them was stored");
    write(&*other, 4, 5).await;
    expect(&mut tape.read(0), 1, 5).await;
}

pub(super) async fn tape_2_writes_in_flight_keep_their_order(subject: &Subject) {
    let [tape] = subject.new_tape().await;
    let in_flight = tape.properties().writes_in_flight_max as u64;
    assert!(in_flight > 0, "tape 2: at least one write may be in flight");
    for round in 0..RACES {
        let places = (1..=in_flight).map(|index| round * in_flight + index);
        let writes: Vec<_> = places.map(|place| tape.write(place, vec![record(place)])).collect();
        for written in join_all(writes).await {
            assert_eq!(written, Ok(()), "tape 2: writes are sent in the order of the calls");
        }
    }
    expect(&mut tape.read(0), 1, RACES * in_flight).await;
}

pub(super) async fn tape_2_one_of_racing_writers_gets_a_place(subject: &Subject) {
    let tapes = subject.new_tape::<4>().await;
    let bytes = |writer: usize, place: u64| Bytes::from(format!("{writer} at {place}"));
    let mut winners = Vec::new();
    for place in 1..=RACES {
        let writers = tapes.iter().enumerate();
        let writes = writers.map(|(writer, tape)| tape.write(place, vec![bytes(writer, place)]));
        let results = join_all(writes).await;
        let taken = results.iter().filter(|result| **result == TAKEN).count();
        assert_eq!(taken, tapes.len() - 1, "tape 2: the race for {place}: {results:?}");
        let winner = results.iter().position(Result::is_ok);
        winners.push(winner.unwrap_or_else(|| panic!("tape 2: the race for {place}: {results:?}")));
    }
    let mut records = tapes[0].read(0);
    for (place, winner) in (1..).zip(winners) {
        let found = next(&mut records, place).await;
        assert_eq!(found, bytes(winner, place), "tape 2: the acknowledged record is stored");
    }
}

pub(super) async fn tape_3_racing_records_stay_at_their_places(subject: &Subject) {
    let tapes = subject.new_tape::<3>().await;
    let bytes = |writer: u64, place: u64| Bytes::from(format!("{writer} at {place}"));
    // Each writer has another number of records in a call, so that the calls overlap in all ways.
    let race = async |writer: u64, tape: &dyn Tape| {
        let mut acknowledged = Vec::new();
        for _ in 0..RACES {
            let first = ends(tape).await.1 + 1;
            let places = first..first + writer;
            let records = places.clone().map(|place| bytes(writer, place)).collect();
            match tape.write(first, records).await {
                Ok(()) => acknowledged.extend(places.map(|place| (writer, place))),
                error => assert_eq!(error, TAKEN, "tape 2: a write that loses a race"),
            }
        }
        acknowledged
    };
    let acknowledged =
        join_all((1..).zip(&tapes).map(|(writer, tape)| race(writer, &**tape))).await;
    let mut records = tapes[0].read(0);
    let mut writers = Vec::new();
    for place in 1..=ends(&*tapes[0]).await.1 {
        let found = next(&mut records, place).await;
        let writer = (1..=3).find(|writer| found == bytes(*writer, place));
        writers.push(writer.unwrap_or_else(|| panic!("tape 3: {found:?} is at {place}")));
    }
    assert!(writers.len() as u64 >= RACES, "tape 2: each lost race has a winner");
    for (writer, place) in acknowledged.concat() {
        let found = writers.get(place as usize - 1);
        assert_eq!(found, Some(&writer), "tape 2: the acknowledged record at {place} is stored");
    }
}

pub(super) async fn tape_3_a_rejected_write_stores_nothing(subject: &Subject) {
    let [tape] = subject.new_tape().await;
    let too_large = Bytes::from(vec![7; tape.properties().record_bytes_max + 1]);
    let written = tape.write(1, vec![Bytes::from_static(b"other"), too_large]).await;
    assert!(
        matches!(written, Err(WriteError::Rejected(StoreError::Unusable(_)))),
        "tape 3: a record that is too large is refused: {written:?}"
    );
    write(&*tape, 1, 2).await;
    expect(&mut tape.read(0), 1, 2).await;
}

pub(super) async fn tape_5_a_cut_keeps_the_last_record(subject: &Subject) {
    let [tape, other] = subject.new_tape().await;
    let cut = async |below, expected| {
        tape.cut(below).await.expect("the server cuts");
        assert_eq!(ends(&*other).await, expected, "tape 5: the ends after a cut below {below}");
    };
    cut(5, (1, 0)).await;
    write(&*tape, 1, 9).await;
    cut(0, (1, 9)).await;
    cut(1, (1, 9)).await;
    cut(4, (4, 9)).await;
    cut(2, (4, 9)).await;
    expect(&mut other.read(3), 4, 9).await;
    cut(100, (9, 9)).await;
    for place in [1, 8, 9] {
        assert_eq!(write_other(&*other, place).await, TAKEN, "tape 2: {place} after a cut");
    }
    write(&*other, 10, 11).await;
    expect(&mut tape.read(8), 9, 11).await;
}

pub(super) async fn tape_7_a_confirmed_end_covers_all_writes(subject: &Subject) {
    let [tape, other] = subject.new_tape().await;
    for last in 0..RACES {
        let Some(end) = other.confirm_end() else { return };
        assert_eq!(end.await, Ok(last), "tape 7: the confirmed end");
        write(&*tape, last + 1, last + 1).await;
    }
}
