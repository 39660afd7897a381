//! Verifies a history segment from another node while it is received.

use super::segment_verifier::SegmentVerifier;
use super::{SealedSegment, TailState};
use crate::storage::segment::{FileKind, SegmentError, SegmentReader};

#[derive(Clone, Copy, Debug)]
pub(crate) struct ExpectedSegment {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) hash: u64,
    /// The size of the file to be received.
    pub(crate) length: u64,
    pub(crate) is_sealed: bool,
    /// The last offset of this node's own part of the segment, and the hash up to there. The
    /// received segment must start with the same records.
    pub(crate) own: Option<(u64, u64)>,
}

impl ExpectedSegment {
    pub(crate) fn sealed(sealed: &SealedSegment) -> Self {
        let SealedSegment { first, last, length, hash, .. } = *sealed;
        Self { first, last, hash, length, is_sealed: true, own: None }
    }

    pub(crate) fn tail(tail: &TailState) -> Self {
        let TailState { first, last, end, hash } = *tail;
        Self { first, last, hash, length: end, is_sealed: false, own: None }
    }
}

/// The verified part of a segment that is being received.
#[derive(Debug)]
pub(crate) struct SegmentCheck {
    expected: ExpectedSegment,
    verifier: SegmentVerifier,
    /// The end of the last verified frame.
    verified: u64,
}

impl SegmentCheck {
    pub(crate) fn new(expected: ExpectedSegment) -> Self {
        Self { verifier: SegmentVerifier::new(expected.first), expected, verified: 0 }
    }

    /// A fresh check with the same expectations.
    pub(crate) fn restarted(&self) -> Self {
        Self::new(self.expected)
    }

    /// The end of the last verified frame.
    pub(crate) fn verified(&self) -> u64 {
        self.verified
    }

    /// Verifies the frames received since the last call, with `has` bytes received in total.
    ///
    /// # Errors
    /// When they differ from what is expected. A corrupt frame counts as incomplete until the whole
    /// file was received.
    pub(crate) fn advance(&mut self, reader: &SegmentReader, has: u64) -> Result<(), SegmentError> {
        let ExpectedSegment { first, last, hash, length, is_sealed, own } = self.expected;
        debug_assert!(reader.head().kind == FileKind::History, "SegmentReader::of checks the kind");
        if reader.head().first != first {
            let what = "its first offset is not the expected one";
            return Err(SegmentError::foreign(reader.path(), what));
        }
        let mut scan = reader.scan_received(self.verified, has);
        while self.verifier.next() <= last && self.verifier.next_record(reader, &mut scan)? {
            self.verified = scan.at();
            let has_own = own.is_some_and(|(own, _)| self.verifier.next() == own + 1);
            if has_own && own.is_some_and(|(_, hash)| self.verifier.read.hash != hash) {
                let what = "its records differ from this node's history";
                return Err(SegmentError::foreign(reader.path(), what));
            }
        }
        self.verified = scan.at();
        if has < length {
            return Ok(());
        }
        if self.verifier.next() <= last {
            return Err(scan.missing());
        }
        self.verifier.check_hash(reader, hash)?;
        if is_sealed {
            self.verifier.check_end(reader, reader.scan_from(self.verified), length)
        } else if self.verifier.read.end == length {
            Ok(())
        } else {
            Err(reader.corrupt(length, "its last record does not end at the file's end"))
        }
    }
}
