//! Counts and logs the slow syncs of the log. Every command waits for a sync.

use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;

/// A sync is counted in every threshold that it reaches.
const THRESHOLDS: [Duration; 3] =
    [Duration::from_millis(10), Duration::from_millis(100), Duration::from_secs(1)];

/// Shorter syncs are not logged: some disks need 10 ms for each.
const LOGGED_MIN: Duration = THRESHOLDS[1];

/// The minimum time between two warnings.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The slow syncs since the log was opened.
#[derive(Debug, Default)]
pub(super) struct SlowSyncs(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// How long the last sync took, slow or not.
    last: Duration,
    counts: [u64; THRESHOLDS.len()],
    logged_at: Option<Duration>,
    /// The number of warnings suppressed since the last one.
    suppressed: u64,
}

impl SlowSyncs {
    /// Records a write and sync of the file at `path` from `start` to `end`.
    pub(super) fn record(&self, path: &Path, start: Duration, end: Duration) {
        let took = end.saturating_sub(start);
        let mut state = self.0.lock();
        state.last = took;
        for (count, threshold) in state.counts.iter_mut().zip(THRESHOLDS) {
            *count += u64::from(took >= threshold);
        }
        if took < LOGGED_MIN {
            return;
        }
        if state.logged_at.is_some_and(|at| end < at + LOG_INTERVAL) {
            state.suppressed += 1;
            return;
        }
        state.logged_at = Some(end);
        let suppressed = std::mem::take(&mut state.suppressed);
        drop(state);
        tracing::warn!(
            path = %path.display(),
            duration_ms = took.as_millis(),
            suppressed,
            "slow sync of the log: commands wait for it. Check the load and the limits of the disk"
        );
    }

    pub(super) fn last(&self) -> Duration {
        self.0.lock().last
    }

    /// Each threshold, and the number of syncs that took at least as long.
    pub(super) fn counts(&self) -> Vec<(Duration, u64)> {
        THRESHOLDS.into_iter().zip(self.0.lock().counts).collect()
    }
}
