//! How requests find the leader, and when they are repeated.

use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::{Instant, WatchReceiver};

use crate::raft::errors::AttemptError;
use crate::raft::runtime::Now;
use crate::{Raft, Recipient, Rt};

/// How soon a leader with an expired lease tries again: about one round trip.
const LEASE_INTERVAL: Duration = Duration::from_millis(1);

/// How soon the leader is asked for a read index again, unless another is elected before.
pub(crate) const READ_INTERVAL: Duration = Duration::from_millis(20);

/// How soon the next step of a join or a membership change is requested.
pub(crate) const STEP_INTERVAL: Duration = Duration::from_millis(100);

/// How long the leader may take for one such step.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// The leader that this node knows, if it is another node.
pub(crate) fn remote_leader(raft: &Raft) -> Option<Recipient> {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let leader = metrics.current_leader.filter(|leader| *leader != metrics.id)?;
    let node = metrics.membership_config.get_node(&leader)?;
    Some(Recipient { address: node.address.as_str().into(), id: Some(leader) })
}

/// Repeats `attempt` while this node leads with an expired lease. Gives up after `lease`: a leader
/// that does not renew its lease in this time will be deposed.
pub(crate) async fn retry_with_lease<T, E, F>(
    lease: Duration,
    mut attempt: impl FnMut() -> F,
) -> Result<T, E>
where
    F: Future<Output = Result<T, AttemptError<E>>>,
{
    let start = Now::now();
    loop {
        match attempt().await {
            Ok(done) => return Ok(done),
            Err(AttemptError::Retry(_)) if start.elapsed() < lease => {
                Rt::sleep(LEASE_INTERVAL).await
            }
            Err(AttemptError::Retry(error) | AttemptError::Final(error)) => return Err(error),
        }
    }
}
