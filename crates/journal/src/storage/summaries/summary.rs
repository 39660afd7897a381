//! One summary: a range of effects in blocks. What a block knows of its effects depends on the kind of summary.
//!
//! Layout, numbers 64-bit little-endian: the first offset; for each block its last offset, and then the block. A filter
//! follows its length.

use std::fmt::Debug;

use bytes::{Buf, BufMut};
use catga_vocabulary::Offset;

use super::Summarized;
use crate::Search;
use crate::storage::index::bloom_filter::Filter;

/// A block ends once it has this many events; an effect without events counts as one. A reader scans a block in a
/// millisecond.
const BLOCK_EVENTS: usize = 2048;

/// The number of blocks per summary. Readers scan the effects after the last complete summary.
const BLOCKS: usize = 32;

/// The minimum capacity of a filter, in terms. A block with few names then has almost no false positives.
const TERMS_MIN: u64 = 256;

/// What one kind of summary knows of some effects.
pub(crate) trait Block: Sized {
    /// What is collected until the block ends.
    type Open: Debug + Default;

    /// What the kind needs to read an effect.
    type Reader: Copy;

    /// The kinds share a directory, in which each ignores the files with other extensions.
    const EXTENSION: &'static str;

    fn add(open: &mut Self::Open, effect: &dyn Summarized, reader: Self::Reader);

    /// True if the block must end before it has the usual number of events.
    fn is_full(_open: &Self::Open) -> bool {
        false
    }

    fn end(open: Self::Open) -> Self;

    fn encode(&self, bytes: &mut Vec<u8>);

    /// Takes a block from the beginning of `bytes`.
    fn decode(bytes: &mut &[u8]) -> Option<Self>;
}

/// A kind of block that can rule out the events of a [`Search`].
pub(crate) trait SearchedBlock: Block {
    fn may_match(&self, search: &Search) -> bool;
}

#[derive(Debug)]
pub(crate) struct Summary<B> {
    first: u64,
    /// Each block after its last offset. Not empty once it is built.
    pub(super) blocks: Vec<(u64, B)>,
}

impl<B: Block> Summary<B> {
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    pub(super) fn last(&self) -> u64 {
        self.before(self.blocks.len())
    }

    /// The offset before the block number `index`.
    pub(super) fn before(&self, index: usize) -> u64 {
        index.checked_sub(1).map_or(self.first - 1, |former| self.blocks[former].0)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = self.first.to_le_bytes().to_vec();
        for (last, block) in &self.blocks {
            bytes.put_u64_le(*last);
            block.encode(&mut bytes);
        }
        bytes
    }

    /// None if the bytes are not a summary.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let first = bytes.try_get_u64_le().ok().filter(|first| *first > 0)?;
        let mut summary = Self { first, blocks: Vec::new() };
        while bytes.has_remaining() {
            let last = bytes.try_get_u64_le().ok().filter(|last| *last > summary.last())?;
            summary.blocks.push((last, B::decode(&mut bytes)?));
        }
        (!summary.blocks.is_empty()).then_some(summary)
    }
}

impl<B: SearchedBlock> Summary<B> {
    /// Skips the blocks without a match, from the one with the effect after `after`.
    pub(super) fn skip_after(&self, after: Offset, search: &Search) -> Offset {
        let later = self.blocks.iter().filter(|(last, _)| *last > after.0);
        let skipped = later.take_while(|(_, block)| !block.may_match(search));
        skipped.last().map_or(after, |(last, _)| Offset(*last))
    }

    /// Skips the blocks without a match, back from the one with the effect before `before`. Skips nothing if the
    /// summary lacks that effect.
    pub(crate) fn skip_before(&self, before: Offset, search: &Search) -> Offset {
        if before.0.saturating_sub(1) > self.last() {
            return before;
        }
        let earlier =
            (0..self.blocks.len()).rev().filter(|index| self.before(*index) + 1 < before.0);
        let skipped = earlier.take_while(|index| !self.blocks[*index].1.may_match(search));
        skipped.last().map_or(before, |index| Offset(self.before(index) + 1))
    }
}

/// Collects a summary, effect by effect.
#[derive(Debug)]
pub(crate) struct SummaryBuilder<B: Block> {
    summary: Summary<B>,
    /// The offset of the next effect.
    next: u64,
    /// The current block, and its size.
    open: B::Open,
    events: usize,
}

impl<B: Block> SummaryBuilder<B> {
    pub(crate) fn new(first: u64) -> Self {
        let summary = Summary { first, blocks: Vec::new() };
        Self { summary, next: first, open: B::Open::default(), events: 0 }
    }

    pub(crate) fn first(&self) -> u64 {
        self.summary.first
    }

    /// The offset of the last effect that was added.
    pub(crate) fn last(&self) -> Offset {
        Offset(self.next - 1)
    }

    /// The blocks that have ended. There may be none.
    pub(crate) fn ended_blocks(&self) -> &Summary<B> {
        &self.summary
    }

    pub(crate) fn is_full(&self) -> bool {
        self.summary.blocks.len() >= BLOCKS
    }

    /// Adds the next effect.
    pub(crate) fn push(&mut self, effect: &dyn Summarized, reader: B::Reader) {
        B::add(&mut self.open, effect, reader);
        self.events += effect.event_count().max(1);
        self.next += 1;
        if self.events >= BLOCK_EVENTS || B::is_full(&self.open) {
            self.end_block();
        }
    }

    fn end_block(&mut self) {
        self.summary.blocks.push((self.next - 1, B::end(std::mem::take(&mut self.open))));
        self.events = 0;
    }

    /// The summary of at least one effect.
    pub(super) fn finish(mut self) -> Summary<B> {
        if self.events > 0 {
            self.end_block();
        }
        self.summary
    }
}

pub(super) fn filter_of<const BITS: u64, const HASHES: u64>(
    mut hashes: Vec<u64>,
) -> Filter<BITS, HASHES> {
    hashes.sort_unstable();
    hashes.dedup();
    let mut filter = Filter::with_capacity(TERMS_MIN.max(hashes.len() as u64));
    hashes.into_iter().for_each(|hash| filter.put(hash));
    filter
}

pub(super) fn put_filter<const BITS: u64, const HASHES: u64>(
    bytes: &mut Vec<u8>,
    filter: &Filter<BITS, HASHES>,
) {
    bytes.put_u64_le(filter.as_bytes().len() as u64);
    bytes.put_slice(filter.as_bytes());
}

pub(super) fn take_filter<const BITS: u64, const HASHES: u64>(
    bytes: &mut &[u8],
) -> Option<Filter<BITS, HASHES>> {
    let length = usize::try_from(bytes.try_get_u64_le().ok()?).ok()?;
    Filter::from_bytes(bytes.split_off(..length)?.to_vec())
}
