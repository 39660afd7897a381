//! The checks of reading.

use std::time::Duration;

use bytes::Bytes;
use catga_host::timeout;
use futures_util::StreamExt;

use super::Subject;
use super::subject::{expect, next, write};
use crate::StoreError;

/// How long a reader at the end must yield nothing. Longer than the poll interval of a tape.
const SILENCE: Duration = Duration::from_millis(150);

const BACKLOG_RECORD_BYTES: usize = 256 << 10;

/// Bytes that differ for each `seed`, and that a server cannot compress.
fn noise(seed: u64, length: usize) -> Bytes {
    let block = (0..8192).map(|index| xxhash_rust::xxh3::xxh3_64(&u64::to_le_bytes(index)));
    let block: Vec<u8> = block.flat_map(u64::to_le_bytes).collect();
    let mut bytes = [&seed.to_le_bytes(), &*block.repeat(length / block.len() + 1)].concat();
    bytes.truncate(length);
    bytes.into()
}

pub(super) async fn tape_1_all_readers_get_the_same_bytes(subject: &Subject) {
    let tapes = subject.new_tape::<2>().await;
    let written = vec![
        Bytes::from_iter(0..=u8::MAX),
        Bytes::new(),
        Bytes::from_static(b"\r\n'\"\\\0 $1 %s"),
        noise(1, tapes[0].properties().record_bytes_max),
    ];
    let stored = tapes[0].write(1, written.clone()).await;
    assert_eq!(stored, Ok(()), "tape 1: a record has any bytes, up to the limit");
    for tape in tapes {
        let mut records = tape.read(0);
        for (place, bytes) in (1..).zip(&written) {
            assert!(next(&mut records, place).await == bytes, "tape 1: the bytes at {place}");
        }
    }
}

pub(super) async fn tape_4_reading_begins_behind_any_place(subject: &Subject) {
    let [tape] = subject.new_tape().await;
    // More than one page of a reader, with places that sort differently as text.
    for first in (1..1200).step_by(200) {
        write(&*tape, first, first + 199).await;
    }
    for after in [0, 9, 999, 1199] {
        expect(&mut tape.read(after), after + 1, 1200).await;
    }
}

pub(super) async fn tape_4_a_reader_gets_new_records(subject: &Subject) {
    let [writer, reader] = subject.new_tape().await;
    let mut records = reader.read(0);
    let mut own = writer.read(0);
    for place in 1..=3 {
        if place == 2 {
            // An announcement is a hint, and may be wrong.
            reader.announce(100);
        }
        let early = timeout(&*subject.host, SILENCE, records.next()).await;
        assert!(early.is_err(), "tape 4: a reader waits for the place {place}: {early:?}");
        write(&*writer, place, place).await;
        expect(&mut records, place, place).await;
        expect(&mut own, place, place).await;
    }
}

pub(super) async fn tape_4_a_slow_reader_misses_nothing(subject: &Subject) {
    let [writer, reader] = subject.new_tape().await;
    let length = BACKLOG_RECORD_BYTES.min(writer.properties().record_bytes_max);
    let last = 1 + subject.backlog_bytes.div_ceil(length) as u64;
    let body = noise(0, length - 8);
    let bytes = |place: u64| Bytes::from([&place.to_le_bytes(), &*body].concat());
    write(&*writer, 1, 1).await;
    let mut records = reader.read(0);
    expect(&mut records, 1, 1).await;
    for first in (2..=last).step_by(4) {
        let written = writer.write(first, (first..=last.min(first + 3)).map(bytes).collect()).await;
        assert_eq!(written, Ok(()), "tape 4: a slow reader does not stop the writer");
    }
    for place in 2..=last {
        assert!(next(&mut records, place).await == bytes(place), "tape 1: the bytes at {place}");
    }
}

pub(super) async fn tape_4_a_reader_does_not_skip_a_cut(subject: &Subject) {
    let [tape] = subject.new_tape().await;
    write(&*tape, 1, 6).await;
    tape.cut(4).await.expect("the server cuts");
    for after in [0, 2] {
        let mut records = tape.read(after);
        let first = records.next().await;
        let is_missing = matches!(first, Some(Err(StoreError::Missing(_))));
        assert!(is_missing, "tape 4: the place after {after} was cut: {first:?}");
        assert_eq!(records.next().await, None, "tape 4: the first error is the last item");
    }
}
