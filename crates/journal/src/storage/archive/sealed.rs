use super::LOCATIONS;
use super::locations::{
    LOCATIONS_PER_FRAME, all_locations_bytes, location_in, locations_frame_bytes,
};
use super::segment_dir::{SegmentDir, SegmentName};
use super::segment_verifier::SegmentVerifier;
use crate::storage::segment::{SegmentError, SegmentReader, frame_bytes};

/// A sealed segment, as it is held in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SealedSegment {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The size of the file. It differs between nodes, which write the records in batches of their
    /// own, and changes when the file is [compressed](super::compress).
    pub(crate) length: u64,
    /// The hash over its records, which is the same on all nodes.
    pub(crate) hash: u64,
    /// See [`SegmentName::generation`].
    pub(crate) generation: u64,
}

impl SealedSegment {
    pub(crate) fn name(&self) -> SegmentName {
        SegmentName { first: self.first, generation: self.generation }
    }

    pub(crate) fn count(&self) -> u64 {
        self.last - self.first + 1
    }

    /// The start of the frames of locations, after which only the seal follows.
    pub(super) fn locations_start(&self, reader: &SegmentReader) -> Result<u64, SegmentError> {
        let behind = all_locations_bytes(self.count()) + frame_bytes(0);
        let at = self.length.checked_sub(behind).filter(|at| *at >= reader.start());
        at.ok_or_else(|| reader.corrupt(self.length, "the file is too short for its records"))
    }

    /// Checks the header and the length, and returns the segment with its actual length. If that
    /// differs, the file may have been compressed since. Otherwise all of it is read: it may be another node's copy.
    pub(super) fn check(&self, dir: &SegmentDir) -> Result<Self, SegmentError> {
        let reader = dir.open(self.name())?;
        let length = reader.len()?;
        let this = Self { length, ..*self };
        if length != self.length
            && !self.is_compressed(&reader)?
            && this.read_through(&reader).is_err()
        {
            let at = length.min(self.length);
            return Err(reader.corrupt(at, "its length differs from that of the checkpoint"));
        }
        this.locations_start(&reader).map(|_| this)
    }

    /// True if the seal of the file says that it has these records, and that compressing it would gain little.
    pub(super) fn is_compressed(&self, reader: &SegmentReader) -> Result<bool, SegmentError> {
        Ok(reader.seal_note()? == Some(compressed_note(self.hash)))
    }

    /// Opens the file for reads, and returns the segment with the length of that file.
    pub(super) fn open(&self, dir: &SegmentDir) -> Result<(Self, SegmentReader), SegmentError> {
        let (reader, length) = dir.sealed(self.name())?;
        Ok((Self { length, ..*self }, reader))
    }

    /// Verifies the whole file.
    pub(super) fn read_through(&self, reader: &SegmentReader) -> Result<(), SegmentError> {
        let mut verifier = SegmentVerifier::new(self.first);
        let mut scan = reader.scan();
        verifier.read_to(reader, &mut scan, self.last)?;
        verifier.check_hash(reader, self.hash)?;
        let length = if self.is_compressed(reader)? { reader.len()? } else { self.length };
        verifier.check_end(reader, scan, length)
    }

    /// The start of the frame with the record at `offset`, and an upper bound for its end. The segment and `reader`
    /// are those from [`open`](Self::open).
    pub(super) fn locate(
        &self,
        dir: &SegmentDir,
        reader: &SegmentReader,
        offset: u64,
    ) -> Result<(u64, u64), SegmentError> {
        let index = offset - self.first;
        let before = index / LOCATIONS_PER_FRAME * LOCATIONS_PER_FRAME;
        let at = self.locations_start(reader)? + all_locations_bytes(before);
        let wrong = || reader.corrupt(at, "the locations of its records are wrong");
        let payload = dir.locations((self.name(), self.length, before), || {
            let bytes = locations_frame_bytes((self.count() - before).min(LOCATIONS_PER_FRAME));
            let frame = reader.read_within(at, bytes as usize)?;
            let own = frame.kind == LOCATIONS && frame.position == self.first + before;
            if own { Ok(frame.payload) } else { Err(wrong()) }
        })?;
        location_in(&payload, index - before).filter(|(_, end)| *end <= at).ok_or_else(wrong)
    }
}

/// The note in the seal of a compressed file whose records have `hash`. Other files have zero there.
pub(super) fn compressed_note(hash: u64) -> u64 {
    hash | 1
}
