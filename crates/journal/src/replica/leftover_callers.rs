//! Decides when a compacted segment is rewritten again, to remove the callers of its forgotten events.
//!
//! A record keeps its caller for as long as it keeps its answer. All builds remove the two together, and all nodes
//! must get the same records from a plan. So the leader plans once more when those answers have become old.

use std::collections::BTreeMap;

use catga_engine::Metadata;
use catga_vocabulary::Timestamp;
use parking_lot::Mutex;

use crate::storage::archive::SealedSegment;
use crate::storage::record::Record;

/// How long the oldest caller of a segment waits for younger ones, so that the segment is rewritten at most weekly.
const GATHERED_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// True if the record has a caller, a tenant or a trace, and a compaction has removed all its events.
fn has_leftover_caller(record: &Record) -> bool {
    let effect = &record.effect;
    effect.events.is_empty()
        && !record.removed.events.is_empty()
        && effect.metadata != Metadata::default()
}

/// The times of the oldest and the newest record with a leftover caller.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CallerTimes(Option<(Timestamp, Timestamp)>);

impl CallerTimes {
    pub(super) fn add(&mut self, record: &Record) {
        if has_leftover_caller(record) {
            let at = record.effect.at;
            let (oldest, newest) = self.0.unwrap_or((at, at));
            self.0 = Some((oldest.min(at), newest.max(at)));
        }
    }

    /// A rewrite is due once the answers of this time are old.
    pub(super) fn due_ms(self) -> u64 {
        self.0.map_or(u64::MAX, |(oldest, newest)| {
            oldest.as_millis().saturating_add(GATHERED_MS).min(newest.as_millis())
        })
    }
}

/// [`CallerTimes::due_ms`] of the segments whose requests lack it, so that each is read once and not in each pass.
#[derive(Debug, Default)]
pub(super) struct LeftoverCallers(Mutex<BTreeMap<u64, (u64, u64)>>);

impl LeftoverCallers {
    pub(super) fn get(&self, sealed: &SealedSegment) -> Option<u64> {
        let (generation, due_ms) = *self.0.lock().get(&sealed.first)?;
        (generation == sealed.generation).then_some(due_ms)
    }

    pub(super) fn put(&self, sealed: &SealedSegment, due_ms: u64) {
        self.0.lock().insert(sealed.first, (sealed.generation, due_ms));
    }
}
