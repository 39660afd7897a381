//! Compaction of the history: what is removed from a sealed segment, and how nodes agree on it.
//!
//! The leader plans the compaction and writes two records. The [`CompactionRequest`] names the segment and the hash
//! that it will have. The [`CompactionPlan`] has a bit for each answer and each event of the original segment. So the
//! result depends on the plan alone: not on a clock, on later marks, or on the generation from which a node starts.

use bytes::Bytes;
use catga_core::{Offset, StreamName};

use crate::gather::Gather;
use crate::storage::numbers;
use crate::storage::record::Record;

/// The prefix of the keys of all requests.
pub(crate) const REQUESTS: &str = "catga.compaction/";

/// Requests a new generation of a sealed segment. The offset of this record is the number of the generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompactionRequest {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The hash over the compacted records.
    pub(crate) hash: u64,
}

impl CompactionRequest {
    pub(crate) fn key(first: u64) -> StreamName {
        StreamName::from_stored(format!("{REQUESTS}{first:016x}"))
    }

    /// The numbers, 64-bit little-endian.
    pub(crate) fn encode(self) -> Bytes {
        numbers::encode(&[self.first, self.last, self.hash])
    }

    pub(crate) fn decode(mut value: &[u8]) -> Option<Self> {
        let [first, last, hash] = numbers::take(&mut value)?;
        value.is_empty().then_some(Self { first, last, hash })
    }
}

/// What a compaction removes from one record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Removal {
    pub(crate) answer: bool,
    /// One flag per original event of the effect; true removes the event.
    pub(crate) events: Vec<bool>,
}

impl Removal {
    /// Compacts `record`, which is at `offset` and was decoded from `bytes`.
    pub(crate) fn apply(&self, offset: Offset, mut record: Record, bytes: Bytes) -> Bytes {
        if !self.answer && !self.events.contains(&true) {
            return bytes;
        }
        record.remove(offset, &self.events, self.answer);
        record.encode()
    }
}

/// The removals from all records of a segment: for each a bit for its answer and one for each event, lowest bit first.
#[derive(Debug, Default)]
pub(crate) struct CompactionPlan {
    bytes: Vec<u8>,
    /// The number of bits that were written or read.
    bits: usize,
}

impl CompactionPlan {
    pub(crate) fn key(first: u64) -> StreamName {
        StreamName::from_stored(format!("catga.compaction-plan/{first:016x}"))
    }

    /// Adds the removal from the next record.
    pub(crate) fn push(&mut self, removal: &Removal) {
        for bit in [removal.answer].iter().chain(&removal.events) {
            self.bytes.resize(self.bits / 8 + 1, 0);
            self.bytes[self.bits / 8] |= u8::from(*bit) << (self.bits % 8);
            self.bits += 1;
        }
    }

    pub(crate) fn encode(self) -> Bytes {
        self.bytes.into()
    }

    pub(crate) fn decode(value: &[u8]) -> Self {
        Self { bytes: value.to_vec(), bits: 0 }
    }

    /// Reads the removal from the next record. A plan that is too short removes nothing more, so the hash differs.
    pub(crate) fn next(&mut self, record: &Record) -> Removal {
        let mut bit = || {
            let (byte, shift) = (self.bytes.get(self.bits / 8), self.bits % 8);
            self.bits += 1;
            byte.is_some_and(|byte| byte >> shift & 1 == 1)
        };
        Removal { answer: bit(), events: (0..record.original_events()).map(|_| bit()).gather() }
    }
}
