use std::time::Duration;

/// The delays between the attempts at something that fails: each is twice as long as the one before, up to a
/// limit. Up to half of a delay is left out at random, so that nodes do not retry in step.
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

    /// The delay after the first failure and so many `repeated` ones, by a number from
    /// [`Host::random`](crate::Host::random).
    pub fn delay(self, repeated: u32, random: u64) -> Duration {
        let share = (random >> 32) as f64 / f64::from(u32::MAX);
        self.longest(repeated).mul_f64(1.0 - share / 2.0)
    }

    /// The same delay with nothing left out.
    pub fn longest(self, repeated: u32) -> Duration {
        self.min.saturating_mul(1_u32.checked_shl(repeated).unwrap_or(u32::MAX)).min(self.max)
    }
}
