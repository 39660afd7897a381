use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const SECOND_US: u64 = 1_000_000;

/// A rate limit of N events per second, with a burst of N (the generic cell rate algorithm).
#[derive(Debug)]
pub struct Budget {
    interval_us: u64,
    /// When the budget is full again.
    refilled_at_us: AtomicU64,
}

impl Budget {
    /// A full budget of `events` per second, which must not be zero.
    pub fn per_second(events: u64) -> Self {
        Self { interval_us: SECOND_US / events, refilled_at_us: AtomicU64::new(0) }
    }

    /// Takes one event from the budget; false if none is left.
    pub fn take(&self, now: Duration) -> bool {
        let now = now.as_micros() as u64;
        let take = |refilled_at: u64| {
            Some(refilled_at.max(now) + self.interval_us).filter(|next| *next <= now + SECOND_US)
        };
        self.refilled_at_us.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_refills_evenly_and_saves_one_second_at_most() {
        let budget = Budget::per_second(50);
        let taken = |ms| (0..1000).filter(|_| budget.take(Duration::from_millis(ms))).count();
        assert_eq!([taken(0), taken(19), taken(100), taken(60_000)], [50, 0, 5, 50]);
    }
}
