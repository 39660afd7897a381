mod blocks;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use catga_host::{Disk, Files, Open};
use catga_vocabulary::Offset;
use tempfile::TempDir;

use super::manifest::ArchiveManifest;
use super::verify::ReferencedSegments;
use super::{Archive, ArchiveOptions, BackwardReader, SegmentName, WRITES_PLAIN};
use crate::conformance::Random;
use crate::storage::segment::{SegmentError, decompressed};
use crate::tests::full_disk::FullDisk;

/// A few records per segment, in more than one frame of locations.
fn options() -> ArchiveOptions {
    ArchiveOptions { segment_bytes: 40_000, ..ArchiveOptions::default() }
}

struct Fixture {
    dir: TempDir,
    files: Arc<dyn Files>,
}

impl Fixture {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().expect("a directory"), files: Arc::new(Disk) }
    }

    fn dir(&self) -> PathBuf {
        self.dir.path().to_owned()
    }

    fn empty(&self) -> Archive {
        Archive::empty(Arc::clone(&self.files), self.dir(), options())
    }

    fn open(&self, manifest: &Bytes) -> Result<Archive, SegmentError> {
        Archive::open(Arc::clone(&self.files), self.dir(), options(), manifest)
    }

    /// The errors that verification reports.
    fn errors(&self, archive: &Archive) -> Vec<String> {
        let mut claims = ReferencedSegments::new(Arc::clone(&self.files), self.dir());
        assert_eq!(claims.add(&archive.manifest()), Some(archive.last().0));
        let reports = claims.verify().into_iter();
        reports.filter_map(|(_, found)| Some(found.err()?.to_string())).collect()
    }

    fn names(&self) -> Vec<String> {
        Disk.list(self.dir.path()).expect("names")
    }
}

fn record(offset: u64) -> Bytes {
    Bytes::from(vec![offset as u8; (offset * 13 % 90) as usize])
}

/// How a test writes its records. Readers take both forms, also within one file.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    Plain,
    Blocks,
}

async fn append(archive: &Archive, count: u64) -> Archive {
    append_as(archive, count, Form::Plain).await
}

async fn append_as(archive: &Archive, count: u64, form: Form) -> Archive {
    let last = archive.last().0;
    let records = (last + 1..=last + count).map(record);
    try_append(archive, records, form).await.expect("appended")
}

async fn try_append(
    archive: &Archive,
    records: impl Iterator<Item = Bytes>,
    form: Form,
) -> Result<Archive, SegmentError> {
    WRITES_PLAIN.set(form == Form::Plain);
    let appended = archive.append(records.map(Ok)).await;
    WRITES_PLAIN.set(false);
    appended
}

fn check(archive: &Archive, last: u64) {
    assert_eq!(archive.last(), Offset(last));
    for start in [0, 1, last / 3, last / 2, last.saturating_sub(1), last, last + 1] {
        let read: Result<Vec<_>, _> = archive.records_after(Offset(start)).collect();
        let expected = (start + 1..=last).map(|offset| (Offset(offset), record(offset)));
        assert_eq!(read.expect("readable"), Vec::from_iter(expected), "after {start} of {last}");
    }
    for offset in 1..=last {
        assert_eq!(archive.read(Offset(offset)).expect("a record"), record(offset), "{offset}");
    }
    let files = std::fs::read_dir(&archive.dir.path).expect("the directory").flatten();
    let mut files = files.map(|file| std::fs::read(file.path()).expect("a file"));
    let has_blocks = files.any(|bytes| decompressed(&bytes) != bytes);
    for step in [1, 7, 100] {
        let mut reader = BackwardReader::new(archive);
        for offset in (1..=last).rev().step_by(step) {
            assert_eq!(reader.read(Offset(offset)).expect("a record"), record(offset), "{offset}");
            assert!(
                step < 100 || has_blocks || reader.window_bytes() < 256,
                "far records are read alone"
            );
        }
        assert_eq!(
            reader.read(Offset(last)).ok(),
            (last > 0).then(|| record(last)),
            "out of order"
        );
        assert!(reader.read(Offset(0)).is_err() && reader.read(Offset(last + 1)).is_err());
    }
    assert!(archive.read(Offset(0)).is_err() && archive.read(Offset(last + 1)).is_err());
}

fn flip(path: &Path, at: u64) {
    let file = Disk.open(path, Open::Write).expect("a file");
    let mut byte = [0];
    file.read_at(&mut byte, at).expect("there");
    file.write_at(&[byte[0] ^ 1], at).expect("written");
}

fn segments(archive: &Archive) -> Vec<(u64, u64, u64)> {
    let ArchiveManifest { sealed, tail } =
        ArchiveManifest::decode(archive.manifest()).expect("a manifest");
    let sealed = sealed.iter().map(|sealed| (sealed.first, sealed.last, sealed.hash));
    sealed.chain([(tail.first, tail.last, tail.hash)]).collect()
}

#[tokio::test]
async fn every_version_of_an_archive_stays_readable() {
    let fixture = Fixture::new();
    let mut random = Random::new(1);
    let mut values = vec![fixture.empty()];
    while values[values.len() - 1].last().0 < 4000 {
        let count = random.below(400) as u64;
        values.push(append(&values[values.len() - 1], count).await);
    }
    assert!(segments(&values[values.len() - 1]).len() > 5);
    for archive in &values {
        let last = archive.last().0;
        check(archive, last);
        check(&fixture.open(&archive.manifest()).expect("opened"), last);
    }
    assert_eq!(fixture.errors(&values[values.len() - 1]), [""; 0]);
}

#[tokio::test]
async fn a_corrupt_record_in_a_window_fails_alone() {
    let fixture = Fixture::new();
    let archive = append(&fixture.empty(), 300).await;
    let (at, _) = archive.tail.locate(100).expect("it is in the tail");
    flip(&SegmentName::original(1).path(&fixture.dir()), at + 30);
    let mut reader = BackwardReader::new(&archive);
    let failed = (1..=300).rev().filter(|offset| reader.read(Offset(*offset)).is_err());
    assert_eq!(Vec::from_iter(failed), [100]);
}

#[tokio::test]
async fn segment_boundaries_do_not_depend_on_batches() {
    let mut all = Vec::new();
    for seed in 0..4 {
        let fixture = Fixture::new();
        let mut random = Random::new(seed);
        let mut archive = fixture.empty();
        while archive.last().0 < 3000 {
            let count = if seed == 0 { 3000 } else { 1 + random.below(300) as u64 };
            archive = append(&archive, count.min(3000 - archive.last().0)).await;
            if random.below(3) == 0 {
                archive = fixture.open(&archive.manifest()).expect("opened");
            }
        }
        all.push(segments(&archive));
    }
    assert!(all[0].len() > 3);
    assert!(all.iter().all(|other| *other == all[0]));
}

#[tokio::test]
async fn records_without_a_checkpoint_are_removed() {
    let fixture = Fixture::new();
    let old = append(&fixture.empty(), 100).await;
    let manifest = old.manifest();
    // Its tail has been sealed since, and further segments follow.
    let lost = append(&old, 3000).await;
    assert!(segments(&lost)[0].1 > 100);
    let names = fixture.names().len();
    check(&lost, 3100);
    let again = fixture.open(&manifest).expect("the older one is there");
    check(&again, 100);
    again.remove_others().expect("removed");
    assert!(names > 2 && fixture.names().len() == 1, "{:?}", fixture.names());
    check(&again, 100);
    assert_eq!(fixture.errors(&again), [""; 0]);
    let next = append(&again, 7).await;
    check(&next, 107);
    let tail = ArchiveManifest::decode(next.manifest()).expect("a manifest").tail;
    let path = next.dir.path(SegmentName::original(tail.first));
    let length = Disk.open(&path, Open::Read).expect("a file").len().expect("a length");
    assert_eq!(length, tail.end, "the old frames were truncated");
    check(&fixture.open(&manifest).expect("the older one is there"), 100);
    // Without any checkpoint, too.
    check(&append(&fixture.empty(), 2000).await, 2000);
}

#[tokio::test]
async fn corruption_is_reported_with_file_and_byte() {
    let fixture = Fixture::new();
    let archive = append(&append(&fixture.empty(), 1500).await, 4).await;
    let manifest = ArchiveManifest::decode(archive.manifest()).expect("a manifest");
    let sealed = manifest.sealed[1];
    let tail = manifest.tail;
    let path = archive.dir.path(sealed.name());
    let reader = archive.dir.open(sealed.name()).expect("a segment");
    let (start, end) = sealed.locate(&archive.dir, &reader, sealed.first + 5).expect("a place");
    let locations = sealed.locations_start(&reader).expect("places");
    assert!(end > start && locations > end);

    flip(&path, 20);
    let error = fixture.open(&archive.manifest()).expect_err("its head is corrupt");
    assert!(error.to_string().contains(&format!("{} is corrupt at byte 0", path.display())));
    assert_eq!(fixture.errors(&archive), [error.to_string()]);
    flip(&path, 20);

    for at in [start + 1, locations + 9] {
        flip(&path, at);
        let opened = fixture.open(&archive.manifest()).expect("only heads and the tail are read");
        let error = opened.read(Offset(sealed.first + 5)).expect_err("corrupt").to_string();
        let frame = if at > locations { locations } else { start };
        let expected = format!("{} is corrupt at byte {frame}", path.display());
        assert!(error.contains(&expected), "{error}");
        let errors = fixture.errors(&archive);
        assert!(errors.len() == 1 && errors[0].contains(&expected), "{errors:?}");
        flip(&path, at);
    }
    let mut stream = archive.records_after(Offset(sealed.first));
    flip(&path, start + 30);
    assert_eq!(stream.by_ref().take_while(Result::is_ok).count(), 4);
    assert!(stream.next().is_none(), "nothing follows an error");
    flip(&path, start + 30);

    let path = archive.dir.path(SegmentName::original(tail.first));
    flip(&path, tail.end - 16);
    let error = fixture.open(&archive.manifest()).expect_err("its tail is corrupt").to_string();
    assert!(error.contains(&format!("{} is corrupt at byte", path.display())), "{error}");
    assert_eq!(fixture.errors(&archive), [error]);
    flip(&path, tail.end - 16);
    assert_eq!(fixture.errors(&archive), [""; 0]);

    let file = Disk.open(&path, Open::Write).expect("a file");
    file.set_len(tail.end - 8).expect("cut");
    let error = fixture.open(&archive.manifest()).expect_err("its tail is cut off").to_string();
    assert!(error.contains(&format!("{} is corrupt at byte", path.display())), "{error}");
    let path = archive.dir.path(sealed.name());
    Disk.remove(&path).expect("removed");
    let error = fixture.open(&archive.manifest()).expect_err("a segment is missing");
    assert!(error.is_not_found() && error.to_string().contains(&path.display().to_string()));
    assert_eq!(fixture.errors(&archive).len(), 2);
}

#[tokio::test]
async fn verification_detects_flipped_bits() {
    let fixture = Fixture::new();
    let mut archive = fixture.empty();
    while archive.sealed.is_empty() {
        archive = append(&archive, 300).await;
    }
    let sealed = archive.sealed[0];
    let path = archive.dir.path(sealed.name());
    let mut unnoticed = 0;
    // A prime step covers every kind of frame in reasonable time.
    for at in (0..sealed.length).step_by(97) {
        flip(&path, at);
        unnoticed += u64::from(fixture.errors(&archive).is_empty());
        flip(&path, at);
    }
    // Padding and the synced position of a batch are not verified.
    assert!(unnoticed < sealed.length / 97 / 10, "{unnoticed} of {}", sealed.length / 97);
}

#[tokio::test]
async fn archive_is_unchanged_after_a_full_disk() {
    let disk = Arc::new(FullDisk::new(u64::MAX));
    let fixture = Fixture { dir: tempfile::tempdir().expect("a directory"), files: disk.clone() };
    let mut archive = append(&fixture.empty(), 50).await;
    let mut rejected = 0;
    let plain = (100..120_000).step_by(13_001).map(|bytes| (bytes, Form::Plain));
    for (bytes, form) in plain.chain([(100, Form::Blocks), (7_000, Form::Blocks)]) {
        disk.set_room(bytes);
        let last = archive.last().0;
        let records = (last + 1..=last + 1200).map(record);
        match try_append(&archive, records, form).await {
            Ok(_) => {}
            Err(error) => {
                assert!(error.is_full(), "{error}");
                rejected += 1;
            }
        }
        check(&archive, last);
        check(&fixture.open(&archive.manifest()).expect("opened"), last);
        disk.set_room(u64::MAX);
        archive = append(&archive, 400).await;
        check(&archive, last + 400);
    }
    assert!(rejected > 3);
    assert_eq!(fixture.errors(&archive), [""; 0]);
}
