//! Early election: replaces a failed leader without waiting for its lease to expire.
//!
//! A node that loses its link to the leader asks the other voters whether they have lost theirs.
//! When a quorum has, the voter with the longest log campaigns, as in a leadership transfer. A
//! single failed link changes nothing, and without a quorum the election timeout applies as usual.
//! Safety is Raft's own: this only decides when a node campaigns, and which one.

mod agreement;
mod link_watcher;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::metrics::RaftServerMetrics;

use crate::wire::LeaderLost;
use crate::{Address, LinkState, LogId, NodeId, Peers, Raft, TypeConfig, Vote};

pub(crate) use self::link_watcher::watch;

/// How many reports of other nodes may wait. Each node repeats its report every few milliseconds,
/// so a dropped one arrives again.
pub(crate) const REPORTS_MAX: usize = 64;

/// Another node's report that it lost the leader.
pub(crate) struct LeaderLostReport {
    pub(crate) from: NodeId,
    pub(crate) lost: LeaderLost,
}

/// True if the node follows the leader of `vote`, and its link to it is down.
pub(crate) fn has_lost(raft: &Raft, peers: &dyn Peers, vote: &Vote) -> bool {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let address = if metrics.vote == *vote { leader_address(&metrics) } else { None };
    address.is_some_and(|address| is_down(&peers.link(&address).borrow()))
}

/// The address of the leader that this node follows.
fn leader_address(metrics: &RaftServerMetrics<TypeConfig>) -> Option<Address> {
    let leader = metrics.vote.leader_id.node_id;
    let follows = metrics.vote.committed && leader != metrics.id;
    if !follows {
        return None;
    }
    let node = metrics.membership_config.get_node(&leader)?;
    Some(node.address.as_str().into())
}

/// True if the peer is gone as far as this node can see. A link that is still connecting does not count.
fn is_down(link: &LinkState) -> bool {
    matches!(link, LinkState::Crashed | LinkState::ShutDown | LinkState::Unresponsive)
}

/// The last log id of this node.
pub(crate) async fn last_log_id(raft: &Raft) -> Result<Option<LogId>, Fatal<TypeConfig>> {
    raft.with_raft_state(|state| state.log_ids.last().copied()).await
}
