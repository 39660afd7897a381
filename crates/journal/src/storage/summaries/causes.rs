//! The second kind of summary: a Bloom filter of the message ids in each block, and one of their causes.
//!
//! A message id is a counter, so these files have nothing that an erasure or a compaction must remove.

use std::collections::BTreeSet;

use catga_vocabulary::{MessageId, Offset, payload_hash};

use super::Summarized;
use super::summary::{Block, Summary, filter_of, put_filter, take_filter};
use crate::EffectSearch;
use crate::storage::index::bloom_filter::Filter;

/// One id in 2,000 is a false positive. A search has many ids, and each of them can be one.
type IdFilter = Filter<16, 11>;

#[derive(Debug)]
pub(crate) struct Causes {
    ids: IdFilter,
    causes: IdFilter,
}

/// It is part of the format.
fn hash(id: MessageId) -> u64 {
    payload_hash([id.session.0.to_le_bytes(), id.sequence.to_le_bytes()].as_flattened())
}

impl Block for Causes {
    /// The hashes of the ids, and of the causes.
    type Open = (Vec<u64>, Vec<u64>);
    type Reader = ();

    const EXTENSION: &'static str = ".causes";

    fn add((ids, causes): &mut Self::Open, effect: &dyn Summarized, (): ()) {
        ids.push(hash(effect.id()));
        let cause = effect.metadata().and_then(|metadata| metadata.causation);
        causes.extend(cause.map(hash));
    }

    fn end((ids, causes): Self::Open) -> Self {
        Self { ids: filter_of(ids), causes: filter_of(causes) }
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        put_filter(bytes, &self.ids);
        put_filter(bytes, &self.causes);
    }

    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self { ids: take_filter(bytes)?, causes: take_filter(bytes)? })
    }
}

impl Summary<Causes> {
    /// Takes the blocks without a match out of `search`, from the one with its next effect on.
    pub(super) fn narrow(&self, search: &mut EffectSearch) {
        let hashes = |ids: &BTreeSet<MessageId>| ids.iter().copied().map(hash).collect::<Vec<_>>();
        let ids = hashes(&search.ids);
        let causes = hashes(&search.causes);
        let has_none = |(_, block): &&(u64, Causes)| {
            !ids.iter().any(|id| block.ids.may_contain(*id))
                && !causes.iter().any(|id| block.causes.may_contain(*id))
        };
        let next = self.blocks.partition_point(|(last, _)| *last < search.next_offset().0);
        if search.is_back {
            let skipped = self.blocks[..=next].iter().rev().take_while(has_none).count();
            search.upto = Offset(self.before(next + 1 - skipped)).clamp(search.after, search.upto);
        } else {
            let skipped = self.blocks[next..].iter().take_while(has_none).count();
            search.after = Offset(self.before(next + skipped)).clamp(search.after, search.upto);
        }
    }
}

#[cfg(test)]
mod tests {
    use catga_engine::Effect;
    use catga_vocabulary::SessionId;

    use super::*;
    use crate::storage::summaries::SummaryBuilder;

    /// Another hash or filter needs another extension, or searches would miss effects in the files that exist.
    #[test]
    fn cause_summary_keeps_its_format_and_has_only_ids() {
        let id = |sequence| MessageId::new(SessionId(1), sequence);
        let mut builder = SummaryBuilder::<Causes>::new(5);
        for sequence in 1..=3 {
            let mut effect = Effect { id: id(sequence), ..Effect::default() };
            effect.metadata.causation = (sequence > 1).then(|| id(sequence - 1));
            effect.metadata.principal = Some("ann@example.com".into());
            effect.events.push(crate::conformance::effects::event("order/17", sequence));
            builder.push(&effect, ());
        }
        assert_eq!(builder.finish().encode(), include_bytes!("causes.golden"));
    }

    #[test]
    fn cause_summary_round_trips_or_is_rejected() {
        catga_fuzz::target!(4_000, 256, |input: &[u8]| {
            // Small numbers, as they are in a summary.
            let wide = |byte: &u8| u64::from(byte % 24).to_le_bytes();
            for bytes in [input.to_vec(), input.iter().flat_map(wide).collect()] {
                let Some(summary) = Summary::<Causes>::decode(&bytes) else { continue };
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
