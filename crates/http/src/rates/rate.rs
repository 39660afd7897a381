use std::fmt;
use std::time::Duration;

/// How many requests a caller may send: a steady rate, and a burst after a pause.
///
/// ```
/// use catga_http::{Rate, Routes};
///
/// let routes = Routes::new("Shop").rate(Rate::per_second(10).burst(20));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    count: u32,
    period: Duration,
    pub(super) burst: u32,
}

impl Rate {
    /// `count` requests in each second, also at once.
    pub const fn per_second(count: u32) -> Self {
        Self::per(count, Duration::from_secs(1))
    }

    /// `count` requests in each minute, also at once.
    pub const fn per_minute(count: u32) -> Self {
        Self::per(count, Duration::from_secs(60))
    }

    /// `count` requests in each hour, also at once.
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

    /// Why the rate cannot be used, if it cannot.
    pub(crate) fn fault(self) -> Option<String> {
        (self.count == 0 || self.burst == 0)
            .then(|| format!("a {self} admits no request; both numbers must be at least 1"))
    }

    /// The time in which a bucket regains one request.
    pub(super) fn interval(self) -> Duration {
        self.period / self.count.max(1)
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
