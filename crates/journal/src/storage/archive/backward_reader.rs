//! Reads records from newer to older ones, and coalesces the reads of nearby records.

use bytes::Bytes;
use catga_core::Offset;

use super::Archive;
use super::segment_verifier::record;
use crate::storage::segment::{SegmentError, SegmentReader};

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
}

/// The bytes of one segment that were read last.
#[derive(Debug)]
struct Window {
    /// The first offset of the segment.
    first: u64,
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
        Self { archive, window: None }
    }

    #[cfg(test)]
    pub(super) fn window_bytes(&self) -> usize {
        self.window.as_ref().map_or(0, |window| window.bytes.len())
    }

    /// As [`Archive::read`]. The checksum of each record is verified when it is returned.
    pub(crate) fn read(&mut self, Offset(offset): Offset) -> Result<Bytes, SegmentError> {
        let Archive { dir, tail, .. } = self.archive;
        let sealed = self.archive.sealed_with(offset);
        let first = sealed.map_or(tail.first, |sealed| sealed.first);
        let mut read = || {
            let mut window = match self.window.take().filter(|window| window.first == first) {
                Some(window) => window,
                None => {
                    let reader = match sealed {
                        Some(sealed) => dir.sealed(sealed.name())?,
                        None => tail.reader(dir)?.clone(),
                    };
                    Window { first, reader, start: 0, bytes: Bytes::new(), last: 0, run_start: 0 }
                }
            };
            let (at, end) = match sealed {
                Some(sealed) => sealed.locate(dir, &window.reader, offset)?,
                None => tail.locate(offset).ok_or_else(|| dir.no_record())?,
            };
            let bytes = window.read(offset, at, end);
            self.window = Some(window);
            bytes
        };
        read().inspect_err(|error| _ = dir.report_if_corrupt(first, error))
    }
}

impl Window {
    /// Reads the record `offset`, which is between `at` and `end` in the file.
    fn read(&mut self, offset: u64, at: u64, end: u64) -> Result<Bytes, SegmentError> {
        if !(at..=at + CLOSE_BYTES).contains(&self.last) {
            self.run_start = at;
        }
        self.last = at;
        if at < self.start || end > self.start + self.bytes.len() as u64 {
            let start = at.saturating_sub((self.run_start - at).min(WINDOW_BYTES));
            let mut bytes = vec![0; (end - start) as usize];
            self.reader.fill(&mut bytes, start)?;
            (self.start, self.bytes) = (start, bytes.into());
        }
        let bytes = self.bytes.slice((at - self.start) as usize..(end - self.start) as usize);
        record(&self.reader, self.reader.parse(at, &bytes)?, offset)
    }
}
