use std::ops::Range;

use super::TailState;
use super::block::{BLOCK_BYTES_MAX, BlockHead};
use super::locations::RecordLocations;
use super::segment_dir::{SegmentDir, SegmentName};
use super::segment_verifier::SegmentVerifier;
use crate::storage::rolling_hash::extend_hash;
use crate::storage::segment::{SegmentError, SegmentReader, frame_bytes};

/// The last segment, to which records are appended.
#[derive(Clone, Debug)]
pub(super) struct TailSegment {
    pub(super) first: u64,
    /// The end of its last frame in the file; zero if there is no file. Later bytes belong to
    /// records that never became part of a checkpoint.
    pub(super) end: u64,
    /// The hash over its records.
    pub(super) hash: u64,
    /// The size that its records would have in frames of their own. It is equal on all nodes, and decides when the
    /// segment is sealed.
    pub(super) record_bytes: u64,
    /// The size of the frames whose records could be in blocks, and are not.
    pub(super) loose_bytes: u64,
    /// True if its last frame is a block that also has later records, as in a file that was compressed after the
    /// checkpoint, or on another node.
    pub(super) ends_within_block: bool,
    pub(super) locations: RecordLocations,
    pub(super) reader: Option<SegmentReader>,
    /// The last offset, if the file is corrupt. It can then neither be read nor appended to.
    corrupt_last: Option<u64>,
}

impl TailSegment {
    /// An empty tail, whose first record will be at `first`.
    pub(super) fn new(first: u64) -> Self {
        let locations = RecordLocations::default();
        Self {
            first,
            end: 0,
            hash: 0,
            record_bytes: 0,
            loose_bytes: 0,
            ends_within_block: false,
            locations,
            reader: None,
            corrupt_last: None,
        }
    }

    /// A tail whose file is corrupt.
    pub(super) fn corrupt(known: &TailState) -> Self {
        let TailState { first, last, end, hash } = *known;
        Self { end, hash, corrupt_last: Some(last), ..Self::new(first) }
    }

    pub(super) fn name(&self) -> SegmentName {
        SegmentName::original(self.first)
    }

    pub(super) fn is_corrupt(&self) -> bool {
        self.corrupt_last.is_some()
    }

    /// Reads the tail up to the last record in the manifest.
    ///
    /// The end in the manifest is not compared: a copy from another node has the records in other
    /// batches, so they end elsewhere. Such a copy may be here if the node stopped while it
    /// installed a snapshot.
    pub(super) fn open(dir: &SegmentDir, known: &TailState) -> Result<Self, SegmentError> {
        if known.end == 0 {
            return Ok(Self::new(known.first));
        }
        let reader = dir.open(SegmentName::original(known.first))?;
        let mut verifier = SegmentVerifier::new(known.first);
        verifier.skim_to(&reader, &mut reader.scan(), known.last)?;
        verifier.check_hash(&reader, known.hash)?;
        Ok(Self { reader: Some(reader), ..verifier.read })
    }

    /// Adds a record that is in the frame with the bytes `frame` of the file.
    pub(super) fn push(&mut self, frame: Range<u64>, record: &[u8]) {
        self.locations.push(frame.start);
        self.record_bytes += frame_bytes(record.len());
        self.hash = extend_hash(self.hash, record);
        self.end = frame.end;
    }

    /// Adds a record that has a frame of its own.
    pub(super) fn push_plain(&mut self, at: u64, record: &[u8]) {
        let bytes = frame_bytes(record.len());
        self.push(at..at + bytes, record);
        if bytes <= BLOCK_BYTES_MAX {
            self.loose_bytes += bytes;
        }
    }

    /// Adds all records of a block.
    pub(super) fn push_block(&mut self, frame: Range<u64>, head: &BlockHead) {
        (0..head.count).for_each(|_| self.locations.push(frame.start));
        self.record_bytes += head.record_bytes;
        self.hash = head.hash;
        self.end = frame.end;
    }

    /// The offset of its last record; one below `first` if it is empty.
    pub(super) fn last(&self) -> u64 {
        self.corrupt_last.unwrap_or(self.first - 1 + self.locations.len())
    }

    /// Its entry in a manifest.
    pub(super) fn state(&self) -> TailState {
        TailState { first: self.first, last: self.last(), end: self.end, hash: self.hash }
    }

    /// The start of the frame with the record at `offset`, and an upper bound for its end; none if there is no
    /// such record.
    pub(super) fn locate(&self, offset: u64) -> Option<(u64, u64)> {
        let index = offset.checked_sub(self.first)?;
        let at = self.locations.get(index)?;
        Some((at, self.locations.next_frame(index).unwrap_or(self.end)))
    }

    /// Fails if it is corrupt or empty.
    pub(super) fn reader(&self, dir: &SegmentDir) -> Result<&SegmentReader, SegmentError> {
        self.check(dir)?;
        self.reader.as_ref().ok_or_else(|| dir.no_record())
    }

    pub(super) fn check(&self, dir: &SegmentDir) -> Result<(), SegmentError> {
        if !self.is_corrupt() {
            return Ok(());
        }
        let what = "it is being requested from another node";
        Err(SegmentError::damaged(&dir.path(self.name()), 0, what))
    }
}
