use bytes::Bytes;
use catga_core::Offset;

use super::Archive;
use super::segment_verifier::record;
use crate::storage::rolling_hash::extend_hash;
use crate::storage::segment::{Scan, SegmentError, SegmentReader};

/// Iterates over records across segments.
#[derive(Debug)]
pub(super) struct RecordIter {
    archive: Archive,
    next: u64,
    /// The open segment, and the offset of its last record.
    segment: Option<(SegmentReader, Scan, u64)>,
    /// Ends the iteration after an error, so that no record is skipped silently.
    failed: bool,
}

impl RecordIter {
    pub(super) fn new(archive: Archive, next: u64) -> Self {
        Self { archive, next: next.max(1), segment: None, failed: false }
    }

    fn open_segment(&self) -> Result<(SegmentReader, Scan, u64), SegmentError> {
        let Archive { dir, tail, .. } = &self.archive;
        let (reader, at, end, last) = match self.archive.sealed_with(self.next) {
            Some(sealed) => {
                let reader = dir.sealed(sealed.name())?;
                let (at, _) = sealed.locate(dir, &reader, self.next)?;
                let end = sealed.locations_start(&reader)?;
                (reader, at, end, sealed.last)
            }
            None => {
                let reader = tail.reader(dir)?.clone();
                let (at, _) = tail.locate(self.next).ok_or_else(|| dir.no_record())?;
                (reader, at, tail.end, tail.last())
            }
        };
        let scan = reader.scan_between(at, end);
        Ok((reader, scan, last))
    }

    fn step(&mut self) -> Result<(Offset, Bytes), SegmentError> {
        let (reader, mut scan, last) = match self.segment.take() {
            Some(segment) => segment,
            None => self.open_segment()?,
        };
        let frame = scan.expect_next()?;
        let bytes = record(&reader, frame, self.next)?;
        let offset = Offset(self.next);
        if self.next < last {
            self.segment = Some((reader, scan, last));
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

/// Passes the records `first` to `last` of one segment file to `each`. Stops and returns false if `each` returns
/// false. Verifies the records against `hash` after the last one.
pub(crate) fn read_segment(
    reader: &SegmentReader,
    (first, last): (u64, u64),
    hash: u64,
    each: &mut dyn FnMut(Offset, Bytes) -> Result<bool, SegmentError>,
) -> Result<bool, SegmentError> {
    let (mut scan, mut found) = (reader.scan(), 0);
    for offset in first..=last {
        let frame = scan.expect_next()?;
        let bytes = record(reader, frame, offset)?;
        found = extend_hash(found, &bytes);
        if !each(Offset(offset), bytes)? {
            return Ok(false);
        }
    }
    if found != hash {
        return Err(
            reader.corrupt(scan.at(), "the hash of its records differs from the manifest's")
        );
    }
    Ok(true)
}
