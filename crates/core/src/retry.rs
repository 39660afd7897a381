use std::time::Duration;

/// The longest delay, unless the first one is longer.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// A retry policy, for a [step](crate::saga::Step::retry) of a saga or for `Outside::retry_with`. The default is 3
/// attempts, with delays from 2 s.
///
/// ```
/// # use std::time::Duration;
/// # use catga::resilience::Retry;
/// // Waits up to 10, 20, 40, 60 and 60 minutes between six attempts.
/// let patient = Retry::new(6, Duration::from_mins(10)).delay_max(Duration::from_hours(1));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    attempts: u32,
    delay: Duration,
    delay_max: Duration,
}

impl Retry {
    /// At most `attempts` attempts, including the first one. The delay begins at `delay` and doubles up to a minute.
    /// Jitter shortens each delay by up to half.
    ///
    /// # Panics
    /// If `attempts` is zero.
    #[track_caller]
    pub fn new(attempts: u32, delay: Duration) -> Self {
        assert!(attempts > 0, "a retry needs at least one attempt");
        Self { attempts, delay, delay_max: delay.max(DELAY_MAX) }
    }

    /// Lets the delay double up to `delay_max` in place of a minute. With the first delay, all delays are the same.
    #[must_use]
    pub fn delay_max(self, delay_max: Duration) -> Self {
        Self { delay_max, ..self }
    }

    /// The first and the longest delay, if another attempt may follow `failed` ones; called by the runtime.
    #[doc(hidden)]
    pub fn delays_after(self, failed: u32) -> Option<(Duration, Duration)> {
        (failed < self.attempts).then_some((self.delay, self.delay_max))
    }

    pub(crate) fn longest_delay(self) -> Duration {
        self.delay_max
    }
}

impl Default for Retry {
    fn default() -> Self {
        Self::new(3, Duration::from_secs(2))
    }
}
