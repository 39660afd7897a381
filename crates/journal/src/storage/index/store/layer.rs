//! One interface to a run in memory and a table on disk. Both are sorted changes in numbered blocks.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::cache::{Purpose, StoreCache};
use super::indexed_block::IndexedBlock;
use super::run::Run;
use crate::storage::index::table::Table;
use crate::storage::partition::{gallop, partition_point};
use crate::storage::segment::SegmentError;

#[derive(Clone, Debug)]
pub(super) enum Layer {
    Run(Arc<Run>),
    Table(Arc<Table>, StoreCache),
}

/// The keys from `lower` on, and below `upper`.
#[derive(Clone, Debug)]
pub(super) struct Bounds {
    pub(super) lower: Vec<u8>,
    pub(super) upper: Vec<u8>,
}

impl Bounds {
    /// The changes of `block` within these bounds. It is the block `number` of `blocks`, which
    /// [`Layer::blocks_within`] has returned.
    pub(super) fn changes_of(
        &self,
        block: &IndexedBlock,
        number: usize,
        blocks: &Range<usize>,
    ) -> Range<usize> {
        let start = if number == blocks.start { block.count_below(&self.lower) } else { 0 };
        if number + 1 < blocks.end {
            return start..block.len();
        }
        start..start + gallop(block.len() - start, |step| *block.key(start + step) < *self.upper)
    }
}

impl Layer {
    pub(super) fn table(&self) -> Option<&Arc<Table>> {
        match self {
            Self::Run(_) => None,
            Self::Table(table, _) => Some(table),
        }
    }

    /// The size in memory or on disk.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Run(run) => run.bytes,
            Self::Table(table, _) => table.bytes,
        }
    }

    /// The number of its changes.
    pub(super) fn keys(&self) -> u64 {
        match self {
            Self::Run(run) => run.keys,
            Self::Table(table, _) => table.footer.count,
        }
    }

    /// A key that is above those of all earlier blocks, and not above any of this one.
    pub(super) fn separator(&self, block: usize) -> &[u8] {
        match self {
            Self::Run(run) => run.blocks[block].key(0),
            Self::Table(table, _) => table.footer.key(block),
        }
    }

    /// The blocks that may have keys within `bounds`.
    pub(super) fn blocks_within(&self, bounds: &Bounds) -> Range<usize> {
        if bounds.lower >= bounds.upper {
            return 0..0;
        }
        if let Some(table) = self.table() {
            table.searches.fetch_add(1, Ordering::Relaxed);
        }
        let blocks = self.tallies().len();
        let second = partition_point(blocks, |block| *self.separator(block) <= *bounds.lower);
        let more = gallop(blocks - second, |step| *self.separator(second + step) < *bounds.upper);
        second.saturating_sub(1)..second + more
    }

    /// Looks up `key`, whose hash for the filters is `hash`: not in this layer, deleted, or its value.
    pub(super) fn get(&self, key: &[u8], hash: u64) -> Result<Option<Option<Bytes>>, SegmentError> {
        match self {
            Self::Run(run) => Ok(run.get(key)),
            Self::Table(table, cache) => {
                match table.block_for(key, hash, |number| cache.has(table, number)) {
                    Some(number) => Ok(cache.block(table, number, Purpose::Lookup)?.get(key)),
                    None => Ok(None),
                }
            }
        }
    }

    pub(super) fn block(&self, number: usize) -> Result<Arc<IndexedBlock>, SegmentError> {
        match self {
            Self::Run(run) => Ok(Arc::clone(&run.blocks[number])),
            Self::Table(table, cache) => cache.block(table, number, Purpose::Range),
        }
    }

    /// The number of values within `bounds`, less the number of deletions. Reads at most two blocks.
    pub(super) fn tally(&self, bounds: &Bounds) -> Result<i64, SegmentError> {
        let blocks = self.blocks_within(bounds);
        if blocks.is_empty() {
            return Ok(0);
        }
        let tally_in = |number| -> Result<i64, SegmentError> {
            let block = self.block(number)?;
            Ok(block.tally(bounds.changes_of(&block, number, &blocks)))
        };
        let first = blocks.start;
        let last = blocks.end - 1;
        let mut tally = tally_in(first)?;
        if last > first {
            tally += self.tallies()[last] - self.tallies()[first + 1];
            tally += tally_in(last)?;
        }
        Ok(tally)
    }

    /// For each block, the tally of all blocks before it.
    fn tallies(&self) -> &[i64] {
        match self {
            Self::Run(run) => &run.tallies,
            Self::Table(table, _) => &table.tallies,
        }
    }
}
