//! Encodes the notes in the file `attempts`. A note is written before an attempt and erased after it, so the notes that
//! a crash leaves behind show which items (such as events) were being processed.
//!
//! A note has 16 bytes: the three fields of [`Note`] in little-endian order, and a checksum of 4 bytes. The file is an
//! array of such 16-byte slots. A free slot has only zeros, which fail the checksum.

use bytes::{Buf, BufMut};
use xxhash_rust::xxh3::xxh3_64;

/// Says that an attempt at an item has begun and not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Note {
    /// A hash that identifies the item and its background work, such as an event and its subscriber.
    pub(super) item: u64,
    /// How many consecutive attempts at the item were cut off by a crash. The attempt that writes the note is counted
    /// in advance.
    pub(super) crashes: u16,
    /// How often the node has started since the last of those attempts.
    pub(super) starts: u16,
}

impl Note {
    pub(super) const LEN: usize = 16;

    /// The number of bytes that the checksum covers.
    const CHECKED: usize = 12;

    pub(super) fn encode(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        let mut fields = &mut bytes[..];
        fields.put_u64_le(self.item);
        fields.put_u16_le(self.crashes);
        fields.put_u16_le(self.starts);

        let checksum = xxh3_64(&bytes[..Self::CHECKED]) as u32;
        bytes[Self::CHECKED..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// The notes in `bytes`. Free slots and those that a power failure has damaged are skipped.
    pub(super) fn decode_all(bytes: &[u8]) -> impl Iterator<Item = Self> {
        bytes.as_chunks::<{ Self::LEN }>().0.iter().filter_map(|slot| {
            let mut rest = slot.as_slice();
            let item = rest.get_u64_le();
            let crashes = rest.get_u16_le();
            let starts = rest.get_u16_le();
            let note = Self { item, crashes, starts };
            // Encoding the note again verifies the checksum.
            (note.encode() == slot.as_slice()).then_some(note)
        })
    }
}
