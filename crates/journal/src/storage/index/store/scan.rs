//! Reads the keys of a range one by one, and jumps over long stretches that are skipped or deleted.
//!
//! For example, a list of open orders may begin with a million keys that are deleted but not yet merged away. After
//! [`STEPS_MAX`] of them, the scan searches for the last block before which the range has no key, and continues there.
//! It skips keys by the same search.

use bytes::Bytes;

use super::merged::Merged;
use super::snapshot::{KeyRange, Snapshot};
use crate::storage::segment::SegmentError;

/// How many keys in a row a scan passes before it jumps. A jump takes about as long as that many steps.
const STEPS_MAX: u64 = 2048;

/// The order in which keys are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Direction {
    /// The least key first.
    #[default]
    Ascending,
    /// The greatest key first.
    Descending,
}

/// A key of a range, and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key without its prefix.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
}

/// The unread keys of a range. [`Snapshot::scan`] returns it.
#[derive(Debug)]
pub struct RangeScan {
    snapshot: Snapshot,
    /// Only a jump updates the end at which the scan reads.
    range: KeyRange,
    direction: Direction,
    /// How many keys are still to be skipped.
    skip: u64,
    merged: Merged,
}

impl RangeScan {
    pub(super) fn new(
        snapshot: Snapshot,
        range: KeyRange,
        direction: Direction,
        skip: u64,
    ) -> Result<Self, SegmentError> {
        let merged = Merged::new(&snapshot.layers, &range, direction)?;
        Ok(Self { snapshot, range, direction, skip, merged })
    }

    /// Reads the next key; `None` at the end. Blocks the thread.
    ///
    /// # Errors
    /// When a table is damaged or cannot be read.
    pub fn next_entry(&mut self) -> Result<Option<Entry>, SegmentError> {
        let mut steps = 0;
        while let Some(change) = self.merged.next()? {
            match change.value {
                Some(value) if self.skip == 0 => return Ok(Some(Entry { key: change.key, value })),
                Some(_) => self.skip -= 1,
                None => {}
            }
            // One jump is enough: it ends within a block of the next entry, in each layer.
            steps += 1;
            if steps == STEPS_MAX {
                self.jump_after(&change.key)?;
            }
        }
        Ok(None)
    }

    /// Continues as far beyond the key `passed` as is possible without leaving out more than `skip` keys.
    fn jump_after(&mut self, passed: &[u8]) -> Result<(), SegmentError> {
        match self.direction {
            Direction::Ascending => self.range.from = [passed, &[0]].concat(),
            Direction::Descending => self.range.to = passed.to_vec(),
        }

        // The next entry is within `window`. Each layer narrows the window by a binary search over the first keys of
        // its blocks. The oldest layer is the largest, and leaves little for the others to search.
        let mut window = self.range.clone();
        for layer in self.snapshot.layers.iter().rev() {
            loop {
                let blocks = layer.blocks_within(&window.bounds());
                if blocks.len() < 2 {
                    break;
                }
                // Any block but the first begins within the window, so its key has the prefix.
                let middle =
                    &layer.first_key(blocks.start + blocks.len() / 2)[window.prefix.len()..];
                let (near, far) = split(&window, middle, self.direction);
                let keys = self.snapshot.count(&near)?;
                if keys <= self.skip {
                    self.skip -= keys;
                    window = far;
                } else {
                    window = near;
                }
            }
        }

        match self.direction {
            Direction::Ascending => self.range.from = window.from,
            Direction::Descending => self.range.to = window.to,
        }
        self.merged = Merged::new(&self.snapshot.layers, &self.range, self.direction)?;
        Ok(())
    }
}

/// Divides `range` at the key `middle`. Returns the part that is read first, and then the other.
fn split(range: &KeyRange, middle: &[u8], direction: Direction) -> (KeyRange, KeyRange) {
    let lower = KeyRange { to: middle.to_vec(), ..range.clone() };
    let upper = KeyRange { from: middle.to_vec(), ..range.clone() };
    match direction {
        Direction::Ascending => (lower, upper),
        Direction::Descending => (upper, lower),
    }
}
