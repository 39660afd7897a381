//! Reads several layers in the order of their keys, forwards or backwards. Of equal keys, the newest layer wins.

use std::ops::Range;

use bytes::Bytes;

use super::layer::{Bounds, Layer};
use super::scan::Direction;
use super::snapshot::KeyRange;
use crate::storage::index::block::ChangeRange;
use crate::storage::segment::SegmentError;

/// The changes of several layers within a [`KeyRange`].
#[derive(Debug)]
pub(super) struct Merged {
    /// One for each layer, the newest first. A cursor is removed at its end.
    cursors: Vec<LayerCursor>,
    direction: Direction,
}

/// The newest change of a key.
pub(super) struct MergedChange {
    /// The key without its prefix.
    pub(super) key: Bytes,
    /// `None` for a deletion.
    pub(super) value: Option<Bytes>,
    /// True if an older one of the merged layers has the key too.
    pub(super) hides_another: bool,
}

/// The changes that one layer has within the range.
#[derive(Debug)]
struct LayerCursor {
    layer: Layer,
    bounds: Bounds,
    prefix_len: usize,
    direction: Direction,
    unread_blocks: Range<usize>,
    block: Bytes,
    /// The unread changes of `block` within `bounds`, the next one last.
    unread: Vec<ChangeRange>,
}

impl Merged {
    pub(super) fn new(
        layers: &[Layer],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Self, SegmentError> {
        let mut cursors = Vec::new();
        for layer in layers {
            let bounds = range.bounds();
            let mut cursor = LayerCursor {
                unread_blocks: layer.blocks_within(&bounds),
                layer: layer.clone(),
                bounds,
                prefix_len: range.prefix.len(),
                direction,
                block: Bytes::new(),
                unread: Vec::new(),
            };
            if cursor.fill()? {
                cursors.push(cursor);
            }
        }
        Ok(Self { cursors, direction })
    }

    /// All changes of `layers`, in ascending order.
    pub(super) fn of_all(layers: &[Layer]) -> Result<Self, SegmentError> {
        let all = KeyRange { prefix: Vec::new(), from: Vec::new(), to: vec![u8::MAX] };
        Self::new(layers, &all, Direction::Ascending)
    }

    pub(super) fn next(&mut self) -> Result<Option<MergedChange>, SegmentError> {
        // `min_by` returns the first of equal cursors, which is that of the newest layer.
        let first =
            self.cursors.iter().enumerate().min_by(|(_, one), (_, other)| match self.direction {
                Direction::Ascending => one.key().cmp(other.key()),
                Direction::Descending => other.key().cmp(one.key()),
            });
        let Some((newest, cursor)) = first else { return Ok(None) };
        let key = cursor.block.slice_ref(cursor.key());
        let value = cursor.change().value(&cursor.block).map(|value| cursor.block.slice_ref(value));

        let mut hides_another = false;
        // Backwards, so that removing a cursor does not move those that are still to be visited.
        for number in (newest..self.cursors.len()).rev() {
            let cursor = &mut self.cursors[number];
            if number != newest && *cursor.key() != *key {
                continue;
            }
            hides_another |= number != newest;
            cursor.unread.pop();
            if !cursor.fill()? {
                self.cursors.remove(number);
            }
        }
        Ok(Some(MergedChange { key, value, hides_another }))
    }
}

impl LayerCursor {
    fn change(&self) -> &ChangeRange {
        self.unread.last().expect("a cursor is removed at its end")
    }

    /// The next key, without the prefix.
    fn key(&self) -> &[u8] {
        &self.change().key(&self.block)[self.prefix_len..]
    }

    /// Reads blocks until there is an unread change. Returns false at the end.
    fn fill(&mut self) -> Result<bool, SegmentError> {
        while self.unread.is_empty() {
            let next = match self.direction {
                Direction::Ascending => self.unread_blocks.next(),
                Direction::Descending => self.unread_blocks.next_back(),
            };
            let Some(number) = next else { return Ok(false) };
            self.block = self.layer.visit_below(number, &self.bounds.upper, |key, change| {
                if *key >= *self.bounds.lower {
                    self.unread.push(change);
                }
            })?;
            if self.direction == Direction::Ascending {
                self.unread.reverse();
            }
        }
        Ok(true)
    }
}
