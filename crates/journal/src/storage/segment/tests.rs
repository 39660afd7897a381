use std::path::PathBuf;
use std::sync::Arc;

use catga_host::{Disk, File, Files, Open};
use tempfile::TempDir;

use super::{
    FileKind, FrameKind, Head, SegmentError, SegmentReader, SegmentWriter, Tail, read_whole,
    remove_unfinished, write_whole,
};

struct Fixture {
    _dir: TempDir,
    path: PathBuf,
}

const HEAD: Head = Head { kind: FileKind::Log, first: 1, salt: 7, note: 9 };
const CAPACITY: u64 = 1 << 20;

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("segment");
        Self { _dir: dir, path }
    }

    fn create(&self) -> SegmentWriter {
        SegmentWriter::create(&Disk, &self.path, HEAD, CAPACITY).expect("a new file")
    }

    fn reader(&self) -> SegmentReader {
        SegmentReader::open(&Disk, &self.path, FileKind::Log).expect("a file")
    }

    fn file(&self) -> Arc<dyn File> {
        Disk.open(&self.path, Open::Write).expect("a file")
    }

    fn positions(&self) -> Vec<u64> {
        let mut scan = self.reader().scan();
        let mut positions = Vec::new();
        while let Some(frame) = scan.next().expect("readable") {
            assert_eq!(frame.payload, payload(frame.position), "at {}", frame.position);
            positions.push(frame.position);
        }
        positions
    }

    fn tail(&self) -> Tail {
        self.reader().scan().tail().expect("readable")
    }

    fn flip(&self, at: u64) {
        let file = self.file();
        let mut byte = [0];
        file.read_at(&mut byte, at).expect("there");
        file.write_at(&[byte[0] ^ 1], at).expect("written");
    }
}

fn payload(position: u64) -> Vec<u8> {
    vec![position as u8; position as usize * 7 % 300]
}

fn push(writer: &mut SegmentWriter, positions: std::ops::Range<u64>) -> Vec<u64> {
    positions
        .map(|position| writer.push(FrameKind::OWNER, position, &[&payload(position)]))
        .collect()
}

async fn flush(writer: &mut SegmentWriter) {
    writer.write().expect("written");
    writer.sync().await.expect("synced");
}

#[tokio::test]
async fn frames_are_read_by_position_and_in_order() {
    let fixture = Fixture::new();
    let mut writer = fixture.create();
    let mut places = push(&mut writer, 1..10);
    flush(&mut writer).await;
    places.extend(push(&mut writer, 10..2000));
    flush(&mut writer).await;
    assert_eq!(fixture.positions(), Vec::from_iter(1..2000));
    for (position, at) in (1..).zip(places) {
        let frame = fixture.reader().read(at).expect("a frame");
        assert_eq!((frame.position, &frame.payload[..]), (position, &payload(position)[..]));
    }
    assert_eq!(fixture.tail(), Tail::Clean { end: writer.end() });
    writer.seal();
    writer.write().expect("sealed");
    assert_eq!(fixture.tail(), Tail::Sealed { end: writer.end() });
    assert_eq!(fixture.reader().head(), HEAD);
}

#[tokio::test]
async fn unsynced_incomplete_batch_is_truncated() {
    let fixture = Fixture::new();
    let mut writer = fixture.create();
    push(&mut writer, 1..10);
    flush(&mut writer).await;
    let places = push(&mut writer, 10..100);
    writer.write().expect("written");
    fixture.flip(places[5] + 30);
    assert_eq!(fixture.positions(), Vec::from_iter(1..15));
    assert_eq!(fixture.tail(), Tail::Torn { end: places[5] });
    let mut writer = SegmentWriter::resume(&Disk, &fixture.reader(), places[5]).expect("resumed");
    writer.cut().expect("cut");
    assert_eq!(fixture.tail(), Tail::Clean { end: places[5] });
    push(&mut writer, 15..16);
    flush(&mut writer).await;
    assert_eq!(fixture.positions(), Vec::from_iter(1..16), "the old frames were truncated");
}

#[tokio::test]
async fn invalid_frame_below_the_synced_position_is_corruption() {
    let fixture = Fixture::new();
    let mut writer = fixture.create();
    let places = push(&mut writer, 1..50);
    flush(&mut writer).await;
    push(&mut writer, 50..60);
    writer.write().expect("written");
    fixture.flip(places[20] + 2);
    assert_eq!(fixture.tail(), Tail::Damaged { at: places[20] });
    assert_eq!(fixture.positions(), Vec::from_iter(1..21));
}

#[tokio::test]
async fn mark_protects_the_last_frame() {
    for marked in [false, true] {
        let fixture = Fixture::new();
        let mut writer = fixture.create();
        let places = push(&mut writer, 1..3);
        flush(&mut writer).await;
        if marked {
            writer.mark().expect("marked");
            let end = writer.end();
            writer.mark().expect("nothing to mark");
            assert_eq!(writer.end(), end);
        }
        assert_eq!(fixture.tail(), Tail::Clean { end: writer.end() });
        fixture.flip(places[1] + 24);
        let at = places[1];
        let expected = if marked { Tail::Damaged { at } } else { Tail::Torn { end: at } };
        assert_eq!(fixture.tail(), expected);
    }
}

#[tokio::test]
async fn flipped_bits_below_a_mark_are_detected() {
    let fixture = Fixture::new();
    let mut writer = fixture.create();
    push(&mut writer, 1..4);
    flush(&mut writer).await;
    writer.mark().expect("marked");
    let synced = writer.end() - 32;
    let payload_bytes: u64 = (1..4).map(|p| payload(p).len() as u64).sum();
    let mut unnoticed = 0;
    for at in fixture.reader().start()..synced {
        fixture.flip(at);
        if !matches!(fixture.tail(), Tail::Damaged { .. }) {
            unnoticed += 1;
        }
        fixture.flip(at);
    }
    // The padding is not verified.
    let padding = synced - fixture.reader().start() - 3 * 24 - payload_bytes - 32;
    assert_eq!(unnoticed, padding);
    for at in 0..64 {
        fixture.flip(at);
        assert!(SegmentReader::open(&Disk, &fixture.path, FileKind::Log).is_err(), "byte {at}");
        fixture.flip(at);
    }
}

#[tokio::test]
async fn frames_do_not_exceed_the_allocated_size() {
    let fixture = Fixture::new();
    let mut writer = fixture.create();
    let mut position = 0;
    while writer.has_room(1000) {
        position += 1;
        writer.push(FrameKind::OWNER, position, &[&[1; 1000]]);
        if position % 10 == 0 {
            flush(&mut writer).await;
            writer.mark().expect("marked");
        }
    }
    flush(&mut writer).await;
    writer.mark().expect("marked");
    writer.seal();
    writer.write().expect("sealed");
    assert!(writer.end() <= CAPACITY && writer.end() > CAPACITY - 2000, "{}", writer.end());
}

#[tokio::test]
async fn small_file_is_replaced_atomically() {
    let fixture = Fixture::new();
    let read = || read_whole(&Disk, &fixture.path, FileKind::Checkpoint);
    assert!(matches!(read(), Ok(None)));
    for text in ["one", "another one"] {
        let wrote =
            write_whole(&Disk, &fixture.path, FileKind::Checkpoint, 5, text.as_bytes()).await;
        wrote.expect("written");
        let (position, payload) = read().expect("readable").expect("there");
        assert_eq!((position, &payload[..]), (5, text.as_bytes()));
    }
    let other = read_whole(&Disk, &fixture.path, FileKind::View).expect_err("of another kind");
    assert!(matches!(other, SegmentError::Foreign { .. }), "{other}");
    fixture.flip(64 + 24 + 3);
    let corrupt = read().expect_err("corrupt");
    assert!(corrupt.to_string().contains("corrupt at byte 64"), "{corrupt}");
}

#[test]
fn only_unfinished_files_are_removed() {
    let fixture = Fixture::new();
    let dir = fixture.path.parent().expect("a directory").to_owned();
    for name in ["1.new", "1.checkpoint", "new"] {
        std::fs::write(dir.join(name), b"half").expect("a file");
    }
    remove_unfinished(&Disk, &dir).expect("it can be read");
    let mut left = Disk.list(&dir).expect("it can be read");
    left.sort();
    assert_eq!(left, ["1.checkpoint", "new"]);
}
