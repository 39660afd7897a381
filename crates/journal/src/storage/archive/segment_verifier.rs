use bytes::Bytes;

use super::locations::LOCATIONS_PER_FRAME;
use super::tail::TailSegment;
use super::{LOCATIONS, RECORD};
use crate::storage::segment::{Frame, Scan, SegmentError, SegmentReader, Tail};

/// Verifies a segment record by record, down to the last byte.
#[derive(Debug)]
pub(super) struct SegmentVerifier {
    /// The records that were read so far.
    pub(super) read: TailSegment,
}

impl SegmentVerifier {
    pub(super) fn new(first: u64) -> Self {
        Self { read: TailSegment::new(first) }
    }

    /// The offset of the next record.
    pub(super) fn next(&self) -> u64 {
        self.read.first + self.read.locations.len()
    }

    /// Reads the next record; false if there is no valid frame.
    pub(super) fn next_record(
        &mut self,
        reader: &SegmentReader,
        scan: &mut Scan,
    ) -> Result<bool, SegmentError> {
        let Some(frame) = scan.next()? else { return Ok(false) };
        let (at, bytes) = (frame.at, record(reader, frame, self.next())?);
        self.read.push(at, &bytes);
        Ok(true)
    }

    /// Reads up to the record at offset `last`.
    pub(super) fn read_to(
        &mut self,
        reader: &SegmentReader,
        scan: &mut Scan,
        last: u64,
    ) -> Result<(), SegmentError> {
        while self.next() <= last {
            if !self.next_record(reader, scan)? {
                return Err(scan.missing());
            }
        }
        Ok(())
    }

    pub(super) fn check_hash(&self, reader: &SegmentReader, hash: u64) -> Result<(), SegmentError> {
        if self.read.hash == hash {
            return Ok(());
        }
        Err(reader.corrupt(self.read.end, "the hash of its records differs from the checkpoint's"))
    }

    /// Verifies everything after the records of a sealed segment.
    pub(super) fn check_end(
        &self,
        reader: &SegmentReader,
        mut scan: Scan,
        length: u64,
    ) -> Result<(), SegmentError> {
        let mut next = self.read.first;
        for expected in self.read.locations.frames(self.read.end) {
            let frame = scan.expect_next()?;
            let is_it = frame.kind == LOCATIONS && frame.position == next;
            if !is_it || frame.payload != expected {
                return Err(reader.corrupt(frame.at, "the locations of its records are wrong"));
            }
            next += LOCATIONS_PER_FRAME;
        }
        let behind = scan.at();
        if let Some(frame) = scan.next()? {
            let what = if frame.kind == RECORD { "unexpected record" } else { "unexpected frame" };
            return Err(reader.corrupt(frame.at, what));
        }
        match scan.tail()? {
            Tail::Sealed { end } if end == length && reader.len()? == length => Ok(()),
            Tail::Sealed { end } => {
                Err(reader
                    .corrupt(end.min(length), "its length differs from that of the checkpoint"))
            }
            _ => Err(reader.corrupt(behind, "its seal is missing")),
        }
    }
}

/// Returns the payload of `frame`, if it is the record at `offset`.
pub(super) fn record(
    reader: &SegmentReader,
    frame: Frame,
    offset: u64,
) -> Result<Bytes, SegmentError> {
    if frame.kind != RECORD || frame.position != offset {
        return Err(reader.corrupt(frame.at, "it is not the expected record"));
    }
    Ok(frame.payload)
}
