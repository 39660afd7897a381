//! Validates the key retention of a call: how long the caller wants its idempotency key to be remembered. A caller sets
//! it with `remembered`, and the default is a day.

use std::time::Duration;

use catga_core::{Context, Fault, FaultCode};
use catga_engine::KEYS_IN_STATE;

use crate::base::context::{Feature, NodeContext};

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

/// Checks that the journal can remember the key of the command `name` for `retention`. `remaining` is the time until
/// the deadline of the command.
///
/// # Errors
/// When `retention` is out of range, or the active engine version cannot store a retention for each key.
pub(super) async fn admit_key_retention(
    node: &NodeContext,
    name: &str,
    retention: Duration,
    remaining: Duration,
) -> Result<(), Fault> {
    check_key_retention(retention).map_err(|why| Fault::invalid(format!("`{name}`: {why}")))?;

    // Wait briefly for the required engine version instead of failing at once: a cluster activates it within a second
    // after its last member is upgraded.
    if node.journal.engine().active < KEYS_IN_STATE {
        let until = node.host.now().saturating_add(remaining);
        node.wait_for(Feature::Forgetting, until).await;
    }
    let active = node.journal.engine().active;
    if active >= KEYS_IN_STATE {
        return Ok(());
    }

    let message = format!(
        "`{name}`: `remembered` needs engine version {KEYS_IN_STATE}, and version {active} is active; a cluster \
             activates it once all members support it, a single node a day after its upgrade"
    );
    Err(Fault::new(FaultCode::UpgradePending, message))
}
