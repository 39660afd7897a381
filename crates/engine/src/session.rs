use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catga_vocabulary::Offset;

use crate::Limits;
use crate::chunked::{ChunkIndex, ChunkedQueue};

/// The offset and payload hash of the effect that recorded an id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IdRecord {
    pub(crate) offset: Offset,
    pub(crate) payload_hash: u64,
}

/// An id below the low-water mark that may still be retried.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeptId {
    /// The journal time at which the low-water mark passed the id.
    pub(crate) since_ms: u64,
    /// None if the id is not recorded; a retry may still record it.
    pub(crate) recorded: Option<IdRecord>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceState {
    New,
    Recorded(IdRecord),
    Expired,
}

/// The ids of one start of a node.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) node: Arc<str>,
    /// Sequences below this one are forgotten, except those in `kept`.
    pub(crate) low_water: u64,
    /// The recorded ids from the low-water mark on, in ascending order. Commands are applied nearly in the order
    /// of their ids, so almost every insertion is at the end.
    pub(crate) ids: ChunkedQueue<(u64, IdRecord)>,
    /// Ids below the low-water mark. Expired ones are ignored, and removed when space is needed.
    pub(crate) kept: BTreeMap<u64, KeptId>,
}

impl Session {
    pub(crate) fn new(node: Arc<str>) -> Self {
        Self { node, low_water: 0, ids: ChunkedQueue::default(), kept: BTreeMap::new() }
    }

    pub(crate) fn find(&self, sequence: u64, time_ms: u64, limits: &Limits) -> SequenceState {
        let recorded = if sequence < self.low_water {
            match self.kept.get(&sequence) {
                Some(kept) if !is_expired(kept, time_ms, limits) => kept.recorded,
                _ => return SequenceState::Expired,
            }
        } else {
            let index = self.search(sequence).ok();
            index.and_then(|index| self.ids.at(index)).map(|(_, recorded)| *recorded)
        };
        recorded.map_or(SequenceState::New, SequenceState::Recorded)
    }

    /// Records a new sequence.
    pub(crate) fn record(&mut self, sequence: u64, recorded: IdRecord) {
        if sequence < self.low_water {
            if let Some(kept) = self.kept.get_mut(&sequence) {
                kept.recorded = Some(recorded);
            }
        } else if let Err(index) = self.search(sequence) {
            match index {
                None => self.ids.push_back((sequence, recorded)),
                Some(index) => self.ids.insert(index, (sequence, recorded)),
            }
        }
    }

    /// Raises the low-water mark and forgets the sequences below, except `kept`.
    ///
    /// The mark stops at the first kept sequence beyond the limit, which must not be forgotten.
    pub(crate) fn raise(&mut self, low_water: u64, kept: &[u64], time_ms: u64, limits: &Limits) {
        if low_water <= self.low_water {
            return;
        }
        self.low_water =
            if kept.is_empty() { low_water } else { self.keep(low_water, kept, time_ms, limits) };
        self.forget_below_mark();
    }

    /// Removes the ids below the low-water mark from `ids`. The records of kept ones move to `kept`.
    pub(crate) fn forget_below_mark(&mut self) {
        while let Some(&(sequence, recorded)) = self.ids.front() {
            if sequence >= self.low_water {
                break;
            }
            self.ids.pop_front();
            if let Some(kept) = self.kept.get_mut(&sequence) {
                kept.recorded = Some(recorded);
            }
        }
    }

    /// Keeps the sequences that the mark is about to pass. Returns how far it may be raised.
    fn keep(&mut self, low_water: u64, kept: &[u64], time_ms: u64, limits: &Limits) -> u64 {
        let passed = self.low_water..low_water;
        let passed: BTreeSet<u64> =
            kept.iter().copied().filter(|number| passed.contains(number)).collect();
        // Without a retention time, no sequence is kept.
        if passed.is_empty() || limits.kept_retention_ms == 0 {
            return low_water;
        }
        self.kept.retain(|_, kept| !is_expired(kept, time_ms, limits));
        for sequence in passed {
            if self.kept.len() >= limits.kept {
                return sequence;
            }
            let kept = KeptId { since_ms: time_ms, recorded: None };
            self.kept.insert(sequence, kept);
        }
        low_water
    }

    /// The kept sequences that have not expired, in ascending order.
    pub(crate) fn kept(
        &self,
        time_ms: u64,
        limits: &Limits,
    ) -> impl Iterator<Item = (u64, &KeptId)> {
        let kept = self.kept.iter().map(|(sequence, kept)| (*sequence, kept));
        kept.filter(move |(_, kept)| !is_expired(kept, time_ms, limits))
    }

    /// Finds a sequence in `ids`, or where to insert it; none is the end.
    fn search(&self, sequence: u64) -> Result<ChunkIndex, Option<ChunkIndex>> {
        match self.ids.back() {
            Some((last, _)) if *last >= sequence => {
                self.ids.search(&sequence, |(sequence, _)| *sequence).map_err(Some)
            }
            _ => Err(None),
        }
    }
}

fn is_expired(kept: &KeptId, time_ms: u64, limits: &Limits) -> bool {
    time_ms.saturating_sub(kept.since_ms) >= limits.kept_retention_ms
}
