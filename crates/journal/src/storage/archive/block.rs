//! A block: consecutive records in one compressed frame, whose position is the offset of the first.
//!
//! The payload, numbers little-endian: the number of records (32 bits); the size that they would have in frames of
//! their own (32 bits); the hash of the segment up to the last of them (64 bits); a zstd frame. That holds each record
//! after its length (32 bits). The three numbers let a start pass over the tail segment without decompressing it.

#[cfg(test)]
mod fuzz;

use std::cell::RefCell;
use std::io;

use bytes::{Buf, BufMut, Bytes};
use zstd::bulk::{Compressor, Decompressor};

use super::BLOCK;
use crate::storage::rolling_hash::extend_hash;
use crate::storage::segment::{Frame, SegmentError, SegmentReader, frame_bytes};

/// The size of the records of a block, unless it has only one. A read of one record decompresses them all.
pub(super) const BLOCK_BYTES: u64 = 16 << 10;

/// The limit of the format, which bounds the memory of a reader. A larger record is not compressed.
pub(super) const BLOCK_BYTES_MAX: u64 = 4 << 20;

/// The fastest of zstd's regular levels, since checkpoints compress.
const LEVEL: i32 = 1;

const HEAD_BYTES: usize = 16;

thread_local! {
    /// A new context for each block would allocate more than the block has.
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// What a block states about its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockHead {
    pub(super) first: u64,
    pub(super) count: u64,
    /// See [`TailSegment::record_bytes`](super::tail::TailSegment::record_bytes).
    pub(super) record_bytes: u64,
    /// The hash of the segment up to its last record.
    pub(super) hash: u64,
}

impl BlockHead {
    /// None if `frame` is no block, or states impossible numbers.
    pub(super) fn of(frame: &Frame) -> Option<Self> {
        if frame.kind != BLOCK {
            return None;
        }
        let mut head = frame.payload.get(..HEAD_BYTES)?;
        let count = u64::from(head.get_u32_le());
        let record_bytes = u64::from(head.get_u32_le());
        let is_possible = record_bytes <= BLOCK_BYTES_MAX
            && (1..=record_bytes / frame_bytes(0)).contains(&count)
            && frame.position.checked_add(count).is_some();
        let hash = head.get_u64_le();
        is_possible.then_some(Self { first: frame.position, count, record_bytes, hash })
    }

    pub(super) fn last(&self) -> u64 {
        self.first + self.count - 1
    }
}

/// A decompressed block.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) head: BlockHead,
    records: Vec<Bytes>,
}

impl Block {
    /// Decompresses `frame`, which `reader` has read.
    pub(super) fn read(reader: &SegmentReader, frame: &Frame) -> Result<Self, SegmentError> {
        Self::decode(frame).ok_or_else(|| reader.corrupt(frame.at, "a block cannot be decoded"))
    }

    fn decode(frame: &Frame) -> Option<Self> {
        let head = BlockHead::of(frame)?;
        // That suffices, since a length is shorter than the header of a frame.
        let mut plain = Vec::with_capacity(head.record_bytes as usize);
        let compressed = &frame.payload[HEAD_BYTES..];
        DECOMPRESSOR
            .with_borrow_mut(|decompressor| {
                decompressor.decompress_to_buffer(compressed, &mut plain)
            })
            .ok()?;
        let mut plain = Bytes::from(plain);
        let mut record_bytes = 0;
        let mut records = Vec::with_capacity(head.count as usize);
        for _ in 0..head.count {
            let length = plain.try_get_u32_le().ok()? as usize;
            if length > plain.len() {
                return None;
            }
            records.push(plain.split_to(length));
            record_bytes += frame_bytes(length);
        }
        (plain.is_empty() && record_bytes == head.record_bytes).then_some(Self { head, records })
    }

    /// The record at `offset`, if it has that. It shares the memory of the whole block.
    pub(super) fn record(&self, offset: u64) -> Option<&Bytes> {
        self.records.get(usize::try_from(offset.checked_sub(self.head.first)?).ok()?)
    }

    /// As [`record`](Self::record), in memory of its own. Otherwise each event of a sparse stream would keep a block.
    pub(super) fn copy(&self, offset: u64) -> Option<Bytes> {
        self.record(offset).map(|record| Bytes::copy_from_slice(record))
    }
}

/// Encodes one block after the other, in the same memory.
#[derive(Default)]
pub(super) struct BlockEncoder {
    /// Made for the first block, which a small checkpoint does not have.
    compressor: Option<Compressor<'static>>,
    plain: Vec<u8>,
}

impl BlockEncoder {
    /// The head and the payload of a block. `records` begin at the offset `first`, and follow records with `hash`.
    pub(super) fn encode(
        &mut self,
        first: u64,
        hash: u64,
        records: &[Bytes],
    ) -> io::Result<(BlockHead, Vec<u8>)> {
        let mut head = BlockHead { first, count: records.len() as u64, record_bytes: 0, hash };
        self.plain.clear();
        for record in records {
            self.plain.put_u32_le(record.len() as u32);
            self.plain.extend_from_slice(record);
            head.record_bytes += frame_bytes(record.len());
            head.hash = extend_hash(head.hash, record);
        }
        debug_assert!(head.record_bytes <= BLOCK_BYTES_MAX, "larger records stay plain");
        let compressor = match &mut self.compressor {
            Some(compressor) => compressor,
            None => self.compressor.insert(Compressor::new(LEVEL)?),
        };
        let compressed = compressor.compress(&self.plain)?;
        let mut payload = Vec::with_capacity(HEAD_BYTES + compressed.len());
        payload.put_u32_le(head.count as u32);
        payload.put_u32_le(head.record_bytes as u32);
        payload.put_u64_le(head.hash);
        payload.extend_from_slice(&compressed);
        Ok((head, payload))
    }
}
