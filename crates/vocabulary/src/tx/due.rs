use std::time::Duration;

use crate::Timestamp;

const YEAR: Duration = Duration::from_secs(36_525 * 24 * 36);

/// Longer waits are mistakes, such as microseconds that are taken for milliseconds.
const YEARS_MAX: u32 = 100;

/// When a job or a timer is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// After this much time. Setting a wall clock while a node runs does not affect it.
    After(Duration),
    /// When the wall clock of the leader shows this time.
    At(Timestamp),
}

impl Due {
    /// At once.
    pub const NOW: Self = Self::After(Duration::ZERO);

    /// Rejects a time that is too far after `now`.
    pub(crate) fn checked(self, now: Timestamp) -> Result<Self, String> {
        let wait = match self {
            Self::After(wait) => wait,
            Self::At(time) => {
                Duration::from_millis(time.as_millis().saturating_sub(now.as_millis()))
            }
        };
        if wait <= YEAR * YEARS_MAX {
            return Ok(self);
        }
        let years = wait.as_secs() / YEAR.as_secs();
        Err(format!("it is due in {years} years, and the limit is {YEARS_MAX}"))
    }
}
