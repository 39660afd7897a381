//! Limits the rate of forced checkpoints.
//!
//! Retention forces a checkpoint of a projection before it forgets events, and may ask for one in each of its rounds.
//! So a pause follows each forced checkpoint, and grows with its cost. For example, a checkpoint that took 3 s is
//! followed by 5 minutes in which no checkpoint is forced.

use std::time::Duration;

use catga_host::Backoff;

/// The pause is at least this many times as long as the last checkpoint took, so forced checkpoints use at most 1% of a
/// core.
const TIME_FACTOR: u32 = 100;

/// The bytes that forced checkpoints may write in a second, on average.
const BYTES_PER_SECOND: u64 = 128 << 10;

/// The minimum pause after a failure. It doubles with each further failure, up to about an hour.
const RETRY: Backoff = Backoff::new(Duration::from_mins(2), Duration::from_mins(64));

/// The longest pause, however costly the last checkpoint was.
const PAUSE_MAX: Duration = Duration::from_hours(24);

/// Decides when the next checkpoint of one projection may be forced.
#[derive(Debug, Default)]
pub(super) struct ForcedPace {
    /// The end of the current pause.
    not_before: Duration,
    /// The number of failed attempts in a row.
    failures: u32,
}

impl ForcedPace {
    /// True if the pause after the last attempt has ended.
    pub(super) fn allows(&self, now: Duration) -> bool {
        now >= self.not_before
    }

    /// Begins the pause after an attempt that ran from `began` until `now`. `written_bytes` is the size of the new
    /// checkpoint, or `None` if the attempt failed.
    pub(super) fn note_attempt(
        &mut self,
        began: Duration,
        now: Duration,
        written_bytes: Option<u64>,
    ) {
        let least_pause = match written_bytes {
            Some(bytes) => Duration::from_secs(bytes / BYTES_PER_SECOND),
            None => RETRY.longest(self.failures),
        };
        self.failures = if written_bytes.is_some() { 0 } else { self.failures.saturating_add(1) };

        let took = now.saturating_sub(began);
        let pause = took.saturating_mul(TIME_FACTOR).max(least_pause);
        self.not_before = now + pause.min(PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_the_time_the_size_and_the_failures() {
        let mut pace = ForcedPace::default();
        let mut pause = |took: u64, bytes: Option<u64>| {
            pace.note_attempt(Duration::ZERO, Duration::from_secs(took), bytes);
            pace.not_before.as_secs() - took
        };
        assert_eq!(
            [pause(0, Some(100)), pause(3, Some(100)), pause(0, Some(1 << 30))],
            [0, 300, 8192]
        );
        assert_eq!(
            [pause(0, None), pause(0, None), pause(0, Some(0)), pause(0, None)],
            [120, 240, 0, 120]
        );
    }
}
