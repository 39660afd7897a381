//! Estimates the number of recorded jobs, so that the leader can enforce `limits.sends` without reading the journal.
//!
//! The scheduler counts the jobs exactly from time to time, when it counts its work items. In between, the leader
//! adjusts the estimate for each job that is added or ended.

use std::sync::atomic::{AtomicIsize, Ordering};

use tokio::sync::Notify;

/// The leader's estimate of the number of jobs.
///
/// Until the next exact count, the estimate still includes the jobs that were replaced, removed or never committed. It
/// misses the jobs that were in flight during the last exact count.
#[derive(Debug, Default)]
pub(crate) struct JobCount {
    count: AtomicIsize,
    /// Asks the scheduler for an exact count.
    limit_reached: Notify,
}

impl JobCount {
    pub(crate) fn get(&self) -> usize {
        usize::try_from(self.count.load(Ordering::Relaxed)).unwrap_or_default()
    }

    /// True if `new` more jobs stay within `limit`. Otherwise it asks for an exact count, since the estimate may be
    /// too high.
    pub(crate) fn has_room(&self, new: usize, limit: usize) -> bool {
        let has_room = new == 0 || self.get() + new <= limit;
        if !has_room {
            self.limit_reached.notify_one();
        }
        has_room
    }

    /// Changes the estimate, which never falls below zero.
    pub(crate) fn add(&self, change: isize) {
        let add = |count: isize| Some((count + change).max(0));
        let _ = self.count.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
    }

    /// Adopts the result of an exact count, and keeps the changes that were made while the count ran.
    ///
    /// `estimate` is the value from when the count began.
    pub(crate) fn correct(&self, estimate: usize, counted: usize) {
        self.add(counted.cast_signed() - estimate.cast_signed());
    }

    /// Waits until [`has_room`](Self::has_room) has refused a job.
    pub(crate) async fn limit_reached(&self) {
        self.limit_reached.notified().await;
    }
}
