use bytes::Bytes;
use catga_vocabulary::Offset;

use super::block::Block;
use super::segment_verifier::{SegmentVerifier, record};
use super::{Archive, BLOCK, TailState};
use crate::storage::rolling_hash::extend_hash;
use crate::storage::segment::{Scan, SegmentError, SegmentReader};

/// Iterates over records across segments.
#[derive(Debug)]
pub(super) struct RecordIter {
    archive: Archive,
    next: u64,
    /// The open segment, and the offset of its last record.
    segment: Option<(RecordScan, u64)>,
    /// Ends the iteration after an error, so that no record is skipped silently.
    failed: bool,
}

impl RecordIter {
    pub(super) fn new(archive: Archive, next: u64) -> Self {
        Self { archive, next: next.max(1), segment: None, failed: false }
    }

    fn open_segment(&self) -> Result<(RecordScan, u64), SegmentError> {
        let Archive { dir, tail, .. } = &self.archive;
        let (reader, (at, frame_end), end, last) = match self.archive.sealed_with(self.next) {
            Some(sealed) => {
                let (sealed, reader) = sealed.open(dir)?;
                let frame = sealed.locate(dir, &reader, self.next)?;
                let end = sealed.locations_start(&reader)?;
                (reader, frame, end, sealed.last)
            }
            None => {
                let reader = tail.reader(dir)?.clone();
                let frame = tail.locate(self.next).ok_or_else(|| dir.no_record())?;
                (reader, frame, tail.end, tail.last())
            }
        };
        let scan = reader.scan_between(at, end).beginning_with((frame_end - at) as usize);
        Ok((RecordScan { reader, scan, block: None }, last))
    }

    fn step(&mut self) -> Result<(Offset, Bytes), SegmentError> {
        let (scan, last) = match &mut self.segment {
            Some(segment) => segment,
            None => {
                let segment = self.open_segment()?;
                self.segment.insert(segment)
            }
        };
        let offset = Offset(self.next);
        let bytes = scan.read(self.next)?;
        if self.next == *last {
            self.segment = None;
        }
        self.next += 1;
        Ok((offset, bytes))
    }
}

impl Iterator for RecordIter {
    type Item = Result<(Offset, Bytes), SegmentError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.next > self.archive.tail.last() {
            return None;
        }
        let next = self.next;
        let step = self.step();
        if let Err(error) = &step {
            self.failed = true;
            let Archive { dir, tail, .. } = &self.archive;
            let first = self.archive.sealed_with(next).map_or(tail.first, |sealed| sealed.first);
            dir.report_if_corrupt(first, error);
        }
        Some(step)
    }
}

/// Reads consecutive records of one file.
#[derive(Debug)]
struct RecordScan {
    reader: SegmentReader,
    scan: Scan,
    /// The block that was read last.
    block: Option<Block>,
}

impl RecordScan {
    /// The record at `offset`, which is in the last block or in the next frame.
    fn read(&mut self, offset: u64) -> Result<Bytes, SegmentError> {
        if let Some(record) = self.block.as_ref().and_then(|block| block.record(offset)) {
            return Ok(record.clone());
        }
        let frame = self.scan.expect_next()?;
        if frame.kind == BLOCK
            && let Some(record) =
                self.block.insert(Block::read(&self.reader, &frame)?).record(offset)
        {
            return Ok(record.clone());
        }
        record(&self.reader, frame, offset)
    }
}

/// Passes the records `first` to `last` of one segment file to `each`. Stops and returns false if `each` returns
/// false. Verifies the records against `hash` after the last one.
pub(crate) fn read_segment(
    reader: &SegmentReader,
    (first, last): (u64, u64),
    hash: u64,
    each: &mut dyn FnMut(Offset, Bytes) -> Result<bool, SegmentError>,
) -> Result<bool, SegmentError> {
    let mut records = RecordScan { reader: reader.clone(), scan: reader.scan(), block: None };
    let mut found = 0;
    for offset in first..=last {
        let bytes = records.read(offset)?;
        found = extend_hash(found, &bytes);
        if !each(Offset(offset), bytes)? {
            return Ok(false);
        }
    }
    if found != hash {
        return Err(reader
            .corrupt(records.scan.at(), "the hash of its records differs from the manifest's"));
    }
    Ok(true)
}

/// True if the bytes of a tail segment between the ends of `from` and `to` have the records between them. Reads nothing
/// before these bytes.
pub(crate) fn continues_tail(
    reader: &SegmentReader,
    from: &TailState,
    to: &TailState,
) -> Result<bool, SegmentError> {
    let mut scan = reader.scan_between(from.end, to.end);
    let mut verifier = SegmentVerifier::new(from.last + 1);
    verifier.read.hash = from.hash;
    verifier.read.end = from.end;
    verifier.read_to(reader, &mut scan, to.last)?;
    Ok(TailState { first: from.first, ..verifier.read.state() } == *to)
}
