//! The end of a table: after the blocks follow the frames of the filter, the tallies if the table has any, the footer,
//! a small frame with the position of the footer, and the seal.
//!
//! The footer: the number of changes, the end of the blocks, the size of the filter and the hash
//! over the blocks, all 64-bit little-endian; the number of blocks; for each block its position, in
//! units of the frame alignment, and the end of its first key in the keys, both 32-bit; the keys.
//!
//! Unless a table is portable, a first key is cut after the byte in which it differs from the key before it.

use bytes::{Buf, BufMut, Bytes};

use crate::storage::numbers;
use crate::storage::partition::partition_point;

/// The frame alignment, in which positions are counted.
const UNIT: u64 = 8;

/// The size of the fields before the lines of the blocks.
const HEAD_BYTES: usize = 36;

/// The size of a block's line, without its key.
const LINE_BYTES: usize = 8;

/// The metadata of a table, held in memory.
#[derive(Clone)]
pub(super) struct Footer {
    /// The number of changes.
    pub(super) count: u64,
    /// An upper bound for the end of the last block.
    pub(super) blocks_end: u64,
    pub(super) filter_bytes: u64,
    /// The hash over the blocks, which identifies the contents.
    pub(super) hash: u64,
    pub(super) blocks: usize,
    /// The lines and keys, encoded as on disk to save memory.
    bytes: Bytes,
}

/// Collects the footer of a table that is being written.
#[derive(Debug, Default)]
pub(super) struct FooterBuilder {
    lines: Vec<u8>,
    keys: Vec<u8>,
}

impl FooterBuilder {
    /// Adds the block at `at`, which begins with `key`.
    pub(super) fn push(&mut self, at: u64, key: &[u8]) {
        self.keys.extend_from_slice(key);
        self.lines.put_u32_le(number(at / UNIT));
        self.lines.put_u32_le(number(self.keys.len() as u64));
    }

    pub(super) fn footer(
        self,
        count: u64,
        blocks_end: u64,
        filter_bytes: u64,
        hash: u64,
    ) -> Footer {
        let bytes = Bytes::from([&*self.lines, &*self.keys].concat());
        let blocks = self.lines.len() / LINE_BYTES;
        Footer { count, blocks_end, filter_bytes, hash, blocks, bytes }
    }
}

fn number(value: u64) -> u32 {
    u32::try_from(value).expect("a table is below 32 GiB, and its keys are below 4 GiB")
}

impl Footer {
    /// Encodes it in two parts, so that the large second one is not copied.
    pub(super) fn encode(&self) -> (Vec<u8>, &[u8]) {
        let mut head = Vec::with_capacity(HEAD_BYTES);
        numbers::put(&mut head, &[self.count, self.blocks_end, self.filter_bytes, self.hash]);
        head.put_u32_le(number(self.blocks as u64));
        (head, &self.bytes)
    }

    /// None if the bytes are not a footer.
    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let [count, blocks_end, filter_bytes, hash] = numbers::take(&mut bytes)?;
        let blocks = bytes.try_get_u32_le().ok()? as usize;
        let keys = bytes.len().checked_sub(blocks.checked_mul(LINE_BYTES)?)?;
        let footer = Self { count, blocks_end, filter_bytes, hash, blocks, bytes };
        let mut before = (0, 0);
        for block in 0..blocks {
            let line @ (at, key_end) = footer.line(block);
            if at <= before.0 || key_end < before.1 || key_end > keys {
                return None;
            }
            before = line;
        }
        (before.0 < blocks_end.max(1) && before.1 == keys).then_some(footer)
    }

    /// Its size in memory.
    pub(super) fn len(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// The start of a block, and an upper bound for its end.
    pub(super) fn block_range(&self, block: usize) -> (u64, u64) {
        let next = block + 1;
        let end = if next < self.blocks { self.line(next).0 } else { self.blocks_end };
        (self.line(block).0, end)
    }

    pub(super) fn key(&self, block: usize) -> &[u8] {
        let start = block.checked_sub(1).map_or(0, |before| self.line(before).1);
        let keys = &self.bytes[self.blocks * LINE_BYTES..];
        &keys[start..self.line(block).1]
    }

    /// The only block that may contain `key`; none if `key` is below the first.
    pub(super) fn block_with(&self, key: &[u8]) -> Option<usize> {
        partition_point(self.blocks, |block| self.key(block) <= key).checked_sub(1)
    }

    fn line(&self, block: usize) -> (u64, usize) {
        let mut line = &self.bytes[block * LINE_BYTES..];
        (u64::from(line.get_u32_le()) * UNIT, line.get_u32_le() as usize)
    }
}

catga_host::debug_fields!(Footer { count, blocks, .. });
