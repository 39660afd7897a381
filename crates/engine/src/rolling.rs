use bytes::Bytes;
use catga_vocabulary::{Offset, StreamName};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::{InvalidEffect, Verdict};

/// The rolling hash of everything that was applied, to compare the states of nodes.
///
/// It covers the encoded entries, the verdicts, the event versions and the record writes. So a difference
/// between two states shows as soon as it affects a result, even if both nodes apply the same entries.
///
/// Entries without a recorded effect are skipped, so that each offset has one hash.
#[derive(Clone, Debug)]
pub(crate) struct RollingHash {
    hash: u64,
    /// The hash including the bytes of the current entry.
    begun: u64,
    /// The results of the current entry; reused to avoid allocations.
    outcome: Vec<u8>,
}

impl RollingHash {
    pub(crate) fn new(hash: u64) -> Self {
        Self { hash, begun: hash, outcome: Vec::new() }
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    pub(crate) fn begin(&mut self, raw: &[u8]) {
        self.begun = xxh3_64_with_seed(raw, self.hash);
        self.outcome.clear();
    }

    pub(crate) fn version(&mut self, version: u64) {
        self.outcome.extend_from_slice(&version.to_le_bytes());
    }

    pub(crate) fn record(&mut self, key: &StreamName, value: Option<&Bytes>, offset: Offset) {
        self.tagged(0x10 | u8::from(value.is_some()), offset.0, xxh3_64(key.as_str().as_bytes()));
        if let Some(value) = value {
            self.outcome.extend_from_slice(&xxh3_64(value).to_le_bytes());
        }
    }

    pub(crate) fn verdict(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Counted { offset } => self.tagged(1, offset.0, 0),
            Verdict::Duplicate { of } => self.tagged(2, of.0, 0),
            Verdict::Conflict { condition, at } => self.tagged(3, at.0, u64::from(condition)),
            Verdict::Invalid(rejection) => self.tagged(4, number(rejection), 0),
        }
    }

    /// Ends the entry, which counts only if it has recorded an effect.
    pub(crate) fn end(&mut self, has_recorded: bool) {
        if has_recorded {
            self.hash = xxh3_64_with_seed(&self.outcome, self.begun);
        }
    }

    fn tagged(&mut self, tag: u8, first: u64, second: u64) {
        let mut bytes = [tag; 17];
        bytes[1..9].copy_from_slice(&first.to_le_bytes());
        bytes[9..].copy_from_slice(&second.to_le_bytes());
        self.outcome.extend_from_slice(&bytes);
    }
}

/// Explicit, since the hash must not change with the order of the variants.
fn number(rejection: InvalidEffect) -> u64 {
    match rejection {
        InvalidEffect::Expired => 1,
        InvalidEffect::PayloadMismatch => 2,
        InvalidEffect::EngineVersion => 4,
    }
}
