//! The rate limit of calls to an external system: its setting, [`Rate`], and the [`TokenBucket`] that enforces it.
//!
//! For example, `Rate::per_minute(30)` admits 30 attempts at once after a quiet minute, and then one every 2 s.

use std::fmt;
use std::time::Duration;

/// A rate limit: a steady rate, and a *burst*, the number of requests that may be made at once after a quiet period.
///
/// # Example
/// ```
/// # use catga_runtime::Rate;
/// // Five requests at once, and then one every 2 s.
/// let logins = Rate::per_minute(30).burst(5);
///
/// assert_eq!(Rate::default(), Rate::per_second(100).burst(200));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    count: u32,
    period: Duration,
    burst: u32,
}

impl Rate {
    /// `count` requests per second, with a burst of `count`.
    pub const fn per_second(count: u32) -> Self {
        Self::per(count, Duration::from_secs(1))
    }

    /// `count` requests per minute, with a burst of `count`.
    pub const fn per_minute(count: u32) -> Self {
        Self::per(count, Duration::from_secs(60))
    }

    /// `count` requests per hour, with a burst of `count`.
    pub const fn per_hour(count: u32) -> Self {
        Self::per(count, Duration::from_secs(3600))
    }

    const fn per(count: u32, period: Duration) -> Self {
        Self { count, period, burst: count }
    }

    /// Sets how many requests are admitted at once.
    #[must_use]
    pub const fn burst(mut self, burst: u32) -> Self {
        self.burst = burst;
        self
    }

    /// Why the rate is invalid; `None` if it is valid.
    #[doc(hidden)]
    pub fn fault(self) -> Option<String> {
        (self.count == 0 || self.burst == 0)
            .then(|| format!("a {self} admits no request; both numbers must be at least 1"))
    }

    /// The time in which a bucket regains one token.
    #[doc(hidden)]
    pub fn interval(self) -> Duration {
        self.period / self.count.max(1)
    }

    /// The time in which an empty bucket becomes full.
    #[doc(hidden)]
    pub fn refill_time(self) -> Duration {
        self.interval() * self.burst
    }
}

/// 100 requests in a second, with a burst of 200.
impl Default for Rate {
    fn default() -> Self {
        Self::per_second(100).burst(200)
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rate of {} in {:?} with a burst of {}", self.count, self.period, self.burst)
    }
}

/// A token bucket. Each attempt takes one token, and the bucket regains one in each [`Rate::interval`], up to the
/// burst.
///
/// The bucket does not count its tokens. It stores only the time at which it is full again, and taking a token moves
/// that time one interval ahead. A new bucket is full.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TokenBucket {
    full_at: Duration,
}

impl TokenBucket {
    /// The time until the next token is available; zero if the bucket has one now.
    pub(crate) fn time_until_token(self, rate: Rate, now: Duration) -> Duration {
        self.time_until_tokens(1, rate, now)
    }

    /// The time until the last of the next `count` tokens is available.
    pub(crate) fn time_until_tokens(self, count: u32, rate: Rate, now: Duration) -> Duration {
        // `until_full` is how long the bucket would need to fill up if these tokens were taken now. If that exceeds
        // the refill time of an empty bucket, the bucket would be overdrawn, and the excess is the wait. For example,
        // an empty bucket with one token per 2 s and a burst of 30 gives 62 s - 60 s = 2 s.
        let until_full = self.full_at.saturating_sub(now) + rate.interval() * count;
        until_full.saturating_sub(rate.refill_time())
    }

    /// Reserves the next token, and returns how long the caller must wait before using it. If that is longer than
    /// `wait_max`, reserves nothing and returns the wait as the error.
    pub(crate) fn reserve(
        &mut self,
        rate: Rate,
        now: Duration,
        wait_max: Duration,
    ) -> Result<Duration, Duration> {
        let wait = self.time_until_token(rate, now);
        if wait > wait_max {
            return Err(wait);
        }
        self.full_at = self.full_at.max(now) + rate.interval();
        Ok(wait)
    }
}
