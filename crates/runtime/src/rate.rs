use std::time::Duration;

/// A rate limit: a steady rate, and the burst that is allowed after a pause.
///
/// The default is 100 a second with a burst of 200.
///
/// ```
/// # use catga_runtime::Rate;
/// assert_eq!(Rate::default(), Rate::per_second(100).burst(200));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// The time in which the bucket gains one token.
    interval: Duration,
    burst: u32,
}

impl Rate {
    /// `count` a second, with a burst of as many.
    ///
    /// # Panics
    /// If `count` is zero.
    #[track_caller]
    pub fn per_second(count: u32) -> Self {
        Self::per(Duration::from_secs(1), count)
    }

    /// `count` a minute, with a burst of as many.
    ///
    /// # Panics
    /// If `count` is zero.
    #[track_caller]
    pub fn per_minute(count: u32) -> Self {
        Self::per(Duration::from_secs(60), count)
    }

    /// Sets how many are allowed at once after a pause.
    ///
    /// # Panics
    /// If `burst` is zero.
    #[must_use]
    #[track_caller]
    pub fn burst(self, burst: u32) -> Self {
        assert!(burst > 0, "the burst of a rate must be above zero");
        Self { burst, ..self }
    }

    #[track_caller]
    fn per(period: Duration, count: u32) -> Self {
        assert!(count > 0, "a rate must be above zero");
        Self { interval: period / count, burst: count }
    }

    pub(crate) fn interval(self) -> Duration {
        self.interval
    }
}

impl Default for Rate {
    fn default() -> Self {
        Self::per_second(100).burst(200)
    }
}

/// A token bucket, stored as the time at which it is full again. A new one is full.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokenBucket {
    full_at: Duration,
}

impl TokenBucket {
    /// Takes a token.
    ///
    /// # Errors
    /// The time until the bucket has one.
    pub fn take(&mut self, rate: Rate, now: Duration) -> Result<(), Duration> {
        self.reserve(rate, now, Duration::ZERO).map(drop)
    }

    /// Takes a token that the bucket has within `wait_max`, and returns the time until then.
    pub(crate) fn reserve(
        &mut self,
        rate: Rate,
        now: Duration,
        wait_max: Duration,
    ) -> Result<Duration, Duration> {
        let full_at = self.full_at.max(now) + rate.interval;
        let wait = (full_at - now).saturating_sub(rate.interval * rate.burst);
        if wait > wait_max {
            return Err(wait);
        }
        self.full_at = full_at;
        Ok(wait)
    }

    /// True if the bucket is like a new one.
    pub fn is_full(&self, now: Duration) -> bool {
        self.full_at <= now
    }
}
