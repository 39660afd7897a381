//! The changes that become one table. They share one buffer, since a checkpoint has tens of thousands.

use super::block::{self, ChangeRange};

/// Changes of the index, in any order. Of several changes of a key, the one that was added first counts.
#[derive(Debug, Default)]
pub struct Changes {
    /// Encoded as in a [block].
    bytes: Vec<u8>,
    places: Vec<Place>,
}

/// A digit of a key, by which it is compared without a read of the buffer, and the position of its change there.
type Place = ([u64; 2], usize);

const DIGIT_BYTES: usize = 16;

/// So few keys with equal digits are compared as a whole.
const FEW: usize = 4;

/// More than a usual head takes with its key and their lengths.
const HEAD_BYTES: usize = 96;

impl Changes {
    /// No changes, with room for about `count` heads. A growing buffer would copy megabytes.
    pub(crate) fn for_heads(count: usize) -> Self {
        let bytes = Vec::with_capacity(count * HEAD_BYTES);
        // One more for the offset of the marks.
        let places = Vec::with_capacity(count + 1);
        Self { bytes, places }
    }

    /// Adds a change. Without a value it deletes the key.
    pub fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.places.push((digit(key, 0), self.bytes.len()));
        block::put(&mut self.bytes, key, value);
    }

    /// Sorts by key, and keeps only the changes that count and for which `is_needed`.
    pub(super) fn sort(&mut self, mut is_needed: impl FnMut(&[u8], Option<&[u8]>) -> bool) {
        let bytes = &self.bytes;
        let key = |at: usize| change(bytes, at).key(bytes);
        sort_by_digits(&mut self.places, key);
        self.places.dedup_by(|later, first| later.0 == first.0 && key(later.1) == key(first.1));
        self.places.retain(|(_, at)| is_needed(key(*at), change(bytes, *at).value(bytes)));
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], Option<&[u8]>)> {
        let changes = self.places.iter().map(|(_, at)| change(&self.bytes, *at));
        changes.map(|change| (change.key(&self.bytes), change.value(&self.bytes)))
    }
}

/// Sorts by key and then by position, one digit after the other. Names share long beginnings, such as their category and
/// the time in their ids, so comparing whole keys would read each key from the buffer many times.
fn sort_by_digits<'a>(places: &mut [Place], key: impl Fn(usize) -> &'a [u8]) {
    // Each part has keys that are equal before `start`, and their digits from there.
    let mut parts = vec![(places, 0)];
    while let Some((part, start)) = parts.pop() {
        part.sort_unstable_by_key(|place| place.0);
        let next = start + DIGIT_BYTES;
        for equal in part.chunk_by_mut(|one, other| one.0 == other.0) {
            if equal.len() > FEW && equal.iter().any(|place| key(place.1).len() > next) {
                for place in equal.iter_mut() {
                    place.0 = digit(key(place.1), next);
                }
                parts.push((equal, next));
            } else {
                equal.sort_unstable_by_key(|place| (key(place.1), place.1));
            }
        }
    }
}

/// The bytes of `key` from `start` on, cut or padded with zeros.
fn digit(key: &[u8], start: usize) -> [u64; 2] {
    let rest = key.get(start..).unwrap_or_default();
    let length = rest.len().min(DIGIT_BYTES);
    let mut padded = [0; DIGIT_BYTES];
    padded[..length].copy_from_slice(&rest[..length]);
    let number = u128::from_be_bytes(padded);
    [(number >> 64) as u64, number as u64]
}

fn change(bytes: &[u8], at: usize) -> ChangeRange {
    block::change_at(bytes, at).expect("a change was put there")
}

#[cfg(test)]
impl FromIterator<super::KeyChange> for Changes {
    fn from_iter<I: IntoIterator<Item = super::KeyChange>>(all: I) -> Self {
        let mut changes = Self::default();
        all.into_iter().for_each(|(key, value)| changes.push(&key, value.as_deref()));
        changes
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::conformance::Random;

    #[test]
    fn keys_with_equal_beginnings_are_sorted_and_their_first_changes_count() {
        let mut random = Random::new(1);
        let mut changes = Changes::default();
        let mut expected = BTreeMap::new();
        for number in 0..6000_u32 {
            // Zeros look like the padding of a short key.
            let mut key = vec![0; random.below(70)];
            key.extend((0..random.below(3)).map(|_| random.below(3) as u8));
            let value = (random.below(2) == 0).then(|| number.to_le_bytes().to_vec());
            changes.push(&key, value.as_deref());
            expected.entry(key).or_insert(value);
        }
        changes.sort(|_, _| true);
        assert!(
            changes.iter().eq(expected.iter().map(|(key, value)| (&key[..], value.as_deref())))
        );
    }
}
