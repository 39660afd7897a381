//! The changes that become one table. They share one buffer, since a checkpoint has tens of thousands.

use bytes::BufMut;

use super::block::{self, ChangeRange};

/// Changes of the index, in any order. Of several changes of a key, the one that was added first counts.
#[derive(Debug, Default)]
pub struct Changes {
    /// Encoded as in a [block].
    bytes: Vec<u8>,
    /// The beginning of each key, which decides most comparisons without a read of `bytes`, and its place there.
    places: Vec<([u64; 2], usize)>,
}

impl Changes {
    /// Adds a change. Without a value it deletes the key.
    pub fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        let mut padded = [0; 16];
        (&mut padded[..]).put_slice(&key[..key.len().min(16)]);
        let beginning = u128::from_be_bytes(padded);
        self.places.push(([(beginning >> 64) as u64, beginning as u64], self.bytes.len()));
        block::put(&mut self.bytes, key, value);
    }

    /// Sorts by key, and keeps only the changes that count and for which `is_needed`.
    pub(super) fn sort(&mut self, mut is_needed: impl FnMut(&[u8], Option<&[u8]>) -> bool) {
        let bytes = &self.bytes;
        let key = |at: usize| change(bytes, at).key(bytes);
        self.places.sort_unstable_by(|one, other| {
            one.0.cmp(&other.0).then_with(|| (key(one.1), one.1).cmp(&(key(other.1), other.1)))
        });
        self.places.dedup_by(|later, first| later.0 == first.0 && key(later.1) == key(first.1));
        self.places.retain(|(_, at)| is_needed(key(*at), change(bytes, *at).value(bytes)));
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], Option<&[u8]>)> {
        let changes = self.places.iter().map(|(_, at)| change(&self.bytes, *at));
        changes.map(|change| (change.key(&self.bytes), change.value(&self.bytes)))
    }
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
        let (mut changes, mut expected) = (Changes::default(), BTreeMap::new());
        for number in 0..2000_u32 {
            // Zeros look like the padding of a short key.
            let mut key = vec![0; random.below(20)];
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
