//! The second kind of summary: a range of effects in blocks, each with Bloom filters of its message ids and its causes.
//!
//! A message id is a counter, so these files have nothing that an erasure or a compaction must remove.
//!
//! Layout, numbers 64-bit little-endian: the first offset; for each block its last offset, and its filters of ids and
//! of causes, each after its length.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut};
use catga_core::{MessageId, Offset, payload_hash};

use super::summary::{BLOCK_EVENTS, BLOCKS, TERMS_MIN};
use super::{Collect, Summarize};
use crate::EffectSearch;
use crate::storage::index::bloom_filter::Filter;
use crate::storage::record::Record;

/// One id in 2,000 is a false positive. A search has many ids, and each of them can be one.
type IdFilter = Filter<16, 11>;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CauseSummary {
    first: u64,
    /// Not empty once it is built.
    blocks: Vec<Block>,
}

#[derive(Debug, PartialEq, Eq)]
struct Block {
    last: u64,
    ids: IdFilter,
    causes: IdFilter,
}

/// It is part of the format.
fn hash(id: MessageId) -> u64 {
    payload_hash([id.session.0.to_le_bytes(), id.sequence.to_le_bytes()].as_flattened())
}

impl CauseSummary {
    /// The offset before the block number `index`.
    fn before(&self, index: usize) -> u64 {
        index.checked_sub(1).map_or(self.first - 1, |former| self.blocks[former].last)
    }

    /// Takes the blocks without a match out of `search`, from the one with its next effect on.
    pub(super) fn narrow(&self, search: &mut EffectSearch) {
        let hashes = |ids: &BTreeSet<MessageId>| ids.iter().copied().map(hash).collect::<Vec<_>>();
        let (ids, causes) = (hashes(&search.ids), hashes(&search.causes));
        let has_none = |block: &&Block| {
            !ids.iter().any(|id| block.ids.may_contain(*id))
                && !causes.iter().any(|id| block.causes.may_contain(*id))
        };
        let next = self.blocks.partition_point(|block| block.last < search.next_offset().0);
        if search.is_back {
            let skipped = self.blocks[..=next].iter().rev().take_while(has_none).count();
            search.upto = Offset(self.before(next + 1 - skipped)).clamp(search.after, search.upto);
        } else {
            let skipped = self.blocks[next..].iter().take_while(has_none).count();
            search.after = Offset(self.before(next + skipped)).clamp(search.after, search.upto);
        }
    }
}

impl Summarize for CauseSummary {
    type Builder = CauseSummaryBuilder;

    const EXTENSION: &'static str = ".causes";

    fn first(&self) -> u64 {
        self.first
    }

    fn last(&self) -> u64 {
        self.before(self.blocks.len())
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = self.first.to_le_bytes().to_vec();
        for Block { last, ids, causes } in &self.blocks {
            bytes.put_u64_le(*last);
            for filter in [ids, causes] {
                bytes.put_u64_le(filter.as_bytes().len() as u64);
                bytes.put_slice(filter.as_bytes());
            }
        }
        bytes
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let first = bytes.try_get_u64_le().ok().filter(|first| *first > 0)?;
        let mut summary = Self { first, blocks: Vec::new() };
        while bytes.has_remaining() {
            let last = bytes.try_get_u64_le().ok().filter(|last| *last > summary.last())?;
            let mut filter = || {
                let length = usize::try_from(bytes.try_get_u64_le().ok()?).ok()?;
                IdFilter::from_bytes(bytes.split_off(..length)?.to_vec())
            };
            summary.blocks.push(Block { last, ids: filter()?, causes: filter()? });
        }
        (!summary.blocks.is_empty()).then_some(summary)
    }
}

#[derive(Debug)]
pub(crate) struct CauseSummaryBuilder {
    summary: CauseSummary,
    /// The offset of the next record.
    next: u64,
    /// The hashes in the current block, and its size.
    ids: Vec<u64>,
    causes: Vec<u64>,
    events: usize,
}

impl CauseSummaryBuilder {
    fn end_block(&mut self) {
        let [ids, causes] = [&mut self.ids, &mut self.causes].map(|hashes| {
            hashes.sort_unstable();
            hashes.dedup();
            let mut filter = IdFilter::with_capacity(TERMS_MIN.max(hashes.len() as u64));
            hashes.drain(..).for_each(|hash| filter.put(hash));
            filter
        });
        self.summary.blocks.push(Block { last: self.next - 1, ids, causes });
        self.events = 0;
    }
}

impl Collect<CauseSummary> for CauseSummaryBuilder {
    fn new(first: u64) -> Self {
        let summary = CauseSummary { first, blocks: Vec::new() };
        Self { summary, next: first, ids: Vec::new(), causes: Vec::new(), events: 0 }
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
        self.ids.push(hash(effect.id));
        self.causes.extend(effect.metadata.causation.map(hash));
        self.events += effect.events.len().max(1);
        self.next += 1;
        if self.events >= BLOCK_EVENTS {
            self.end_block();
        }
    }

    fn finish(mut self) -> CauseSummary {
        if self.events > 0 {
            self.end_block();
        }
        self.summary
    }
}

#[cfg(test)]
mod tests {
    use catga_core::SessionId;
    use catga_engine::Effect;

    use super::*;

    /// Another hash or filter needs another extension, or searches would miss effects in the files that exist.
    #[test]
    fn cause_summary_keeps_its_format_and_has_only_ids() {
        let id = |sequence| MessageId::new(SessionId(1), sequence);
        let mut builder = CauseSummaryBuilder::new(5);
        for sequence in 1..=3 {
            let mut effect = Effect { id: id(sequence), ..Effect::default() };
            effect.metadata.causation = (sequence > 1).then(|| id(sequence - 1));
            effect.metadata.principal = Some("ann@example.com".into());
            effect.events.push(crate::conformance::effects::event("order/17", sequence));
            builder.push(&Record::new(effect, Vec::new()));
        }
        assert_eq!(builder.finish().encode(), include_bytes!("causes.golden"));
    }

    #[test]
    fn cause_summary_round_trips_or_is_rejected() {
        catga_fuzz::target!(4_000, 256, |input: &[u8]| {
            // Small numbers, as they are in a summary.
            let wide = |byte: &u8| u64::from(byte % 24).to_le_bytes();
            for bytes in [input.to_vec(), input.iter().flat_map(wide).collect()] {
                let Some(summary) = CauseSummary::decode(&bytes) else { continue };
                assert_eq!(summary.encode(), bytes);
                let (after, upto) = (Offset(summary.first() - 1), Offset(summary.last()));
                for is_back in [false, true] {
                    let mut search = EffectSearch { is_back, ..EffectSearch::between(after, upto) };
                    search.causes.insert(MessageId::new(SessionId(1), 7));
                    summary.narrow(&mut search);
                    assert!([after, search.after, search.upto, upto].is_sorted());
                }
            }
        });
    }
}
