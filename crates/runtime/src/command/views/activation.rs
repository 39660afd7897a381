//! Activates [`EVENT_CONDITIONS`] for the first handler that needs it, if all members support that engine version.
//!
//! Otherwise a journal from an earlier release would get it only with the next check of its leader, and a single node
//! after a day.

use std::time::Duration;

use catga_core::{Fault, FaultCode, NO_CONTEXT, Timestamp};
use catga_engine::{Directive, EVENT_CONDITIONS};

use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::commit::InternalEffect;

/// The longest wait for the activation. A follower cannot propose it, and the leader checks its members each second.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The time between two looks at the active version.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Returns once the engine can check a condition on the whole `view`. `until` is the deadline of the command.
///
/// # Errors
/// `UpgradePending` if a member does not support the version, or if it is not activated in time.
pub(super) async fn activate(
    commands: &Commands,
    view: &str,
    until: Option<Duration>,
) -> Result<(), Fault> {
    let node = &*commands.node;
    let is_active = || node.journal.engine().active >= EVENT_CONDITIONS;
    if is_active() {
        return Ok(());
    }

    let until = node.host.now().saturating_add(WAIT_MAX).min(until.unwrap_or(Duration::MAX));
    while is_supported(node) && node.host.now() < until {
        if node.runs_here() {
            // After a fault the version is not active, and the loop tries again.
            let _ = node.deadlines.by(until, Box::pin(raise(commands))).await;
        }
        if is_active() {
            return Ok(());
        }
        node.host.sleep(CHECK_INTERVAL).await;
    }
    Err(not_active(view))
}

/// True if this node and all other members support the version.
fn is_supported(node: &NodeContext) -> bool {
    let mut members = node.peers.iter().flat_map(|peers| peers.members());
    node.journal.engine().supported >= EVENT_CONDITIONS
        && members.all(|member| member.engine_version >= EVENT_CONDITIONS)
}

async fn raise(commands: &Commands) {
    tracing::info!(
        to = EVENT_CONDITIONS,
        "a handler needs a newer engine version: activating it; builds that do not support it cannot open the data"
    );
    let effect = InternalEffect {
        at: Timestamp::from_millis(commands.node.host.wall_ms()),
        context: &NO_CONTEXT,
        events: Vec::new(),
        records: Vec::new(),
        conditions: Vec::new(),
        directive: Some(Directive::RaiseEngine { to: EVENT_CONDITIONS }),
        cause: None,
    };
    let (_message_id, verdict) = commands.committer.commit_internal(effect).await;
    if let Err(fault) = verdict {
        tracing::debug!(%fault, "cannot activate the engine version");
    }
}

#[cold]
fn not_active(view: &str) -> Fault {
    let message = format!(
        "a handler with a `Tx` has read `{view}`, and the guard of that read needs engine version \
         {EVENT_CONDITIONS}, which is not active; finish the rollout on all members and unset `ENGINE_VERSION_MAX`, \
         or narrow the guard with `tx.require(tag)`, or read through `.unguarded()`"
    );
    Fault::new(FaultCode::UpgradePending, message)
}
