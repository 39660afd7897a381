use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::anomalies::{Anomaly, Findings};
use crate::outages::Outages;

/// The counters of a crash test, which all of its clients share.
#[derive(Debug, Default)]
pub(super) struct Counters {
    /// Atomic, since the crash test polls both while the clients count.
    acknowledged: AtomicUsize,
    in_flight: AtomicUsize,
    /// Never locked across an await.
    pub(crate) counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) cancelled: usize,
    /// Answered keys that were sent again.
    pub(super) replayed: usize,
    /// Replayed keys that another node had answered before.
    pub(super) replayed_elsewhere: usize,
    /// Replayed keys that were first answered before a kill.
    pub(super) replayed_after_kill: usize,
    /// Requests that needed more than one attempt.
    pub(super) retried: usize,
    /// Attempts that were sent and not answered.
    pub(super) unanswered: usize,
    pub(super) kills: usize,
    pub(super) kills_under_load: usize,
    pub(super) kills_during_startup: usize,
    /// Kills while a node received a snapshot.
    pub(super) kills_during_catch_up: usize,
    pub(super) longest_restart: Duration,
    /// The number of terms that began during the test.
    pub(super) elections: u64,
    pub(super) outages: Outages,
    pub(super) findings: Findings,
}

impl Counters {
    /// Counts an acknowledged order, whose successful attempt was sent at `sent`.
    pub(super) fn count_acknowledged(&self, sent: Instant) {
        self.counts.lock().outages.acknowledged(sent);
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Counts a request as in flight until the guard is dropped.
    pub(super) fn begin_request(&self) -> InFlight<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        InFlight(&self.in_flight)
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    pub(super) fn report_unexpected(&self, description: String) {
        self.counts.lock().findings.add(Anomaly::Unexpected, description);
    }
}

pub(super) struct InFlight<'a>(&'a AtomicUsize);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
