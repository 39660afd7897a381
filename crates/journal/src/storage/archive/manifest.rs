//! The manifest of an archive. All numbers are 64-bit little-endian: the number of sealed segments;
//! for each its first and last offset, length and hash; the first and last offset of the tail, its
//! end and its hash; for each compacted segment its first offset, its generation and two zeros.

use bytes::{Buf, Bytes};

use super::sealed::SealedSegment;
use crate::storage::numbers;

/// The segments of an archive, as a checkpoint records them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ArchiveManifest {
    /// Oldest first.
    pub(crate) sealed: Vec<SealedSegment>,
    pub(crate) tail: TailState,
}

/// The state of the tail segment at a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TailState {
    pub(crate) first: u64,
    /// One below `first` if there is no record.
    pub(crate) last: u64,
    /// The end of its last record in the file; zero if there is no file.
    pub(crate) end: u64,
    /// The hash over its records.
    pub(crate) hash: u64,
}

impl ArchiveManifest {
    pub(crate) fn encode(&self) -> Bytes {
        let mut rows = vec![self.sealed.len() as u64];
        for sealed in &self.sealed {
            rows.extend([sealed.first, sealed.last, sealed.length, sealed.hash]);
        }
        rows.extend([self.tail.first, self.tail.last, self.tail.end, self.tail.hash]);
        for compacted in self.sealed.iter().filter(|sealed| sealed.generation > 0) {
            rows.extend([compacted.first, compacted.generation, 0, 0]);
        }
        numbers::encode(&rows)
    }

    /// None if the bytes are not a manifest, or its offsets have gaps.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let count = usize::try_from(bytes.try_get_u64_le().ok()?).ok()?;
        let mut lines = Vec::new();
        while bytes.has_remaining() {
            lines.push(numbers::take::<4>(&mut bytes)?);
        }
        let (sealed, rest) = lines.split_at_checked(count)?;
        let (&[first, last, end, hash], compacted) = rest.split_first()?;
        let tail = TailState { first, last, end, hash };
        let mut compacted = compacted.iter().peekable();
        let sealed = sealed.iter().map(|&[first, last, length, hash]| {
            let own = compacted
                .next_if(|line| matches!(line, [own, 1..=u64::MAX, 0, 0] if *own == first));
            SealedSegment { first, last, length, hash, generation: own.map_or(0, |line| line[1]) }
        });
        let manifest = Self { sealed: sealed.collect::<Vec<_>>(), tail };
        (compacted.next().is_none() && manifest.is_dense()).then_some(manifest)
    }

    /// Copies the tail state and the lengths of shared segment files from `other`, since a repair or a compression
    /// may have changed them.
    pub(crate) fn update_lengths(&mut self, other: &Self) {
        for own in &mut self.sealed {
            if let Ok(index) = other.sealed.binary_search_by_key(&own.name(), SealedSegment::name) {
                own.length = other.sealed[index].length;
            }
        }
        self.tail = other.tail;
    }

    /// True if each segment continues where the one before it ends.
    fn is_dense(&self) -> bool {
        let mut next = 1;
        for sealed in &self.sealed {
            if sealed.first != next || sealed.last < next {
                return false;
            }
            next = sealed.last.saturating_add(1);
        }
        let TailState { first, last, end, .. } = self.tail;
        let is_empty = last == next - 1;
        first == next && last >= next - 1 && is_empty == (end == 0)
    }
}
