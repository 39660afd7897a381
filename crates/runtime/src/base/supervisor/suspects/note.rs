use bytes::{Buf, BufMut};
use xxhash_rust::xxh3::xxh3_64;

/// One slot of the file: an item whose attempt has begun and not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Note {
    /// The hash of the work and the item.
    pub(super) item: u64,
    /// The attempts in a row that have not ended.
    pub(super) crashes: u16,
    /// The starts of the node since the last of them.
    pub(super) starts: u16,
}

impl Note {
    pub(super) const LEN: usize = 16;

    /// The bytes before the checksum.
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
        bytes.chunks_exact(Self::LEN).filter_map(|slot| {
            let mut rest = slot;
            let item = rest.get_u64_le();
            let crashes = rest.get_u16_le();
            let starts = rest.get_u16_le();
            Some(Self { item, crashes, starts }).filter(|note| note.encode() == slot)
        })
    }
}
