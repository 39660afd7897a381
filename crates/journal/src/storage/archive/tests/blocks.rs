//! Segments with compressed blocks.

use super::super::block::{BLOCK_BYTES, BLOCK_BYTES_MAX};
use super::*;

async fn compress_all(mut archive: Archive) -> Archive {
    for sealed in archive.segments().sealed {
        let compressed = archive.compress(&sealed, &|| true).await.expect("compressed");
        archive = archive.exchange(&compressed).expect("exchanged");
    }
    archive
}

fn are_compressed(archive: &Archive) -> Vec<bool> {
    archive.sealed.iter().map(|it| archive.is_compressed(it).expect("a seal")).collect()
}

#[tokio::test]
async fn both_forms_mix_and_give_the_same_segments() {
    let plain = Fixture::new();
    let mixed = Fixture::new();
    let mut random = Random::new(1);
    let mut values = vec![mixed.empty()];
    for step in 0..14 {
        let form = if step % 3 == 0 { Form::Plain } else { Form::Blocks };
        let opened = mixed.open(&values[step].manifest()).expect("opened");
        values.push(append_as(&opened, random.below(400) as u64, form).await);
    }
    for archive in &values {
        check(archive, archive.last().0);
        assert_eq!(mixed.errors(archive), [""; 0]);
    }
    let expected = append(&plain.empty(), values[14].last().0).await;
    assert_eq!(segments(&values[14]), segments(&expected));
}

#[tokio::test]
async fn only_segments_of_small_appends_need_a_second_compression() {
    let large = Fixture::new();
    let small = Fixture::new();
    let at_once = append_as(&large.empty(), 1500, Form::Blocks).await;
    assert_eq!(are_compressed(&at_once), [true; 2]);
    assert!(at_once.tail.end < at_once.tail.record_bytes / 3, "the tail is compressed too");
    let mut archive = small.empty();
    for _ in 0..15 {
        archive = append_as(&archive, 100, Form::Blocks).await;
    }
    assert_eq!(are_compressed(&archive), [false; 2]);
    assert_eq!(compress_all(archive).await.sealed, at_once.sealed);
}

#[tokio::test]
async fn readers_and_manifests_from_before_a_compression_stay_valid() {
    let fixture = Fixture::new();
    let oldest = append(&fixture.empty(), 300).await;
    let plain = append(&oldest, 1400).await;
    check(&plain, 1700);
    let compressed = compress_all(plain.clone()).await;
    assert!(compressed.sealed[0].length < plain.sealed[0].length / 3 && fixture.names().len() == 4);
    for archive in [&oldest, &plain, &compressed] {
        check(archive, archive.last().0);
        archive.read_segment(1).expect("the scrub finds nothing");
        check(&fixture.open(&archive.manifest()).expect("opened"), archive.last().0);
        assert_eq!(fixture.errors(archive), [""; 0]);
    }
    // A restored journal goes on with other records than those that the block has.
    let opened = fixture.open(&oldest.manifest()).expect("opened");
    assert!(opened.ends_within_block());
    let other = Bytes::from_static(b"another record");
    let next = opened.append([Ok(other.clone())].into_iter()).await.expect("appended");
    let next = fixture.open(&next.manifest()).expect("opened");
    let read = [300, 301].map(|offset| next.read(Offset(offset)).expect("a record"));
    assert_eq!(read, [record(300), other]);
    assert_eq!(fixture.errors(&next), [""; 0]);
}

#[tokio::test]
async fn records_of_any_size_are_read() {
    let fixture = Fixture::new();
    let sizes = [9, BLOCK_BYTES - 24, 0, BLOCK_BYTES, 9, BLOCK_BYTES_MAX - 24, 9, BLOCK_BYTES_MAX];
    let sizes = sizes.into_iter().chain([0; 2000]);
    let records = Vec::from_iter(sizes.map(|size| Bytes::from(vec![7; size as usize])));
    let archive = fixture.empty().append(records.iter().cloned().map(Ok)).await;
    let archive = fixture.open(&archive.expect("appended").manifest()).expect("opened");
    let scanned = archive.records_after(Offset::ZERO).map(|next| next.expect("a record").1);
    assert!(scanned.eq(records.iter().cloned()));
    for (offset, expected) in (1..).zip(&records) {
        assert!(archive.read(Offset(offset)).expect("a record") == *expected, "{offset}");
    }
    assert_eq!(are_compressed(&archive), [true; 3]);
    assert_eq!(fixture.errors(&archive), [""; 0]);
}

#[tokio::test]
async fn a_corrupt_block_fails_alone_and_a_page_of_one_record_reads_no_further() {
    let fixture = Fixture::new();
    let archive = append_as(&fixture.empty(), 500, Form::Blocks).await;
    let path = SegmentName::original(1).path(&fixture.dir());
    let block = archive.tail.locate(300);
    let (at, _) = block.expect("it is in the tail");
    flip(&path, at + 60);
    for offset in 1..=500 {
        assert_eq!(archive.read(Offset(offset)).is_err(), archive.tail.locate(offset) == block);
    }
    assert!(fixture.open(&archive.manifest()).is_err() && fixture.errors(&archive).len() == 1);
    Disk.open(&path, Open::Write).expect("a file").set_len(at).expect("cut");
    let first = archive.records_after(Offset(9)).next().expect("a record");
    assert_eq!(first.expect("its block is whole"), (Offset(10), record(10)));
}
