//! Decides when a compacted segment is rewritten again, to remove the callers of its forgotten events.
//!
//! A record keeps its caller for as long as it keeps its answer. All builds remove the two together, and all nodes
//! must get the same records from a plan. So the leader plans once more when those answers have become old.

use catga_core::Timestamp;
use catga_core::sorted::VecMap;
use catga_engine::Metadata;
use parking_lot::Mutex;

use crate::storage::archive::SealedSegment;
use crate::storage::record::Record;

/// How long the oldest caller of a segment waits for younger ones, so that the segment is rewritten at most weekly.
const GATHERED_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// True if the record has a caller, a tenant or a trace, and a compaction has removed all its events.
pub(super) fn has_leftover_caller(record: &Record) -> bool {
    let effect = &record.effect;
    effect.events.is_empty()
        && !record.removed.events.is_empty()
        && effect.metadata != Metadata::default()
}

/// The times of the oldest and the newest record with a leftover caller.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CallerTimes(Option<(Timestamp, Timestamp)>);

impl CallerTimes {
    pub(super) fn add(&mut self, at: Timestamp) {
        let (oldest, newest) = self.0.unwrap_or((at, at));
        self.0 = Some((oldest.min(at), newest.max(at)));
    }

    /// True if it is time for a rewrite that removes the answers before `answers_from`.
    pub(super) fn is_due(self, answers_from: Timestamp) -> bool {
        self.0.is_some_and(|(oldest, newest)| {
            let gathered = oldest.as_millis().saturating_add(GATHERED_MS);
            gathered.min(newest.as_millis()) < answers_from.as_millis()
        })
    }
}

/// The [`CallerTimes`] of the compacted segments, so that each generation is read once and not in each pass.
#[derive(Debug, Default)]
pub(super) struct LeftoverCallers(Mutex<VecMap<u64, (u64, CallerTimes)>>);

impl LeftoverCallers {
    pub(super) fn get(&self, sealed: &SealedSegment) -> Option<CallerTimes> {
        let (generation, times) = *self.0.lock().get(&sealed.first)?;
        (generation == sealed.generation).then_some(times)
    }

    pub(super) fn put(&self, sealed: &SealedSegment, times: CallerTimes) {
        self.0.lock().insert(sealed.first, (sealed.generation, times));
    }
}
