//! One summary: a range of effects in blocks, each with a Bloom filter of its names, tags and correlation ids, and
//! with the latest time of its events.
//!
//! Layout, numbers 64-bit little-endian: the first offset; for each block its last offset, its latest time, and its
//! filter after the length.

use bytes::{Buf, BufMut};
use catga_core::{Offset, payload_hash};

use super::{Collect, Summarize};
use crate::Search;
use crate::storage::index::bloom_filter::BloomFilter;
use crate::storage::record::Record;

/// A block ends once it has this many events; an effect without events counts as one. A reader scans a block in a
/// millisecond.
pub(super) const BLOCK_EVENTS: usize = 2048;

/// The number of blocks per summary. Readers scan the effects after the last complete summary.
pub(super) const BLOCKS: usize = 32;

/// The minimum capacity of a filter, in terms. A block with few names then has almost no false positives.
pub(super) const TERMS_MIN: u64 = 256;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    first: u64,
    /// Not empty once it is built.
    blocks: Vec<Block>,
}

#[derive(Debug, PartialEq, Eq)]
struct Block {
    last: u64,
    /// The latest wall time of its events. Times are in no order, since clocks differ and may be set back.
    latest_ms: u64,
    filter: BloomFilter,
}

/// The kinds of terms. A hash is rotated by the number of its kind, which is part of the format.
#[derive(Clone, Copy)]
enum Term {
    Name = 0,
    Tag = 21,
    Correlation = 42,
}

impl Term {
    fn hash(self, text: &str) -> u64 {
        payload_hash(text.as_bytes()).rotate_left(self as u32)
    }
}

impl Block {
    fn may_match(&self, search: &Search) -> bool {
        let has = |term: Term, text: &str| self.filter.may_contain(term.hash(text));
        (search.names.is_empty() || search.names.iter().any(|name| has(Term::Name, name)))
            && search.tags.iter().all(|tag| has(Term::Tag, tag.as_str()))
            && search.correlation.as_ref().is_none_or(|id| has(Term::Correlation, id))
            && search.since.is_none_or(|since| self.latest_ms >= since.as_millis())
    }
}

impl Summary {
    /// The offset before the block number `index`.
    fn before(&self, index: usize) -> u64 {
        index.checked_sub(1).map_or(self.first - 1, |former| self.blocks[former].last)
    }

    /// Skips the blocks without a match, from the one with the effect after `after`.
    pub(super) fn skip_after(&self, after: Offset, search: &Search) -> Offset {
        let later = self.blocks.iter().filter(|block| block.last > after.0);
        let skipped = later.take_while(|block| !block.may_match(search));
        skipped.last().map_or(after, |block| Offset(block.last))
    }

    /// Skips the blocks without a match, back from the one with the effect before `before`.
    pub(super) fn skip_before(&self, before: Offset, search: &Search) -> Offset {
        let earlier =
            (0..self.blocks.len()).rev().filter(|index| self.before(*index) + 1 < before.0);
        let skipped = earlier.take_while(|index| !self.blocks[*index].may_match(search));
        skipped.last().map_or(before, |index| Offset(self.before(index) + 1))
    }
}

impl Summarize for Summary {
    type Builder = SummaryBuilder;

    const EXTENSION: &'static str = ".summary2";

    fn first(&self) -> u64 {
        self.first
    }

    fn last(&self) -> u64 {
        self.before(self.blocks.len())
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = self.first.to_le_bytes().to_vec();
        for Block { last, latest_ms, filter } in &self.blocks {
            bytes.put_u64_le(*last);
            bytes.put_u64_le(*latest_ms);
            bytes.put_u64_le(filter.as_bytes().len() as u64);
            bytes.put_slice(filter.as_bytes());
        }
        bytes
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let first = bytes.try_get_u64_le().ok().filter(|first| *first > 0)?;
        let mut summary = Self { first, blocks: Vec::new() };
        while bytes.has_remaining() {
            let last = bytes.try_get_u64_le().ok().filter(|last| *last > summary.last())?;
            let latest_ms = bytes.try_get_u64_le().ok()?;
            let length = usize::try_from(bytes.try_get_u64_le().ok()?).ok()?;
            let filter = BloomFilter::from_bytes(bytes.split_off(..length)?.to_vec())?;
            summary.blocks.push(Block { last, latest_ms, filter });
        }
        (!summary.blocks.is_empty()).then_some(summary)
    }
}

/// Collects a summary, record by record.
#[derive(Debug)]
pub(crate) struct SummaryBuilder {
    summary: Summary,
    /// The offset of the next record.
    next: u64,
    /// The hashes of the terms of the current block, its size and its latest time.
    terms: Vec<u64>,
    events: usize,
    latest_ms: u64,
}

impl SummaryBuilder {
    fn end_block(&mut self) {
        self.terms.sort_unstable();
        self.terms.dedup();
        let mut filter = BloomFilter::with_capacity(TERMS_MIN.max(self.terms.len() as u64));
        self.terms.drain(..).for_each(|hash| filter.put(hash));
        let latest_ms = std::mem::take(&mut self.latest_ms);
        self.summary.blocks.push(Block { last: self.next - 1, latest_ms, filter });
        self.events = 0;
    }
}

impl Collect<Summary> for SummaryBuilder {
    fn new(first: u64) -> Self {
        let summary = Summary { first, blocks: Vec::new() };
        Self { summary, next: first, terms: Vec::new(), events: 0, latest_ms: 0 }
    }

    fn first(&self) -> u64 {
        self.summary.first
    }

    fn last(&self) -> Offset {
        Offset(self.next - 1)
    }

    fn is_full(&self) -> bool {
        self.summary.blocks.len() >= BLOCKS
    }

    fn push(&mut self, Record { effect, .. }: &Record) {
        for event in &effect.events {
            self.latest_ms = self.latest_ms.max(effect.at.as_millis());
            self.terms.push(Term::Name.hash(&event.name));
            self.terms.extend(event.tags.iter().map(|tag| Term::Tag.hash(tag.as_str())));
        }
        let correlation = effect.metadata.correlation.iter().filter(|_| !effect.events.is_empty());
        self.terms.extend(correlation.map(|id| Term::Correlation.hash(id)));
        self.events += effect.events.len().max(1);
        self.next += 1;
        if self.events >= BLOCK_EVENTS {
            self.end_block();
        }
    }

    fn finish(mut self) -> Summary {
        if self.events > 0 {
            self.end_block();
        }
        self.summary
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_round_trips_or_is_rejected() {
        catga_fuzz::target!(4_000, 256, |input: &[u8]| {
            // Small numbers, as they are in a summary.
            let wide = |byte: &u8| u64::from(byte % 24).to_le_bytes();
            for bytes in [input.to_vec(), input.iter().flat_map(wide).collect()] {
                let Some(summary) = Summary::decode(&bytes) else { continue };
                assert_eq!(summary.encode(), bytes);
                let search = Search { names: vec!["thing.made".into()], ..Search::default() };
                let (first, last) = (Offset(summary.first()), Offset(summary.last()));
                assert!(summary.skip_after(Offset(first.0 - 1), &search) <= last);
                assert!(summary.skip_before(last, &search) >= first);
            }
        });
    }
}
