//! The first kind of summary: a Bloom filter of the names, tags and correlation ids in each block, after the latest
//! time of its events.

use bytes::{Buf, BufMut};
use catga_vocabulary::payload_hash;

use super::Summarized;
use super::summary::{Block, SearchedBlock, filter_of, put_filter, take_filter};
use crate::Search;
use crate::storage::index::bloom_filter::BloomFilter;

#[derive(Debug)]
pub(crate) struct Terms {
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

impl SearchedBlock for Terms {
    fn may_match(&self, search: &Search) -> bool {
        let has = |term: Term, text: &str| self.filter.may_contain(term.hash(text));
        (search.names.is_empty() || search.names.iter().any(|name| has(Term::Name, name)))
            && search.tags.iter().all(|tag| has(Term::Tag, tag.as_str()))
            && search.correlation.as_ref().is_none_or(|id| has(Term::Correlation, id))
            && search.since.is_none_or(|since| self.latest_ms >= since.as_millis())
    }
}

impl Block for Terms {
    /// The latest time, and the hashes of the terms.
    type Open = (u64, Vec<u64>);
    type Reader = ();

    const EXTENSION: &'static str = ".summary2";

    fn add((latest_ms, terms): &mut Self::Open, effect: &dyn Summarized, (): ()) {
        if effect.event_count() == 0 {
            return;
        }
        *latest_ms = effect.at().as_millis().max(*latest_ms);
        for index in 0..effect.event_count() {
            terms.push(Term::Name.hash(effect.event_name(index)));
            effect.visit_tags(index, &mut |tag| terms.push(Term::Tag.hash(tag)));
        }
        let correlation = effect.metadata().and_then(|metadata| metadata.correlation.as_deref());
        terms.extend(correlation.map(|id| Term::Correlation.hash(id)));
    }

    fn end((latest_ms, terms): Self::Open) -> Self {
        Self { latest_ms, filter: filter_of(terms) }
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64_le(self.latest_ms);
        put_filter(bytes, &self.filter);
    }

    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self { latest_ms: bytes.try_get_u64_le().ok()?, filter: take_filter(bytes)? })
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::Offset;

    use super::*;
    use crate::storage::summaries::Summary;

    #[test]
    fn summary_round_trips_or_is_rejected() {
        catga_fuzz::target!(4_000, 256, |input: &[u8]| {
            // Small numbers, as they are in a summary.
            let wide = |byte: &u8| u64::from(byte % 24).to_le_bytes();
            for bytes in [input.to_vec(), input.iter().flat_map(wide).collect()] {
                let Some(summary) = Summary::<Terms>::decode(&bytes) else { continue };
                assert_eq!(summary.encode(), bytes);
                let search = Search { names: vec!["thing.made".into()], ..Search::default() };
                let (first, last) = (Offset(summary.first()), Offset(summary.last()));
                assert!(summary.skip_after(Offset(first.0 - 1), &search) <= last);
                assert!(summary.skip_before(last, &search) >= first);
            }
        });
    }
}
