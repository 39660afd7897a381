//! The filter by which a lookup passes the tables that lack its key.

use super::bloom_filter::BloomFilter;
use super::table::{FILTER, SPLIT_FILTER};
use crate::storage::segment::{FrameKind, SegmentReader, frame_bytes};

/// The size of the part of a split filter that has all bits of a key: eight words, each with one of them.
const PART_BYTES: usize = 32;

/// A spread filter of up to this many keys has 16 bits for each in place of 10, so that a twelfth as many other keys
/// pass it. A false positive costs the read of a block in a table of any size, and small tables are many but take little
/// memory.
const SMALL_TABLE_KEYS: u64 = 1 << 20;

/// The size of the frames of a filter that [stays in its file](StoredFilter::InFile). A multiple of [`PART_BYTES`].
pub(super) const FILTER_PAGE_BYTES: usize = 1 << 10;

/// The filter of a finished table.
pub(super) enum StoredFilter {
    InMemory(TableFilter),
    /// A split filter of `bytes` bytes, with the position of each of its frames. A lookup reads one of them, so the memory
    /// of a large store hardly grows with its filters.
    InFile {
        bytes: usize,
        pages: Vec<u64>,
    },
}

impl StoredFilter {
    /// False if the table in the file of `reader` has no key with this hash.
    pub(super) fn may_contain(&self, hash: u64, reader: &SegmentReader) -> bool {
        match self {
            Self::InMemory(filter) => filter.may_contain(hash),
            Self::InFile { bytes, pages } => {
                let at = pages[split_part(hash, *bytes) * PART_BYTES / FILTER_PAGE_BYTES];
                // Without the page, the block itself tells whether it has the key.
                let Ok(page) = reader.read_within(at, frame_bytes(FILTER_PAGE_BYTES) as usize)
                else {
                    return true;
                };
                split_bits(hash, *bytes).all(|(byte, bit)| {
                    page.payload.get(byte % FILTER_PAGE_BYTES).is_none_or(|bits| bits & bit != 0)
                })
            }
        }
    }
}

pub(super) enum TableFilter {
    /// The filter that every release reads. The bits of a key are spread over all of it.
    Spread(BloomFilter),
    /// A split block Bloom filter (Putze, Sanders and Singler, WEA 2007). A key costs one cache miss in place of seven.
    Split(Vec<u8>),
}

impl TableFilter {
    pub(super) fn spread(keys: u64) -> Self {
        let capacity = if keys <= SMALL_TABLE_KEYS { keys * 16 / 10 } else { keys };
        Self::Spread(BloomFilter::with_capacity(capacity))
    }

    pub(super) fn split(bits: u64) -> Self {
        let parts = bits.div_ceil(8 * PART_BYTES as u64).max(1);
        let parts = usize::try_from(parts).expect("the filter fits into memory");
        Self::Split(vec![0; parts * PART_BYTES])
    }

    /// The filter that frames of `kind` have stored; none if the bytes are no such filter.
    pub(super) fn from_bytes(kind: FrameKind, bytes: Vec<u8>) -> Option<Self> {
        if kind == FILTER {
            return BloomFilter::from_bytes(bytes).map(Self::Spread);
        }
        let is_valid = !bytes.is_empty() && bytes.len().is_multiple_of(PART_BYTES);
        is_valid.then_some(Self::Split(bytes))
    }

    /// The kind of the frames that store it.
    pub(super) fn kind(&self) -> FrameKind {
        match self {
            Self::Spread(_) => FILTER,
            Self::Split(_) => SPLIT_FILTER,
        }
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Spread(filter) => filter.as_bytes(),
            Self::Split(bytes) => bytes,
        }
    }

    pub(super) fn put(&mut self, hash: u64) {
        match self {
            Self::Spread(filter) => filter.put(hash),
            Self::Split(bytes) => {
                for (byte, bit) in split_bits(hash, bytes.len()) {
                    bytes[byte] |= bit;
                }
            }
        }
    }

    /// False if no key with this hash was added.
    pub(super) fn may_contain(&self, hash: u64) -> bool {
        match self {
            Self::Spread(filter) => filter.may_contain(hash),
            Self::Split(bytes) => {
                split_bits(hash, bytes.len()).all(|(byte, bit)| bytes[byte] & bit != 0)
            }
        }
    }
}

/// The number of the part that has the bits of a key, in a split filter of `bytes` bytes.
fn split_part(hash: u64, bytes: usize) -> usize {
    ((u128::from(hash) * (bytes / PART_BYTES) as u128) >> 64) as usize
}

/// The bits of a key in a split filter of `bytes` bytes. They are part of the file format.
fn split_bits(hash: u64, bytes: usize) -> impl Iterator<Item = (usize, u8)> {
    let part = split_part(hash, bytes);
    // The high bits of the hash have chosen the part. Five of the 40 lowest choose the bit of each word.
    (0..8_usize).map(move |word| {
        let bit = (hash >> (5 * word)) as usize % 32;
        (part * PART_BYTES + word * 4 + bit / 8, 1 << (bit % 8))
    })
}

catga_host::debug_fields!(TableFilter { .. });
catga_host::debug_fields!(StoredFilter { .. });

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::index::bloom_filter::hash;

    #[test]
    fn hardly_any_other_key_passes_the_spread_filter_of_a_small_table() {
        let key = |number: u64| hash(format!("order-{number}").as_bytes());
        let mut filter = TableFilter::spread(10_000);
        (0..10_000).for_each(|number| filter.put(key(number)));
        let others = (10_000..110_000).filter(|number| filter.may_contain(key(*number))).count();
        assert!(others < 200, "{others} of 100000");
    }

    #[test]
    fn split_filter_contains_every_key_and_few_others() {
        let key = |number: u64| hash(format!("order-{number}").as_bytes());
        let mut filter = TableFilter::split(10_000 * 11);
        (0..10_000).for_each(|number| filter.put(key(number)));
        assert!((0..10_000).all(|number| filter.may_contain(key(number))));
        let others = (10_000..110_000).filter(|number| filter.may_contain(key(*number))).count();
        assert!(others < 1200, "{others} of 100000");
    }
}
