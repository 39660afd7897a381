//! A block: changes sorted by key. For each the lengths of key and value, 32-bit little-endian,
//! then both. A deleted key has the value length [`DELETED`].

use std::ops::Range;

use bytes::{Buf, BufMut};

/// Marks a deletion in place of the value's length.
const DELETED: u32 = u32::MAX;

/// The byte ranges of a change in its block. Unlike a change with shared buffers, it needs no
/// reference counting during a scan.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangeRange {
    key: Range<usize>,
    /// None for a deletion.
    value: Option<Range<usize>>,
}

impl ChangeRange {
    #[inline]
    pub(super) fn key<'a>(&self, block: &'a [u8]) -> &'a [u8] {
        &block[self.key.clone()]
    }

    #[inline]
    pub(super) fn value<'a>(&self, block: &'a [u8]) -> Option<&'a [u8]> {
        self.value.as_ref().map(|value| &block[value.clone()])
    }

    /// The same change, without the first `bytes` of its key.
    #[inline]
    pub(super) fn without_prefix(mut self, bytes: usize) -> Self {
        self.key.start = self.key.end.min(self.key.start + bytes);
        self
    }

    pub(super) fn is_deletion(&self) -> bool {
        self.value.is_none()
    }

    /// The size of key and value.
    pub(super) fn len(&self) -> usize {
        self.end() - self.key.start
    }

    /// The start of the next change.
    pub(super) fn end(&self) -> usize {
        self.value.as_ref().map_or(self.key.end, |value| value.end)
    }
}

/// Appends a change to a block.
pub(super) fn put(block: &mut Vec<u8>, key: &[u8], value: Option<&[u8]>) {
    let length =
        |bytes: &[u8]| u32::try_from(bytes.len()).expect("keys and values fit into an entry");
    block.put_u32_le(length(key));
    block.put_u32_le(value.map_or(DELETED, length));
    block.put_slice(key);
    block.put_slice(value.unwrap_or_default());
}

/// The change at byte `at`; none if there is no valid one.
#[inline]
pub(super) fn change_at(block: &[u8], at: usize) -> Option<ChangeRange> {
    let mut lengths = block.get(at..at + 8)?;
    let key = lengths.get_u32_le() as usize;
    let value = lengths.get_u32_le();
    let key = at + 8..at + 8 + key;
    let value = (value != DELETED).then(|| key.end..key.end + value as usize);
    let place = ChangeRange { key, value };
    (place.end() <= block.len()).then_some(place)
}

/// Looks up `key`: not in this block, deleted, or its value. The error is an invalid block.
pub(super) fn find<'a>(block: &'a [u8], key: &[u8]) -> Result<Option<Option<&'a [u8]>>, ()> {
    let mut at = 0;
    while at < block.len() {
        let change = change_at(block, at).ok_or(())?;
        match change.key(block).cmp(key) {
            std::cmp::Ordering::Less => at = change.end(),
            std::cmp::Ordering::Equal => return Ok(Some(change.value(block))),
            std::cmp::Ordering::Greater => break,
        }
    }
    Ok(None)
}
