//! Validates the retention that a caller requests for its idempotency key.

use std::time::Duration;

use catga_core::{Context, Fault, FaultCode};
use catga_engine::KEYS_IN_STATE;

use crate::base::context::{Feature, NodeContext};

/// A compaction removes answers after this time, unless their keys are remembered.
const RETENTION_MAX: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Checks that `time` is a valid key retention.
pub fn check_key_retention(time: Duration) -> Result<(), String> {
    if (Duration::from_millis(1)..=RETENTION_MAX).contains(&time) {
        return Ok(());
    }
    Err(format!("`remembered` is {time:?}, and must be from 1 ms to 30 days"))
}

/// The key retention of a call, as stored in effects and requests: zero for the default.
pub(crate) fn key_retention_ms(context: &Context) -> u64 {
    context.key_retention.map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// Rejects the command `name` if its key would not be remembered for `time`. Waits briefly for the engine version,
/// which a cluster activates within a second after its last upgrade.
pub(super) async fn admit_key_retention(
    node: &NodeContext,
    name: &str,
    time: Duration,
    deadline: Duration,
) -> Result<(), Fault> {
    check_key_retention(time).map_err(|why| Fault::invalid(format!("`{name}`: {why}")))?;
    if node.journal.engine().active < KEYS_IN_STATE {
        node.wait_for(Feature::Forgetting, node.host.now().saturating_add(deadline)).await;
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
