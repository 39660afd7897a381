use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use parking_lot::Mutex;

/// How many syncs are remembered. A command looks up its sync time as soon as its entry is applied.
const SYNCS_MAX: usize = 256;

/// When the latest entries were synced, in the order of their indexes.
#[derive(Debug, Default)]
pub(super) struct SyncTimes(Mutex<VecDeque<(RangeInclusive<u64>, Duration)>>);

impl SyncTimes {
    pub(super) fn record(&self, indexes: RangeInclusive<u64>, at: Duration) {
        let mut syncs = self.0.lock();
        // After a truncation, indexes are used again.
        while syncs.back().is_some_and(|(last, _)| last.end() >= indexes.start()) {
            syncs.pop_back();
        }
        if syncs.len() == SYNCS_MAX {
            syncs.pop_front();
        }
        syncs.push_back((indexes, at));
    }

    pub(super) fn of(&self, index: u64) -> Option<Duration> {
        let syncs = self.0.lock();
        let (indexes, at) = syncs.iter().rev().find(|(indexes, _)| *indexes.start() <= index)?;
        indexes.contains(&index).then_some(*at)
    }
}
