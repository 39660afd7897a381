//! Measures how long a piece of background work, such as a subscriber, has been due without advancing.
//!
//! Work is *due* while items are waiting, an attempt is running, or the work is in an outage (it cannot reach the
//! journal or a broker, say). Idle time does not count: a subscriber that has had no event for a day has not stalled.
//! Each running attempt also has an age of its own, so that one attempt that hangs is noticed although others succeed.

use std::time::Duration;

use super::ages::Ages;

/// A series of failures that keeps a piece of work from advancing. Of two outages, the one with more failures compares
/// as greater.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WorkOutage {
    /// The number of failures so far.
    pub(crate) failures: u32,
    pub(crate) last_error: String,
}

/// The state of one piece of work, as reported through its `Work` handle.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// True while items wait for an attempt.
    pub(super) is_waiting: bool,
    pub(super) attempts_running: u32,
    /// The ages of the attempts that count as stalled after `limits.stall_wait`.
    ordinary_ages: Ages,
    /// The ages of the attempts that the program allows to take longer.
    long_ages: Ages,
    /// How much longer than `limits.stall_wait` a long attempt may take.
    pub(super) grace: Duration,
    /// When the work last advanced or became due, by the host's monotonic clock.
    pub(super) since: Duration,
    pub(super) outage: Option<WorkOutage>,
}

impl Progress {
    pub(super) fn is_due(&self) -> bool {
        self.is_waiting || self.attempts_running > 0 || self.outage.is_some()
    }

    /// Resets an attempt's age to zero. [`Ages`] tracks attempts in numbered groups; `group` is the attempt's field for
    /// that number, and is updated.
    pub(super) fn restart_ageing(&mut self, is_long: bool, group: &mut Option<u64>) {
        self.stop_ageing(is_long, group);
        *group = Some(self.ages(is_long).add());
    }

    /// Stops tracking an attempt's age, by taking the attempt out of its `group`, if it has one.
    pub(super) fn stop_ageing(&mut self, is_long: bool, group: &mut Option<u64>) {
        if let Some(group) = group.take() {
            self.ages(is_long).remove(group);
        }
    }

    /// How long the work has gone without progress; zero if it is not due. This is the time since the work last
    /// advanced or became due, or the age of its oldest attempt if that is greater. `grace` is subtracted from the age
    /// of a long attempt.
    pub(super) fn waited(&mut self, now: Duration) -> Duration {
        let ordinary = self.ordinary_ages.oldest(now);
        let long = self.long_ages.oldest(now).saturating_sub(self.grace);
        if self.is_due() {
            ordinary.max(long).max(now.saturating_sub(self.since))
        } else {
            Duration::ZERO
        }
    }

    fn ages(&mut self, is_long: bool) -> &mut Ages {
        if is_long { &mut self.long_ages } else { &mut self.ordinary_ages }
    }
}
