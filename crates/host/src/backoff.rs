use std::time::Duration;

/// Exponential backoff with jitter: each delay doubles, up to a limit. Jitter shortens a delay by
/// up to half, so that nodes do not retry in lockstep.
///
/// ```
/// use std::time::Duration;
///
/// use catga_host::Backoff;
///
/// let backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
/// assert_eq!(backoff.delay(0, 0), Duration::from_millis(10));
/// assert_eq!(backoff.longest(3), Duration::from_millis(80));
/// assert_eq!(backoff.delay(60, 0), Duration::from_secs(1));
/// assert_eq!(backoff.delay(3, u64::MAX), Duration::from_millis(40));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    min: Duration,
    max: Duration,
}

impl Backoff {
    /// Delays from `min` to `max`.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max }
    }

    /// The delay after `repeated + 1` consecutive failures. `random` sets the jitter; take it from
    /// [`Host::random`](crate::Host::random).
    pub fn delay(self, repeated: u32, random: u64) -> Duration {
        let share = (random >> 32) as f64 / f64::from(u32::MAX);
        self.longest(repeated).mul_f64(1.0 - share / 2.0)
    }

    /// The delay after `repeated + 1` consecutive failures, without jitter.
    pub fn longest(self, repeated: u32) -> Duration {
        self.min.saturating_mul(1_u32.checked_shl(repeated).unwrap_or(u32::MAX)).min(self.max)
    }
}
