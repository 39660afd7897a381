//! The end of a range of times at which its pages begin, as a cursor names it.
//!
//! A query may compute such a range from the clock, so its ends may move between pages. Only the end at which the pages
//! begin can hide entries: those that it has gained lie before the cursor, and were on no page.

use catga_vocabulary::Timestamp;

/// An end that is this close to the node's clock counts as the present.
pub(super) const PRESENT_MS: u64 = 60_000;

/// Encodes a time as the index of a list does, which may reverse it.
pub(crate) type EncodeTime = fn(Timestamp) -> Vec<u8>;

/// Where the pages of a range of times begin.
pub(super) struct WalkStart {
    /// The end of the key range, without the parts that all entries share. It has a few bytes.
    pub(super) key: Vec<u8>,
    /// True if the end is the present. What such an end gains is newer than the earlier page, which no cursor shows.
    pub(super) is_present: bool,
}

impl WalkStart {
    pub(super) fn new(key: &[u8], encode: EncodeTime, wall_ms: u64) -> Self {
        let is_reached = |millis| encode(Timestamp::from_millis(millis)).as_slice() <= key;
        let earliest = wall_ms.saturating_sub(PRESENT_MS);
        let latest = wall_ms.saturating_add(PRESENT_MS);
        // The key lies between the two, in either order of the index.
        Self { key: key.to_vec(), is_present: is_reached(earliest) != is_reached(latest) }
    }

    pub(super) fn write(&self, cursor: &mut Vec<u8>) {
        cursor.extend([u8::from(self.is_present), self.key.len() as u8]);
        cursor.extend(&self.key);
    }

    /// The reverse of [`write`](Self::write). Also returns the rest of `cursor`.
    pub(super) fn read(cursor: &[u8]) -> Option<(Self, &[u8])> {
        let (&[is_present, length], rest) = cursor.split_first_chunk::<2>()?;
        let (key, rest) = rest.split_at_checked(length.into())?;
        Some((Self { key: key.to_vec(), is_present: is_present == 1 }, rest))
    }
}
