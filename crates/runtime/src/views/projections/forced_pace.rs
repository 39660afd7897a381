use std::time::Duration;

use catga_host::Backoff;

/// The pause as a multiple of the last checkpoint's duration, so that checkpoints use 1% of a core.
const TIME_FACTOR: u32 = 100;

/// The bytes that checkpoints write in a second, on average.
const BYTES_PER_SECOND: u64 = 128 << 10;

/// The pause after the first failure. It doubles with each further one, up to about an hour.
const RETRY: Backoff = Backoff::new(Duration::from_mins(2), Duration::from_mins(64));

const PAUSE_MAX: Duration = Duration::from_hours(24);

/// Rate-limits the checkpoints that retention forces before it forgets events.
#[derive(Debug, Default)]
pub(super) struct ForcedPace {
    not_before: Duration,
    failures: u32,
}

impl ForcedPace {
    pub(super) fn allows(&self, now: Duration) -> bool {
        now >= self.not_before
    }

    /// Records an attempt from `began` until `now`. `bytes` is the size written, or none if the attempt failed.
    pub(super) fn attempted(&mut self, began: Duration, now: Duration, bytes: Option<u64>) {
        let least = match bytes {
            Some(bytes) => Duration::from_secs(bytes / BYTES_PER_SECOND),
            None => RETRY.longest(self.failures),
        };
        self.failures = if bytes.is_some() { 0 } else { self.failures.saturating_add(1) };
        let pause = now.saturating_sub(began).saturating_mul(TIME_FACTOR).max(least);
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
            pace.attempted(Duration::ZERO, Duration::from_secs(took), bytes);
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
