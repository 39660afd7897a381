use std::time::Duration;

use catga_host::Backoff;

/// The longest delay, unless the first one is longer.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// The settings of [`Outside::retry_with`](crate::Outside::retry_with). The default is 3 attempts, with delays from 2
/// s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    pub(super) attempts: u32,
    pub(super) backoff: Backoff,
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
        Self { attempts, backoff: Backoff::new(delay, delay.max(DELAY_MAX)) }
    }
}

impl Default for Retry {
    fn default() -> Self {
        Self::new(3, Duration::from_secs(2))
    }
}
