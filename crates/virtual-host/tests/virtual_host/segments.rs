//! Segment files in every state after a power loss.

use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;

use catga_host::Files;
use catga_journal::segment::{
    FileKind, FrameKind, Head, PayloadReader, PayloadWriter, SegmentReader, SegmentWriter, Tail,
    read_whole, write_whole,
};
use catga_virtual_host::disk::{CrashStates, Lost, SimDisk};

const CAPACITY: u64 = 64 << 10;
const HEAD: Head = Head { kind: FileKind::Log, first: 1, salt: 7, note: 9 };

fn at(text: &str) -> &Path {
    Path::new(text)
}

fn payload(position: u64) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(position);
    let len = if random.u8(..4) == 0 { random.usize(..3000) } else { random.usize(..100) };
    std::iter::repeat_with(|| random.u8(..)).take(len).collect()
}

/// The number of recorded changes at a sync, and the last position that it covers.
type Promise = (usize, u64);

/// Writes a segment in batches, of which some are synced only after the next is written. Returns all
/// promises, oldest first, and the last position.
async fn write(disk: &SimDisk, seed: u64) -> (Vec<Promise>, u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut writer = SegmentWriter::create(disk, at("/log"), HEAD, CAPACITY).expect("created");
    writer.sync().await.expect("durable");
    disk.sync_dir(at("/")).await.expect("durable");
    let mut promises = vec![(disk.recorded(), 0)];
    let mut position = 0;
    'full: loop {
        for _ in 0..random.usize(1..6) {
            let payload = payload(position + 1);
            if !writer.has_room(payload.len()) {
                break 'full;
            }
            position += 1;
            writer.push(FrameKind::OWNER, position, &[&payload]);
        }
        writer.write().expect("written");
        if random.u8(..3) > 0 {
            writer.sync().await.expect("durable");
            promises.push((disk.recorded(), position));
            if random.bool() {
                writer.mark().expect("marked");
            }
        }
    }
    writer.write().expect("written");
    writer.sync().await.expect("durable");
    promises.push((disk.recorded(), position));
    writer.seal();
    writer.write().expect("sealed");
    (promises, position)
}

/// Reads all positions from 1. Returns the last one and how the file ends.
fn read(disk: &SimDisk) -> (u64, Tail) {
    let reader = SegmentReader::open(disk, at("/log"), FileKind::Log).expect("a segment");
    let mut scan = reader.scan();
    let mut last = 0;
    while let Some(frame) = scan.next().expect("readable") {
        last += 1;
        assert_eq!((frame.position, &frame.payload[..]), (last, &payload(last)[..]));
    }
    (last, scan.tail().expect("readable"))
}

#[test]
fn every_state_is_a_prefix_with_all_synced_frames() {
    catga_virtual_host::block_on(async {
        let (mut torn, mut beyond) = (0, 0);
        for seed in 0..2 {
            let disk = SimDisk::new(seed);
            disk.record();
            let (promises, pushed) = write(&disk, seed).await;
            let created = promises[0].0;
            let recording = disk.recording().expect("it records");
            for state in CrashStates::new(recording, seed).random(6) {
                if state.after < created {
                    // No promise was made before the segment was created.
                    continue;
                }
                let kept = promises.partition_point(|(recorded, _)| *recorded <= state.after);
                let promised = promises[kept - 1].1;
                let (last, tail) = read(&state.disk);
                let place = (seed, state.after, state.lost);
                assert!((promised..=pushed).contains(&last), "{place:?}: {last} of {promised}");
                assert!(!matches!(tail, Tail::Damaged { .. }), "{place:?}: {tail:?}");
                if let Tail::Torn { end } | Tail::Clean { end } = tail {
                    torn += u64::from(matches!(tail, Tail::Torn { .. }));
                    beyond += u64::from(last > promised);
                    resume(&state.disk, end, last).await;
                }
            }
        }
        assert!(torn > 100 && beyond > 100, "{torn} {beyond}");
    });
}

/// Truncates the tail, writes one more frame, and loses power again.
async fn resume(disk: &SimDisk, end: u64, last: u64) {
    let reader = SegmentReader::open(disk, at("/log"), FileKind::Log).expect("a segment");
    let mut writer = SegmentWriter::resume(disk, &reader, end).expect("resumed");
    writer.cut().expect("cut");
    writer.sync().await.expect("durable");
    let payload = payload(last + 1);
    if !writer.has_room(payload.len()) {
        return;
    }
    writer.push(FrameKind::OWNER, last + 1, &[&payload]);
    writer.write().expect("written");
    writer.sync().await.expect("durable");
    let end = writer.end();
    disk.crash_losing(Lost::All);
    assert_eq!(read(disk), (last + 1, Tail::Clean { end }));
}

#[test]
fn a_small_file_is_replaced_atomically() {
    catga_virtual_host::block_on(async {
        let disk = SimDisk::new(1);
        disk.record();
        let mut promises = vec![(0, None)];
        let text = |number: u64| number.to_string().repeat(700);
        for number in 1..30 {
            let (kind, text) = (FileKind::Checkpoint, text(number));
            let wrote = write_whole(&disk, at("/f"), kind, number, text.as_bytes()).await;
            wrote.expect("written");
            promises.push((disk.recorded(), Some(number)));
        }
        for state in CrashStates::new(disk.recording().expect("it records"), 1).random(6) {
            let read = read_whole(&state.disk, at("/f"), FileKind::Checkpoint);
            let found = read.expect("never corrupt").map(|(number, payload)| {
                assert_eq!(payload, text(number));
                number
            });
            let kept = promises.partition_point(|(recorded, _)| *recorded <= state.after) - 1;
            let promised = promises[kept].1;
            let next = Some(promised.unwrap_or(0) + 1);
            assert!([promised, next].contains(&found), "after {}: {found:?}", state.after);
        }
    });
}

#[test]
fn a_payload_of_several_frames_is_replaced_atomically() {
    catga_virtual_host::block_on(async {
        let disk = Arc::new(SimDisk::new(1));
        disk.record();
        let mut promises = vec![0];
        let text = |number: u64| "x".repeat(number as usize * 333);
        for number in 1..8 {
            let mut file = PayloadWriter::create(disk.clone(), at("/f.new")).expect("created");
            file.limit_frames(666);
            file.write_all(text(number).as_bytes()).expect("written");
            file.finish(FileKind::View, (number, 0)).await.expect("durable");
            file.rename(at("/f")).await.expect("renamed");
            promises.push(disk.recorded());
            let as_before = read_whole(&*disk, at("/f"), FileKind::View).ok().flatten();
            assert_eq!(as_before, (number <= 2).then(|| (number, text(number).into())));
        }
        for state in CrashStates::new(disk.recording().expect("it records"), 1).random(6) {
            let (mut found, mut read) = (0, String::new());
            if let Some(mut file) =
                PayloadReader::open(&state.disk, at("/f"), FileKind::View).expect("whole")
            {
                found = file.head().first;
                file.read_to_string(&mut read).expect("never corrupt");
            }
            assert_eq!(read, text(found));
            let next = promises.partition_point(|recorded| *recorded <= state.after) as u64;
            assert!([next - 1, next].contains(&found), "after {}: {found}", state.after);
        }
    });
}
