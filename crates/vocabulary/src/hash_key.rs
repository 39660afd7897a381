//! The keyed hash for values that no caller may compute, such as the ids of `tx.new_id()`.

use std::hash::Hasher;

use siphasher::sip128::{Hasher128, SipHasher24};

/// A secret key of 128 bits for SipHash-2-4. Without the key, no number of hashes helps to predict another one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct HashKey(pub [u64; 2]);

impl HashKey {
    /// Hashes the little-endian bytes of `numbers`. The results are stored, so this never changes.
    #[inline]
    pub fn hash<const N: usize>(self, numbers: [u64; N]) -> u128 {
        self.hash_bytes(numbers.map(u64::to_le_bytes).as_flattened())
    }

    /// Hashes `bytes`. The results are stored, so this never changes.
    #[inline]
    pub fn hash_bytes(self, bytes: &[u8]) -> u128 {
        let Self([low, high]) = self;
        let mut hasher = SipHasher24::new_with_keys(low, high);
        hasher.write(bytes);
        hasher.finish128().into()
    }
}

crate::format_by!(Debug for HashKey, |_, f| f.write_str("HashKey(•••)"));
