//! A Bloom filter over keys (CACM 1970), with double hashing (Kirsch and
//! Mitzenmacher, ESA 2006).

use catga_vocabulary::payload_hash;

/// A filter with a false positive rate below one percent.
pub(crate) type BloomFilter = Filter<10, 7>;

/// The hash of a key. It is part of the file format.
pub(crate) fn hash(key: &[u8]) -> u64 {
    payload_hash(key)
}

/// A set of keys with false positives. It has `KEY_BITS` for each key, which sets `HASHES` of them.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Filter<const KEY_BITS: u64, const HASHES: u64>(Vec<u8>);

impl<const KEY_BITS: u64, const HASHES: u64> Filter<KEY_BITS, HASHES> {
    pub(crate) fn with_capacity(keys: u64) -> Self {
        let bytes = (keys * KEY_BITS).div_ceil(8).max(8);
        Self(vec![0; usize::try_from(bytes).expect("the filter fits into memory")])
    }

    /// The filter with these bytes; none if there are none.
    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Option<Self> {
        (!bytes.is_empty()).then_some(Self(bytes))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn put(&mut self, hash: u64) {
        for (byte, bit) in bit_positions::<HASHES>(hash, self.0.len()) {
            self.0[byte] |= bit;
        }
    }

    /// False if no key with this hash was added.
    pub(crate) fn may_contain(&self, hash: u64) -> bool {
        bit_positions::<HASHES>(hash, self.0.len()).all(|(byte, bit)| self.0[byte] & bit != 0)
    }
}

impl<const KEY_BITS: u64, const HASHES: u64> std::fmt::Debug for Filter<KEY_BITS, HASHES> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Filter").field("bytes", &self.0.len()).finish()
    }
}

/// The bits of a key in a filter of `bytes` bytes.
fn bit_positions<const HASHES: u64>(hash: u64, bytes: usize) -> impl Iterator<Item = (usize, u8)> {
    let bits = bytes as u64 * 8;
    // The second hash, odd so that it is never zero. The constant is that of SplitMix64.
    let step = hash.rotate_left(32).wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    (0..HASHES).map(move |number| {
        let mixed = hash.wrapping_add(number.wrapping_mul(step));
        // Scales the hash to the number of bits without a division.
        let bit = (u128::from(mixed) * u128::from(bits)) >> 64;
        ((bit / 8) as usize, 1 << (bit % 8))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_contains_every_key_and_few_others() {
        let key = |number: u64| hash(format!("order-{number}").as_bytes());
        let mut filter = BloomFilter::with_capacity(10_000);
        (0..10_000).for_each(|number| filter.put(key(number)));
        assert!((0..10_000).all(|number| filter.may_contain(key(number))));
        let others = (10_000..110_000).filter(|number| filter.may_contain(key(*number)));
        let others = others.count();
        assert!(others < 1500, "{others} of 100000");
    }
}
