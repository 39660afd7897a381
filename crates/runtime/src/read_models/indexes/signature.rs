//! Lets a walk through one index pass over the streams that a filter on another index rejects, without their records.
//!
//! The *signature* of a stream has one byte for each index: a hash of its only value there, or else [`NO_VALUE`] or
//! [`SEVERAL_VALUES`]. An entry has the signature if it is the stream's only entry in its index. So a new status
//! rewrites a few entries, and not one for each word of a text.
//!
//! A signature can only reject a stream, since different values share a hash.

use bytes::Bytes;
use catga_vocabulary::payload_hash;

const SEVERAL_VALUES: u8 = 0;
const NO_VALUE: u8 = 1;
const FIRST_HASH: u8 = 2;

/// The signature of a stream with these `values`, each of which begins with the number of one of that many `indexes`.
pub(super) fn of_values(values: &[Vec<u8>], indexes: usize) -> Bytes {
    let mut signature = vec![NO_VALUE; indexes];
    for value in values {
        let Some(byte) = signature.get_mut(place_of(value[0])) else { continue };
        *byte = if *byte == NO_VALUE { hash(&value[1..]) } else { SEVERAL_VALUES };
    }
    signature.into()
}

/// True if the stream's entry in the index `number` has the `signature`.
pub(super) fn is_in_entry(signature: &[u8], number: u8) -> bool {
    signature.get(place_of(number)).is_some_and(|byte| *byte >= FIRST_HASH)
}

/// The program's indexes have the numbers from 1. A hidden index lies beyond each signature.
fn place_of(number: u8) -> usize {
    usize::from(number.wrapping_sub(1))
}

fn hash(value: &[u8]) -> u8 {
    let hashes = u64::from(u8::MAX - FIRST_HASH) + 1;
    FIRST_HASH + (payload_hash(value) % hashes) as u8
}

/// The signatures of the streams that may have one of some values in an index.
pub(super) struct Possible {
    place: usize,
    bytes: [bool; 256],
}

impl Possible {
    pub(super) fn new(number: u8, values: &[Vec<u8>]) -> Self {
        let mut bytes = [false; 256];
        bytes[usize::from(SEVERAL_VALUES)] = true;
        for value in values {
            bytes[usize::from(hash(value))] = true;
        }
        Self { place: place_of(number), bytes }
    }

    /// An entry without a signature has an empty one, which rejects nothing.
    pub(super) fn rejects(&self, signature: &[u8]) -> bool {
        signature.get(self.place).is_some_and(|byte| !self.bytes[usize::from(*byte)])
    }
}
