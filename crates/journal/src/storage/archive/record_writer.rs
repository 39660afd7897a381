//! Writes the records of one segment, in [blocks](super::block). A large record, and each of the few that end an
//! append, gets a frame of its own. Segments from before engine version 6 have only such frames.

use std::path::Path;

use bytes::Bytes;
use catga_host::Files;
use catga_vocabulary::payload_hash;

use super::block::{BLOCK_BYTES, BLOCK_BYTES_MAX, BlockEncoder};
use super::locations::LOCATIONS_PER_FRAME;
use super::sealed::{SealedSegment, compressed_note};
use super::tail::TailSegment;
use super::{BLOCK, LOCATIONS, RECORD};
use crate::storage::segment::{
    AtPath, FileKind, Head, SYNC_BYTES, SegmentError, SegmentWriter, frame_bytes,
};

/// The smallest size that can be allocated for a new file.
const HEADER_BYTES: u64 = 64;

/// A file counts as compressed if at most `1 / LOOSE_PART` of it is records that could be in blocks.
const LOOSE_PART: u64 = 16;

#[cfg(test)]
thread_local! {
    /// Makes the segments of a test like those from before engine version 6, which must stay readable.
    pub(crate) static WRITES_PLAIN: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

pub(super) struct RecordWriter {
    file: SegmentWriter,
    /// The records that are in frames.
    framed: TailSegment,
    /// The records of the next block.
    pending: Vec<Bytes>,
    pending_bytes: u64,
    encoder: BlockEncoder,
}

impl RecordWriter {
    /// Creates the file of a segment that will begin with `record`, at the offset `first`.
    pub(super) fn create(
        files: &dyn Files,
        path: &Path,
        first: u64,
        record: &[u8],
    ) -> Result<Self, SegmentError> {
        // Derived from the first record, so that the frames of another history do not pass the
        // checksum.
        let head = Head { kind: FileKind::History, first, salt: payload_hash(record), note: 0 };
        // No space is reserved: a write that finds the disk full is retried as a whole.
        let file = SegmentWriter::create(files, path, head, HEADER_BYTES)?;
        let mut framed = TailSegment::new(first);
        framed.reader = Some(file.reader().clone());
        Ok(Self::after(framed, file))
    }

    /// Continues `file`, which ends with the records of `framed`.
    pub(super) fn after(framed: TailSegment, file: SegmentWriter) -> Self {
        let (pending, encoder) = Default::default();
        Self { file, framed, pending, pending_bytes: 0, encoder }
    }

    /// See [`TailSegment::record_bytes`].
    pub(super) fn record_bytes(&self) -> u64 {
        self.framed.record_bytes + self.pending_bytes
    }

    pub(super) async fn push(&mut self, record: Bytes) -> Result<(), SegmentError> {
        let bytes = frame_bytes(record.len());
        if self.pending_bytes + bytes > BLOCK_BYTES {
            self.push_block()?;
        }
        let is_plain = bytes > BLOCK_BYTES_MAX;
        #[cfg(test)]
        let is_plain = is_plain || WRITES_PLAIN.get();
        if is_plain {
            self.push_plain(&record);
        } else {
            self.pending.push(record);
            self.pending_bytes += bytes;
        }
        if self.framed.end >= self.file.end() + SYNC_BYTES {
            self.file.commit().await?;
        }
        Ok(())
    }

    /// Syncs the file, to which more records may be appended later.
    pub(super) async fn pause(mut self) -> Result<TailSegment, SegmentError> {
        if self.pending_bytes >= BLOCK_BYTES / 2 {
            self.push_block()?;
        }
        // Fewer records would compress badly. If such add up, the segment is compressed again once it is sealed.
        for record in std::mem::take(&mut self.pending) {
            self.push_plain(&record);
        }
        self.file.commit().await?;
        Ok(self.framed)
    }

    /// Ends the file with the locations of its records and the seal, and syncs it.
    pub(super) async fn seal(mut self) -> Result<SealedSegment, SegmentError> {
        self.push_block()?;
        let Self { mut file, framed, .. } = self;
        file.write()?;
        let mut first = framed.first;
        for payload in framed.locations.frames(framed.end) {
            file.push(LOCATIONS, first, &[&payload]);
            first += LOCATIONS_PER_FRAME;
        }
        let first = framed.first;
        let last = framed.last();
        let hash = framed.hash;
        let is_compressed = framed.loose_bytes <= framed.end / LOOSE_PART;
        file.seal_noted(if is_compressed { compressed_note(hash) } else { 0 });
        file.commit().await?;
        Ok(SealedSegment { first, last, length: file.end(), hash, generation: 0 })
    }

    fn push_plain(&mut self, record: &[u8]) {
        let at = self.file.push(RECORD, self.framed.last() + 1, &[record]);
        self.framed.push_plain(at, record);
    }

    /// Adds the pending records as a block.
    fn push_block(&mut self) -> Result<(), SegmentError> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let encoded = self.encoder.encode(self.framed.last() + 1, self.framed.hash, &self.pending);
        let (head, payload) = encoded.at(self.file.reader().path())?;
        let at = self.file.push(BLOCK, head.first, &[&payload]);
        self.framed.push_block(at..at + frame_bytes(payload.len()), &head);
        self.pending.clear();
        self.pending_bytes = 0;
        Ok(())
    }
}
