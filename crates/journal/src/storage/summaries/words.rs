//! The third kind of summary: a Bloom filter of the words in each block. The journal cannot decode payloads, so the
//! runtime says which words an effect has.
//!
//! A file has no word in readable form, but can confirm a guess. So a compaction, which removes forgotten events, also
//! removes the summaries of their words.

use catga_vocabulary::payload_hash;

use super::Summarized;
use super::summary::{Block, SearchedBlock, filter_of, put_filter, take_filter};
use crate::storage::index::bloom_filter::Filter;
use crate::{Search, WordsOf};

/// One word in 2,000 is a false positive. A million sagas fill about 2,500 blocks, so a search reads few in vain.
type WordFilter = Filter<16, 11>;

/// A block ends early at this number of words, so that long texts make neither a large file nor a large buffer.
const BLOCK_WORDS: usize = 1 << 17;

#[derive(Debug)]
pub(crate) struct Words(WordFilter);

/// It is part of the format.
fn hash(word: &str) -> u64 {
    payload_hash(word.as_bytes())
}

impl SearchedBlock for Words {
    fn may_match(&self, search: &Search) -> bool {
        let has = |word: &str| self.0.may_contain(hash(word));
        let has_all = |words: &Vec<String>| words.iter().all(|word| has(word));
        has(Search::ANY_WORD) || search.words.iter().any(has_all)
    }
}

impl Block for Words {
    /// The hashes of the words.
    type Open = Vec<u64>;
    type Reader = WordsOf;

    const EXTENSION: &'static str = ".words";

    fn add(hashes: &mut Self::Open, effect: &dyn Summarized, words_of: WordsOf) {
        words_of(&effect.whole(), &mut |word| hashes.push(hash(word)));
    }

    fn is_full(hashes: &Self::Open) -> bool {
        hashes.len() >= BLOCK_WORDS
    }

    fn end(hashes: Self::Open) -> Self {
        Self(filter_of(hashes))
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        put_filter(bytes, &self.0);
    }

    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        take_filter(bytes).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use catga_engine::Effect;
    use catga_vocabulary::Offset;

    use super::*;
    use crate::storage::summaries::{Summary, SummaryBuilder};

    #[test]
    fn long_texts_end_a_block_early() {
        let mut builder = SummaryBuilder::<Words>::new(1);
        for _ in 0..3 {
            builder.push(&Effect::default(), |_, add| (0..BLOCK_WORDS).for_each(|_| add("word")));
        }
        assert_eq!(builder.finish().blocks.len(), 3);
    }

    #[test]
    fn word_summary_round_trips_or_is_rejected() {
        catga_fuzz::target!(4_000, 256, |input: &[u8]| {
            // Small numbers, as they are in a summary.
            let wide = |byte: &u8| u64::from(byte % 24).to_le_bytes();
            for bytes in [input.to_vec(), input.iter().flat_map(wide).collect()] {
                let Some(summary) = Summary::<Words>::decode(&bytes) else { continue };
                assert_eq!(summary.encode(), bytes);
                let search = Search { words: vec![vec!["1014".into()]], ..Search::default() };
                let skipped = summary.skip_before(Offset(summary.last()), &search);
                assert!(skipped >= Offset(summary.first()));
            }
        });
    }
}
