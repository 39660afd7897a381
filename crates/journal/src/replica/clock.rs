use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_engine::Entry;
use catga_host::Host;
use catga_vocabulary::Timestamp;
use parking_lot::Mutex;

/// Measures the time between entries, from which the journal's own clock is derived.
///
/// Time counts from the last entry that this node proposed or applied. Journal time must never run ahead of real time,
/// so a new leader does not count time that earlier leaders have counted.
#[derive(Debug)]
pub(super) struct EntryClock {
    host: Arc<dyn Host>,
    state: Mutex<ClockState>,
    times_entries: AtomicBool,
}

#[derive(Debug)]
struct ClockState {
    /// The time counted so far, on the host's monotonic clock.
    counted: Duration,
    /// The journal time at `counted`, with the entries of this node that are not applied yet.
    time_ms: u64,
    /// Incremented for each entry or snapshot from another node.
    generation: u64,
    /// The times of the entries whose appends have ended in doubt. Their proposals may be dropped before they are applied.
    doubtful: VecDeque<(u64, Timestamp)>,
}

/// The times of an entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stamp {
    /// The milliseconds that the entry adds to the journal time.
    pub(super) elapsed_ms: u64,
    pub(super) wall: Timestamp,
    generation: u64,
}

impl EntryClock {
    pub(super) fn new(host: Arc<dyn Host>, time_ms: u64) -> Self {
        let counted = host.now();
        let doubtful = VecDeque::new();
        let state = Mutex::new(ClockState { counted, time_ms, generation: 0, doubtful });
        Self { host, state, times_entries: AtomicBool::new(false) }
    }

    pub(super) fn time_entries(&self) {
        self.times_entries.store(true, Ordering::Relaxed);
    }

    /// The time of the host, if entries are timed.
    pub(super) fn now_if_timing(&self) -> Option<Duration> {
        self.times_entries.load(Ordering::Relaxed).then(|| self.host.now())
    }

    /// The times of the next entry. It counts no time unless this node `has_applied_former` entries, which may count
    /// the same.
    pub(super) fn stamp(&self, has_applied_former: bool) -> Stamp {
        let mut state = self.state.lock();
        let elapsed_ms = if has_applied_former { self.since(&state) } else { 0 };
        // Not the current time, so that the fraction of a millisecond counts for the next entry.
        state.counted += Duration::from_millis(elapsed_ms);
        state.time_ms += elapsed_ms;
        let wall = Timestamp::from_millis(self.host.wall_ms());
        Stamp { elapsed_ms, wall, generation: state.generation }
    }

    /// Carries the elapsed time of a rejected entry over to the next entry, unless another node has counted it
    /// meanwhile.
    pub(super) fn entry_rejected(&self, stamp: Stamp) {
        let mut state = self.state.lock();
        if state.generation == stamp.generation {
            state.counted -= Duration::from_millis(stamp.elapsed_ms);
            state.time_ms = state.time_ms.saturating_sub(stamp.elapsed_ms);
        }
    }

    /// The milliseconds that an entry would add now.
    pub(super) fn uncounted_ms(&self) -> u64 {
        self.since(&self.state.lock())
    }

    /// The journal time that an entry would have now.
    pub(super) fn time_ms(&self) -> u64 {
        let state = self.state.lock();
        state.time_ms + self.since(&state)
    }

    /// The node's wall clock, which must not decide anything; for a failpoint.
    #[cfg(feature = "failpoints")]
    pub(super) fn wall_ms(&self) -> u64 {
        self.host.wall_ms()
    }

    /// Remembers an entry that may still be applied.
    pub(super) fn entry_in_doubt(&self, stamp: Stamp) {
        self.state.lock().doubtful.push_back((stamp.elapsed_ms, stamp.wall));
    }

    /// Resets the clock to the journal time `time_ms` after an entry or a snapshot from another node.
    pub(super) fn reset(&self, time_ms: u64) {
        let mut state = self.state.lock();
        state.counted = self.host.now().max(state.counted);
        state.time_ms = time_ms;
        state.generation += 1;
        state.doubtful.clear();
    }

    /// Notes the journal time `time_ms` after `entry`. An entry of this node never sets the clock back, since later
    /// ones may follow it. Timers from a clock that lags would fire early.
    pub(super) fn entry_applied(&self, entry: &Entry, is_proposed: bool, time_ms: u64) {
        let mut state = self.state.lock();
        let doubtful =
            state.doubtful.iter().position(|times| *times == (entry.elapsed_ms, entry.wall));
        if !is_proposed && doubtful.is_none() {
            drop(state);
            return self.reset(time_ms);
        }
        state.doubtful.drain(..doubtful.map_or(0, |index| index + 1));
        state.time_ms = state.time_ms.max(time_ms);
    }

    fn since(&self, state: &ClockState) -> u64 {
        self.host.now().saturating_sub(state.counted).as_millis() as u64
    }
}
