//! Compaction of the history: what is removed from a sealed segment, and how nodes agree on it.
//!
//! The leader plans the compaction and writes two records. The [`CompactionRequest`] names the segment and the hash
//! that it will have. The [plan] has the fate of each answer, event and write of the original records. So the result
//! depends on the plan alone: not on a clock, on later marks, or on the generation from which a node starts.
//!
//! A request may span several segments, which it merges. Segments are never split, so on each node the range of a
//! request consists of whole segments.

#[cfg(test)]
mod fuzz;
mod plan;

use bytes::Bytes;
use catga_vocabulary::StreamName;

use crate::storage::numbers;

pub(crate) use self::plan::{PlanReader, PlanWriter};

/// The prefix of the keys of all requests.
pub(crate) const REQUESTS: &str = "catga.compaction/";

/// Requests a new generation of a sealed segment. The offset of this record is the number of the generation.
///
/// A merge writes it under the key of each of its segments. The copies stay, so that a node which still has such a
/// segment finds what has become of it, and plans nothing for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompactionRequest {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The hash over the compacted records.
    pub(crate) hash: u64,
    /// The segment is planned again once answers of this time are old, to remove the callers of forgotten events.
    /// None before engine version 6, when plans had no writes.
    pub(crate) callers_due_ms: Option<u64>,
}

impl CompactionRequest {
    pub(crate) fn key(first: u64) -> StreamName {
        StreamName::from_stored(format!("{REQUESTS}{first:016x}"))
    }

    pub(crate) fn plan_key(first: u64) -> StreamName {
        StreamName::from_stored(format!("catga.compaction-plan/{first:016x}"))
    }

    /// True if its plan has the format of engine version 6.
    pub(crate) fn has_writes(self) -> bool {
        self.callers_due_ms.is_some()
    }

    /// The numbers, 64-bit little-endian.
    pub(crate) fn encode(self) -> Bytes {
        let mut all = vec![self.first, self.last, self.hash];
        all.extend(self.callers_due_ms);
        numbers::encode(&all)
    }

    pub(crate) fn decode(mut value: &[u8]) -> Option<Self> {
        let [first, last, hash] = numbers::take(&mut value)?;
        let callers_due_ms = numbers::take::<1>(&mut value).map(|[due_ms]| due_ms);
        let is_valid = value.is_empty() && (1..=last).contains(&first);
        is_valid.then_some(Self { first, last, hash, callers_due_ms })
    }
}

/// What a compaction does with a part of a record. A later plan never gives it an earlier fate. Plans store the
/// numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fate {
    #[default]
    Kept = 0,
    /// A write keeps its key. An answer keeps the scope of its idempotency key, and whether it is a rejection. An
    /// event is never emptied.
    Emptied = 1,
    Removed = 2,
}

impl Fate {
    const ALL: [Self; 3] = [Self::Kept, Self::Emptied, Self::Removed];

    pub(crate) fn removed_if(is_removed: bool) -> Self {
        if is_removed { Self::Removed } else { Self::Kept }
    }
}

/// What a compaction removes from one record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Removal {
    pub(crate) answer: Fate,
    /// One for each original event of the effect.
    pub(crate) events: Vec<Fate>,
    /// One for each original write; none before engine version 6.
    pub(crate) writes: Vec<Fate>,
}

impl Removal {
    /// In the order of a plan.
    pub(crate) fn fates(&self) -> impl Iterator<Item = Fate> {
        std::iter::once(&self.answer).chain(&self.events).chain(&self.writes).copied()
    }
}
