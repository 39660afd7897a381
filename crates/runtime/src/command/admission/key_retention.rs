//! Validates the key retention of a call: how long the caller wants its idempotency key to be remembered. A caller sets
//! it with `remembered`, and the default is a day.

use std::time::Duration;

use catga_vocabulary::Context;

/// The longest retention that a caller may request. Compaction removes a recorded answer once it has this age and its
/// key has expired.
const RETENTION_MAX: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Checks that `time` is a valid key retention.
pub fn check_key_retention(time: Duration) -> Result<(), String> {
    if (Duration::from_millis(1)..=RETENTION_MAX).contains(&time) {
        return Ok(());
    }
    Err(format!("`remembered` is {time:?}, and must be from 1 ms to 30 days"))
}

/// The key retention of a call in the form that effects and requests store: milliseconds, or zero for the default.
pub(crate) fn key_retention_ms(context: &Context) -> u64 {
    context.key_retention.map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}
