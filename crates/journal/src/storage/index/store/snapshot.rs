//! The contents of a store at one moment: looks up keys, and counts the keys of a range.

use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::Offset;

use super::layer::{Bounds, Layer};
use super::scan::{Direction, RangeScan};
use crate::storage::index::{bloom_filter, searched};
use crate::storage::segment::SegmentError;

/// The contents of an [`OrderedStore`](super::OrderedStore) at one moment. Its reads block the thread.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Newest first.
    pub(super) layers: Arc<[Layer]>,
    pub(super) offset: Offset,
}

/// The keys that consist of `prefix` and a rest from `from` on and below `to`.
#[derive(Clone, Debug)]
pub struct KeyRange {
    /// What the keys begin with.
    pub prefix: Vec<u8>,
    /// The least rest.
    pub from: Vec<u8>,
    /// The first rest beyond the range.
    pub to: Vec<u8>,
}

impl KeyRange {
    pub(super) fn bounds(&self) -> Bounds {
        let key = |rest: &[u8]| [&self.prefix, rest].concat();
        Bounds { lower: key(&self.from), upper: key(&self.to) }
    }
}

impl Snapshot {
    /// The offset that was passed to the last write.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// The size of the changes that are only in memory.
    pub fn unsaved_bytes(&self) -> u64 {
        self.layers.iter().filter(|layer| matches!(layer, Layer::Run(_))).map(Layer::bytes).sum()
    }

    /// The size of the tables on disk.
    pub fn saved_bytes(&self) -> u64 {
        self.layers.iter().filter(|layer| matches!(layer, Layer::Table(..))).map(Layer::bytes).sum()
    }

    /// True if ranges were read so often that a save should merge tables, even if nothing has changed.
    pub fn needs_merge(&self) -> bool {
        searched::paid_group(self.layers.iter().filter_map(Layer::table)).is_some()
    }

    /// Looks up `key`.
    ///
    /// # Errors
    /// When a table is damaged or cannot be read.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, SegmentError> {
        get(&self.layers, key)
    }

    /// Counts the keys in `range`. The cost does not depend on their number.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub fn count(&self, range: &KeyRange) -> Result<u64, SegmentError> {
        let mut tally = 0;
        let bounds = range.bounds();
        for layer in &*self.layers {
            tally += layer.tally(&bounds)?;
        }
        debug_assert!(tally >= 0, "a key was deleted twice, or never written");
        Ok(tally.max(0).unsigned_abs())
    }

    /// Begins to read the keys in `range`, without the first `skip` of them in that direction.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub fn scan(
        &self,
        range: KeyRange,
        direction: Direction,
        skip: u64,
    ) -> Result<RangeScan, SegmentError> {
        RangeScan::new(self.clone(), range, direction, skip)
    }
}

/// Looks up `key` in `layers`, which are newest first.
pub(super) fn get(layers: &[Layer], key: &[u8]) -> Result<Option<Bytes>, SegmentError> {
    let hash = bloom_filter::hash(key);
    for layer in layers {
        if let Some(value) = layer.get(key, hash)? {
            return Ok(value);
        }
    }
    Ok(None)
}
