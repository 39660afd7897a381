//! The read index: the place of a counted record that the leader built after the request arrived, or the end of the
//! tape as the store has confirmed it since.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, timeout};
use catga_journal::LogIndex;
use catga_vocabulary::{Fault, FaultCode, Offset};
use futures_util::FutureExt;
use futures_util::future::{Shared, WeakShared};
use prost::Message;
use tokio::sync::oneshot;

use crate::faults;
use crate::format::genesis::IndexMessage;
use crate::messages::DriverMessage;
use crate::peers::calls;
use crate::peers::wire::Topic;
use crate::pipeline::PendingRead;
use crate::shared::TapeShared;

/// The pause before a node asks again, when the leader may have changed.
const RETRY_AFTER: Duration = Duration::from_millis(10);

type LeaderQuery = BoxFuture<'static, Result<LogIndex, Fault>>;

/// The requests of a follower for a read index. It sends one at a time, for all callers that wait.
///
/// The callers own the requests, so one that all its callers have dropped ends.
#[derive(Default)]
pub(crate) struct LeaderQueries {
    sent: Option<WeakShared<LeaderQuery>>,
    /// A new caller joins this one, since the sent request may miss entries that were acknowledged before the call.
    next: Option<WeakShared<LeaderQuery>>,
}

/// Returns a read index once this node has applied it.
pub(crate) async fn read_index(shared: &Arc<TapeShared>) -> Result<LogIndex, Fault> {
    let mut why = None;
    let read = async {
        let index = loop {
            match confirm(shared).await {
                Ok(index) => break index,
                Err(_) if shared.commands.is_closed() => return Err(shared.stopped()),
                Err(fault) if fault.code() == FaultCode::Overloaded => return Err(fault),
                Err(fault) => why = Some(fault.message().to_owned()),
            }
            shared.host.sleep(RETRY_AFTER).await;
        };
        why = Some("this node is behind the leader".to_owned());
        let is_reached = shared.applied.reach(Offset(shared.genesis().place(Some(index)))).await;
        // The index may be that of a claim, whose leadership the apply thread publishes a moment later.
        let term = shared.view().cursor.term;
        shared.state_where(|state| state.leadership.term >= term || state.has_ended).await;
        if is_reached && !shared.applied.is_closed() { Ok(index) } else { Err(shared.stopped()) }
    };
    let read = timeout(&*shared.host, shared.options.timing.answer_timeout, read).await;
    read.unwrap_or_else(|_| {
        let why = why.unwrap_or_else(|| shared.obstacle(&shared.view()));
        Err(faults::unavailable(format!("cannot confirm the read index: {why}")))
    })
}

/// Asks the leader, which may be this node.
async fn confirm(shared: &Arc<TapeShared>) -> Result<LogIndex, Fault> {
    let cursor = shared.view().cursor.clone();
    if shared.leads_at(&cursor) || shared.commands.is_closed() {
        return confirm_here(shared).await;
    }
    next_query(shared).await
}

/// The request that goes to the leader once the sent one has ended.
fn next_query(shared: &Arc<TapeShared>) -> Shared<LeaderQuery> {
    let mut queries = shared.leader_queries.lock();
    if let Some(next) = queries.next.as_ref().and_then(WeakShared::upgrade) {
        return next;
    }
    let sent = queries.sent.as_ref().and_then(WeakShared::upgrade);
    let shared = Arc::clone(shared);
    let query: LeaderQuery = Box::pin(async move {
        if let Some(sent) = sent {
            let _ = sent.await;
        }
        {
            let mut queries = shared.leader_queries.lock();
            queries.sent = queries.next.take();
        }
        ask_leader(&shared).await
    });
    let query = query.shared();
    queries.next = query.downgrade();
    query
}

async fn ask_leader(shared: &TapeShared) -> Result<LogIndex, Fault> {
    let leader = shared.view().cursor.leader.clone();
    let leader = leader.ok_or_else(|| faults::unavailable("no leader is known"))?;
    // Short enough to retry at a new leader before the caller times out.
    let within = shared.options.timing.answer_timeout / 3;
    let reply = calls::call(shared, &leader, Topic::ReadIndex, Bytes::new(), within).await;
    let failed = |why: &dyn std::fmt::Display| {
        faults::unavailable(format!("cannot ask the leader {}: {why}", leader.name))
    };
    let index = IndexMessage::decode(reply.map_err(|error| failed(&error))?);
    Ok(index.map_err(|error| failed(&error))?.into())
}

/// Confirms the leadership of this node at the store.
pub(crate) async fn confirm_here(shared: &TapeShared) -> Result<LogIndex, Fault> {
    let Ok(_permit) = Arc::clone(&shared.read_permits).try_acquire_owned() else {
        let message = "too many reads wait for the log; retry later";
        return Err(Fault::no_room(message));
    };
    let (reply, index) = oneshot::channel();
    // A driver that has stopped drops the read.
    let _ = shared.commands.send(DriverMessage::Read(PendingRead { reply, _permit }));
    index.await.map_err(|_| faults::unavailable(format!("{} is not the leader", shared.name())))
}
