//! One interface to a run in memory and a table on disk. Both are sorted changes in numbered blocks.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::run::Run;
use crate::storage::index::block::{self, ChangeRange};
use crate::storage::index::table::Table;
use crate::storage::partition::partition_point;
use crate::storage::segment::SegmentError;

#[derive(Clone, Debug)]
pub(super) enum Layer {
    Run(Arc<Run>),
    Table(Arc<Table>),
}

/// The keys from `lower` on, and below `upper`.
#[derive(Clone, Debug)]
pub(super) struct Bounds {
    pub(super) lower: Vec<u8>,
    pub(super) upper: Vec<u8>,
}

impl Layer {
    /// The size in memory or on disk.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Run(run) => run.bytes,
            Self::Table(table) => table.bytes,
        }
    }

    pub(super) fn first_key(&self, block: usize) -> &[u8] {
        match self {
            Self::Run(run) => run.first_key(block),
            Self::Table(table) => table.footer.key(block),
        }
    }

    /// The blocks that may have keys within `bounds`.
    pub(super) fn blocks_within(&self, bounds: &Bounds) -> Range<usize> {
        if bounds.lower >= bounds.upper {
            return 0..0;
        }
        let blocks = self.tallies().len();
        let after_first = partition_point(blocks, |block| *self.first_key(block) <= *bounds.lower);
        let end = partition_point(blocks, |block| *self.first_key(block) < *bounds.upper);
        after_first.saturating_sub(1)..end
    }

    /// Looks up `key`, whose hash for the filters is `hash`: not in this layer, deleted, or its value.
    pub(super) fn get(&self, key: &[u8], hash: u64) -> Result<Option<Option<Bytes>>, SegmentError> {
        match self {
            Self::Run(run) => Ok(run.get(key)),
            Self::Table(table) => table.get(key, hash),
        }
    }

    /// Reads a block, and passes each of its changes below `upper` to `visit`, with the key. Returns the block.
    pub(super) fn visit_below(
        &self,
        number: usize,
        upper: &[u8],
        mut visit: impl FnMut(&[u8], ChangeRange),
    ) -> Result<Bytes, SegmentError> {
        let bytes = match self {
            Self::Run(run) => run.blocks[number].clone(),
            Self::Table(table) => table.block(number)?,
        };
        let mut at = 0;
        while at < bytes.len() {
            let change = block::change_at(&bytes, at).ok_or_else(|| self.invalid(number))?;
            let key = change.key(&bytes);
            if key >= upper {
                break;
            }
            at = change.end();
            visit(key, change);
        }
        Ok(bytes)
    }

    /// The number of values within `bounds`, less the number of deletions. Reads at most two blocks.
    pub(super) fn tally(&self, bounds: &Bounds) -> Result<i64, SegmentError> {
        let blocks = self.blocks_within(bounds);
        if blocks.is_empty() {
            return Ok(0);
        }
        let first = blocks.start;
        let last = blocks.end - 1;
        let mut tally = self.tally_in_block(first, bounds)?;
        if last > first {
            tally += self.tallies()[last] - self.tallies()[first + 1];
            tally += self.tally_in_block(last, bounds)?;
        }
        Ok(tally)
    }

    fn tally_in_block(&self, number: usize, bounds: &Bounds) -> Result<i64, SegmentError> {
        let mut tally = 0;
        self.visit_below(number, &bounds.upper, |key, change| {
            if *key >= *bounds.lower {
                tally += if change.is_deletion() { -1 } else { 1 };
            }
        })?;
        Ok(tally)
    }

    /// For each block, the tally of all blocks before it.
    fn tallies(&self) -> &[i64] {
        match self {
            Self::Run(run) => &run.tallies,
            Self::Table(table) => &table.tallies,
        }
    }

    #[cold]
    fn invalid(&self, block: usize) -> SegmentError {
        match self {
            Self::Run(_) => unreachable!("the blocks of a run never leave the memory"),
            Self::Table(table) => table.invalid(block),
        }
    }
}
