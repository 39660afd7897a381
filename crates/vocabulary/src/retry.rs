//! The retry policy that subscribers, inboxes, jobs, steps and guards share.

use std::time::Duration;

/// The longest delay, unless the first one is longer.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// The shortest delay. A delay of zero would never grow, and most failures cost an effect.
const DELAY_MIN: Duration = Duration::from_millis(1);

/// A retry policy: how many attempts are made, and how long the delays between them are. The default is 3 attempts,
/// with delays from 2 s.
///
/// A [subscriber](crate::Subscriber::RETRY), an inbox, a [job](crate::SendOptions::retry), a schedule, a
/// [step](crate::saga::Step::retry) and `Outside::retry_with` each take one.
///
/// ```
/// # use std::time::Duration;
/// # use catga::resilience::Retry;
/// // Three attempts, 2 s apart.
/// const QUICK: Retry = Retry::fixed(3, Duration::from_secs(2));
/// // Waits up to 10, 20, 40, 60 and 60 minutes between six attempts.
/// const PATIENT: Retry = Retry::new(6, Duration::from_mins(10)).delay_max(Duration::from_hours(1));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retry {
    // The runtime stores these fields with a job.
    #[doc(hidden)]
    pub attempts: u32,
    #[doc(hidden)]
    pub delay: Duration,
    #[doc(hidden)]
    pub delay_max: Duration,
    #[doc(hidden)]
    pub has_jitter: bool,
}

impl Retry {
    /// At most `attempts` attempts, including the first one. The delay begins at `delay` and doubles up to a minute.
    /// Jitter shortens each delay by up to half.
    ///
    /// # Panics
    /// If `attempts` is zero.
    #[track_caller]
    pub const fn new(attempts: u32, delay: Duration) -> Self {
        assert!(attempts > 0, "a retry needs at least one attempt");
        let delay_max = if delay.as_nanos() > DELAY_MAX.as_nanos() { delay } else { DELAY_MAX };
        Self { attempts, delay, delay_max, has_jitter: true }
    }

    /// At most `attempts` attempts, including the first one. Each delay is `delay`, without jitter.
    ///
    /// # Panics
    /// If `attempts` is zero.
    #[track_caller]
    pub const fn fixed(attempts: u32, delay: Duration) -> Self {
        Self { delay_max: delay, has_jitter: false, ..Self::new(attempts, delay) }
    }

    /// Lets the delay double up to `delay_max`.
    #[must_use]
    pub const fn delay_max(self, delay_max: Duration) -> Self {
        Self { delay_max, ..self }
    }

    /// True if another attempt may follow `failed` ones; called by the runtime.
    #[doc(hidden)]
    pub const fn allows_more_than(self, failed: u32) -> bool {
        failed < self.attempts
    }

    /// The delay after `failed` attempts; called by the runtime. `random` sets the jitter, and zero means none.
    #[doc(hidden)]
    pub fn delay_after(self, failed: u32, random: u64) -> Duration {
        let factor = 1_u32.checked_shl(failed.saturating_sub(1)).unwrap_or(u32::MAX);
        let doubled = self.delay.max(DELAY_MIN).saturating_mul(factor);
        let longest = doubled.min(self.delay_max.max(DELAY_MIN));
        if !self.has_jitter {
            return longest;
        }
        let share = (random >> 32) as f64 / f64::from(u32::MAX);
        // The product of `Duration::MAX` is rounded up, and so does not fit.
        Duration::try_from_secs_f64(longest.as_secs_f64() * (1.0 - share / 2.0)).unwrap_or(longest)
    }
}

impl Default for Retry {
    fn default() -> Self {
        Self::new(3, Duration::from_secs(2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn delays(retry: Retry, random: u64) -> Vec<u128> {
        let failures = (1..).take_while(|failed| retry.allows_more_than(*failed));
        failures.map(|failed| retry.delay_after(failed, random).as_millis()).collect()
    }

    #[test]
    fn delays_double_up_to_a_minute_and_jitter_at_most_halves_them() {
        let retry = Retry::new(5, 10 * SECOND);
        assert_eq!(delays(retry, 0), [10_000, 20_000, 40_000, 60_000]);
        assert_eq!(delays(retry, u64::MAX), [5000, 10_000, 20_000, 30_000]);
    }

    #[test]
    fn fixed_delays_neither_grow_nor_vary() {
        assert_eq!(delays(Retry::fixed(3, 2 * SECOND), u64::MAX), [2000, 2000]);
    }

    #[test]
    fn the_longest_duration_does_not_overflow() {
        assert_eq!(Retry::new(2, Duration::MAX).delay_after(u32::MAX, 0), Duration::MAX);
    }
}
