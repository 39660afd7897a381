//! Reads records from newer to older ones, and coalesces the reads of nearby records.

use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::Offset;

use super::block::Block;
use super::segment_verifier::record;
use super::{Archive, BLOCK, SealedSegment};
use crate::storage::segment::{Frame, SegmentError, SegmentReader};

/// Two records are close if their starts are at most this many bytes apart. Copying more costs as much as another
/// read.
const CLOSE_BYTES: u64 = 4 << 10;

/// The maximum read-ahead, in bytes before a record.
const WINDOW_BYTES: u64 = 64 << 10;

/// Reads backwards with adaptive read-ahead, as large as the current run of close records. The reads of a dense stream
/// double in size. A sparse stream gets no read-ahead.
#[derive(Debug)]
pub(crate) struct BackwardReader<'a> {
    archive: &'a Archive,
    window: Option<Window>,
    /// The block that was read last.
    block: Option<Arc<Block>>,
}

/// The bytes of one segment that were read last.
#[derive(Debug)]
struct Window {
    /// The first offset of the segment.
    first: u64,
    /// None for the tail.
    sealed: Option<SealedSegment>,
    reader: SegmentReader,
    start: u64,
    bytes: Bytes,
    /// The start of the record that was read last.
    last: u64,
    /// The start of the first record read in the current run of close records.
    run_start: u64,
}

impl<'a> BackwardReader<'a> {
    pub(crate) fn new(archive: &'a Archive) -> Self {
        Self { archive, window: None, block: None }
    }

    #[cfg(test)]
    pub(super) fn window_bytes(&self) -> usize {
        self.window.as_ref().map_or(0, |window| window.bytes.len())
    }

    /// As [`Archive::read`]. The checksum of each record is verified when it is returned.
    pub(crate) fn read(&mut self, Offset(offset): Offset) -> Result<Bytes, SegmentError> {
        if let Some(record) = self.in_block(offset) {
            return Ok(record);
        }
        let Archive { dir, tail, .. } = self.archive;
        let sealed = self.archive.sealed_with(offset);
        let first = sealed.map_or(tail.first, |sealed| sealed.first);
        let mut read = || {
            let window = match self.window.take().filter(|window| window.first == first) {
                Some(window) => window,
                None => match sealed {
                    Some(sealed) => sealed
                        .open(dir)
                        .map(|(segment, reader)| Window::new(Some(segment), reader))?,
                    None => Window::new(None, tail.reader(dir)?.clone()),
                },
            };
            let window = self.window.insert(window);
            let (at, end) = match window.sealed {
                Some(sealed) => sealed.locate(dir, &window.reader, offset)?,
                None => tail.locate(offset).ok_or_else(|| dir.no_record())?,
            };
            let frame = window.read(at, end)?;
            if frame.kind == BLOCK
                && let Some(record) =
                    self.block.insert(dir.block(&window.reader, &frame)?).copy(offset)
            {
                return Ok(record);
            }
            record(&window.reader, frame, offset)
        };
        read().inspect_err(|error| _ = dir.report_if_corrupt(first, error))
    }

    fn in_block(&self, offset: u64) -> Option<Bytes> {
        // The archive may end within the block.
        if offset > self.archive.tail.last() {
            return None;
        }
        self.block.as_ref()?.copy(offset)
    }
}

impl Window {
    fn new(sealed: Option<SealedSegment>, reader: SegmentReader) -> Self {
        let first = reader.head().first;
        Self { first, sealed, reader, start: 0, bytes: Bytes::new(), last: 0, run_start: 0 }
    }

    /// Reads the frame that is between `at` and `end` in the file.
    fn read(&mut self, at: u64, end: u64) -> Result<Frame, SegmentError> {
        if !(at..=at + CLOSE_BYTES).contains(&self.last) {
            self.run_start = at;
        }
        self.last = at;
        if at < self.start || end > self.start + self.bytes.len() as u64 {
            let start = at.saturating_sub((self.run_start - at).min(WINDOW_BYTES));
            let mut bytes = vec![0; (end - start) as usize];
            self.reader.fill(&mut bytes, start)?;
            self.start = start;
            self.bytes = bytes.into();
        }
        let bytes = self.bytes.slice((at - self.start) as usize..(end - self.start) as usize);
        self.reader.parse(at, &bytes)
    }
}
