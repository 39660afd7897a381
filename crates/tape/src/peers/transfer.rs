//! Passes the leadership to another node: the leader pauses its writes, and that node claims.

use std::time::Duration;

use bytes::Bytes;
use catga_host::timeout;
use catga_vocabulary::NodeName;
use tokio::sync::oneshot;

use super::calls;
use super::wire::{self, ClaimRequest, Topic};
use crate::chain::ClaimReason;
use crate::election;
use crate::messages::DriverMessage;
use crate::shared::TapeShared;

/// How long one attempt may take. Appends wait meanwhile, and must not time out.
pub(crate) fn attempt_time(shared: &TapeShared) -> Duration {
    shared.options.timing.answer_timeout / 2
}

/// Makes one attempt to pass the leadership from this node to `name`.
pub(crate) async fn pass_to(shared: &TapeShared, name: &NodeName) -> Result<(), String> {
    let to = shared.members.lock().resolve(name).cloned();
    let to = to.ok_or_else(|| format!("{} does not know {name}", shared.name()))?;
    let term = shared.view().cursor.term;
    let within = attempt_time(shared);
    let pause_writes = |until| {
        let (reply, place) = oneshot::channel();
        // A driver that has stopped drops the reply.
        let _ = shared.commands.send(DriverMessage::PauseWrites(until, reply));
        place
    };
    let pass = async {
        let place = pause_writes(shared.host.now() + within).await;
        let place = place.map_err(|_| format!("{} is not the leader", shared.name()))?;
        let request = wire::encode(&ClaimRequest { term, place });
        let claimed = calls::call(shared, &to, Topic::Claim, request, within).await;
        claimed.map_err(|error| format!("{name} has not claimed the leadership: {error}"))?;
        shared.state_where(|state| state.leadership.term > term).await;
        Ok(())
    };
    let passed = timeout(&*shared.host, within, pass).await;
    let passed = passed.unwrap_or_else(|_| Err(format!("{name} did not take over in {within:?}")));
    passed.inspect_err(|_| drop(pause_writes(Duration::ZERO)))
}

/// Claims the leadership at the leader's request.
pub(crate) async fn claim_leadership(shared: &TapeShared, request: Bytes) -> Result<(), String> {
    let ClaimRequest { term, place } = wire::decode(request)?;
    if !shared.is_ready() || shared.view().is_retired {
        return Err("it is starting or stopping".to_owned());
    }
    election::claim(shared, ClaimReason::Transfer, term, None, place).await;
    let leads = shared.leads_at(&shared.view().cursor);
    if leads { Ok(()) } else { Err("its claim did not count".to_owned()) }
}
