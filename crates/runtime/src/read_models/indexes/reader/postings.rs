//! The streams that have any of some values in one index, in the order of their creation.
//!
//! The entries of one value already have that order, so this only merges one scan for each value.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use catga_journal::segment::SegmentError;
use catga_journal::store::{Direction, KeyRange, RangeScan, Snapshot};
use catga_vocabulary::AFTER_ALL_KEYS;

use crate::read_models::indexes::layout;

/// The [beginning](layout::beginning) of a stream as a number, which grows in the direction of the read.
///
/// A beginning has at most 14 bytes. They are the first of the number, and their count is its last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank(u128);

impl Rank {
    /// The rank of the stream that has the entry with this `key`.
    pub(super) fn of(key: &[u8], direction: Direction) -> Self {
        let beginning = layout::beginning_of(key);
        let mut bytes = [0; 16];
        bytes[..beginning.len()].copy_from_slice(beginning);
        bytes[15] = beginning.len() as u8;
        Self(directed(u128::from_be_bytes(bytes), direction))
    }

    /// Returns bytes that start with the beginning, and the length of the beginning.
    pub(super) fn beginning(self, direction: Direction) -> ([u8; 16], usize) {
        let bytes = directed(self.0, direction).to_be_bytes();
        (bytes, bytes[15].into())
    }
}

fn directed(number: u128, direction: Direction) -> u128 {
    match direction {
        Direction::Ascending => number,
        Direction::Descending => !number,
    }
}

/// Stands on one stream, and only moves in its direction.
pub(super) struct Postings {
    scans: Vec<RangeScan>,
    /// The rank on which each scan stands that has not ended, with the number of that scan.
    heads: BinaryHeap<Reverse<(Rank, usize)>>,
    direction: Direction,
}

impl Postings {
    /// `within` has the prefix of the index, and bounds the beginnings.
    pub(super) fn open(
        snapshot: &Snapshot,
        within: &KeyRange,
        values: &[Vec<u8>],
        direction: Direction,
    ) -> Result<Self, SegmentError> {
        let mut scans = Vec::with_capacity(values.len());
        let mut heads = BinaryHeap::with_capacity(values.len());
        for value in values {
            let prefix = [within.prefix.as_slice(), value.as_slice()].concat();
            let range = KeyRange { prefix, from: within.from.clone(), to: within.to.clone() };
            let scan = snapshot.scan(range, direction, 0)?;
            if let Some(key) = scan.key() {
                heads.push(Reverse((Rank::of(key, direction), scans.len())));
                scans.push(scan);
            }
        }
        Ok(Self { scans, heads, direction })
    }

    /// The rank of the current stream; none at the end.
    pub(super) fn rank(&self) -> Option<Rank> {
        self.heads.peek().map(|Reverse((rank, _))| *rank)
    }

    /// The value of the current entry, which names its stream; empty at the end.
    pub(super) fn stream(&self) -> &[u8] {
        match self.heads.peek() {
            Some(Reverse((_, number))) => self.scans[*number].value(),
            None => &[],
        }
    }

    /// Moves to the first stream from `target` on. Adds the work to `examined`.
    pub(super) fn seek(&mut self, target: Rank, examined: &mut u64) -> Result<(), SegmentError> {
        if self.rank().is_none_or(|rank| rank >= target) {
            return Ok(());
        }
        let (mut key, mut length) = target.beginning(self.direction);
        if self.direction == Direction::Descending {
            key[length] = AFTER_ALL_KEYS;
            length += 1;
        }
        self.move_scans(|rank| rank < target, |scan| scan.seek(&key[..length]), examined)
    }

    /// Moves to the next stream. Adds the work to `examined`.
    pub(super) fn advance(&mut self, examined: &mut u64) -> Result<(), SegmentError> {
        let current = self.rank();
        self.move_scans(|rank| Some(rank) == current, RangeScan::advance, examined)
    }

    /// See [`RangeScan::drop_rejected`]. Only the scan of the current entry is affected.
    pub(super) fn drop_rejected(&mut self, is_rejected: impl Fn(&[u8]) -> bool) {
        if let Some(Reverse((_, number))) = self.heads.peek() {
            self.scans[*number].drop_rejected(is_rejected);
        }
    }

    fn move_scans(
        &mut self,
        is_behind: impl Fn(Rank) -> bool,
        step: impl Fn(&mut RangeScan) -> Result<(), SegmentError>,
        examined: &mut u64,
    ) -> Result<(), SegmentError> {
        let mut moved = 0_u64;
        while let Some(mut head) = self.heads.peek_mut() {
            let Reverse((rank, number)) = *head;
            if !is_behind(rank) {
                break;
            }
            let scan = &mut self.scans[number];
            step(scan)?;
            moved += 1;
            match scan.key() {
                Some(key) => *head = Reverse((Rank::of(key, self.direction), number)),
                None => _ = PeekMut::pop(head),
            }
        }
        // The caller counts its candidate, which stands for one move of each filter.
        *examined += moved.saturating_sub(1);
        Ok(())
    }
}
