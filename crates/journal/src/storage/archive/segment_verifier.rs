use std::ops::Range;

use bytes::Bytes;

use super::block::{Block, BlockHead};
use super::locations::LOCATIONS_PER_FRAME;
use super::tail::TailSegment;
use super::{BLOCK, LOCATIONS, RECORD};
use crate::storage::rolling_hash::extend_hash;
use crate::storage::segment::{Frame, Scan, SegmentError, SegmentReader, Tail};

/// Verifies a segment record by record, down to the last byte.
#[derive(Debug)]
pub(super) struct SegmentVerifier {
    /// The records that were read so far.
    pub(super) read: TailSegment,
    /// The block that was read last, and its bytes in the file.
    block: Option<(Block, Range<u64>)>,
}

impl SegmentVerifier {
    pub(super) fn new(first: u64) -> Self {
        Self { read: TailSegment::new(first), block: None }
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
        if self.read.ends_within_block {
            return self.next_in_block(reader).map(|()| true);
        }
        let Some(frame) = scan.next()? else { return Ok(false) };
        self.first_in(reader, frame).map(|()| true)
    }

    /// Reads the first record of `frame`.
    fn first_in(&mut self, reader: &SegmentReader, frame: Frame) -> Result<(), SegmentError> {
        if frame.kind == BLOCK && frame.position == self.next() {
            self.block = Some((Block::read(reader, &frame)?, frame.at..frame.end()));
            return self.next_in_block(reader);
        }
        let at = frame.at;
        let bytes = record(reader, frame, self.next())?;
        self.read.push_plain(at, &bytes);
        Ok(())
    }

    fn next_in_block(&mut self, reader: &SegmentReader) -> Result<(), SegmentError> {
        let (block, frame) = self.block.as_ref().expect("a block has been read");
        let record = block.record(self.next()).expect("the block has further records");
        let is_last = self.next() == block.head.last();
        if is_last && extend_hash(self.read.hash, record) != block.head.hash {
            return Err(reader.corrupt(frame.start, "a block states a wrong hash"));
        }
        self.read.push(frame.clone(), record);
        self.read.ends_within_block = !is_last;
        Ok(())
    }

    /// As [`read_to`](Self::read_to), but believes what a block with a right checksum states about its records.
    pub(super) fn skim_to(
        &mut self,
        reader: &SegmentReader,
        scan: &mut Scan,
        last: u64,
    ) -> Result<(), SegmentError> {
        while self.next() <= last && !self.read.ends_within_block {
            let frame = scan.expect_next()?;
            match BlockHead::of(&frame)
                .filter(|head| head.first == self.next() && head.last() <= last)
            {
                Some(head) => self.read.push_block(frame.at..frame.end(), &head),
                None => self.first_in(reader, frame)?,
            }
        }
        self.read_to(reader, scan, last)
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
        if self.read.ends_within_block {
            return Err(reader.corrupt(self.read.end, "unexpected record"));
        }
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
