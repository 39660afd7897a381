//! Reads this node's leadership from openraft, confirms it with a quorum, and detects its loss.

use std::future::pending;
use std::time::Duration;

use catga_journal::{Leadership, Role};
use catga_vocabulary::NodeName;
use openraft::alias::LeaderIdOf;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use openraft::{AsyncRuntime, ReadPolicy, ServerState};

use crate::{LogId, Raft, Receiver, Rt, TypeConfig, Vote};

/// How long a quorum may take to confirm the leadership.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// The leadership as openraft reports it. An elected node counts as a candidate until it has
/// `applied` an entry of its own term: before that it may lack acknowledged entries.
///
/// The metrics stand still while a vote is saved, which takes long on a slow or full disk. So a `newest` vote that is
/// ahead of them ends the leadership that they show.
pub(crate) fn leadership(
    metrics: &RaftServerMetrics<TypeConfig>,
    applied: Option<LogId>,
    newest: Option<Vote>,
) -> Leadership {
    if let Some(Vote { leader_id, .. }) =
        newest.filter(|vote| vote.leader_id > metrics.vote.leader_id)
    {
        let role = match metrics.state {
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
            _ if leader_id.node_id == metrics.id => Role::Candidate,
            _ => Role::Follower,
        };
        return Leadership { term: leader_id.term, role, leader: None };
    }
    let name = |id| -> Option<NodeName> {
        let node = metrics.membership_config.get_node(&id)?;
        Some(node.name.clone())
    };
    let own = applied.is_some_and(|applied| applied.leader_id == metrics.vote.leader_id);
    Leadership {
        term: metrics.vote.leader_id.term,
        role: match metrics.state {
            ServerState::Leader if own => Role::Leader,
            ServerState::Leader | ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            // A stopped node receives no more entries, like a learner without a leader.
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        },
        leader: metrics.current_leader.and_then(name),
    }
}

/// True if a quorum confirms that this node led when `metrics` were taken, and that the membership
/// in them is committed. A deposed leader may hold a membership that was never committed.
pub(crate) async fn leadership_confirmed(raft: &Raft, metrics: &RaftMetrics<TypeConfig>) -> bool {
    let read = raft.get_read_linearizer(ReadPolicy::ReadIndex);
    let Ok(Ok(read)) = Rt::timeout(CONFIRM_TIMEOUT, read).await else { return false };
    let read = read.read_log_id();
    let leader = read.committed_leader_id();
    let has_led = (leader.term, leader.node_id) == (metrics.current_term, metrics.id);
    has_led && metrics.membership_config.log_id().as_ref() <= Some(read.log_id())
}

/// Detects that this node stops leading.
///
/// A deposed leader leaves the appends of its own entries unanswered until it receives the new
/// leader's log.
pub(crate) struct LeadershipLoss {
    metrics: Receiver<RaftServerMetrics<TypeConfig>>,
    leader_id: Option<LeaderIdOf<TypeConfig>>,
}

impl LeadershipLoss {
    pub(crate) fn watch(raft: &Raft) -> Self {
        let mut metrics = raft.server_metrics();
        let leader_id = own_leader_id(&metrics.borrow_and_update());
        Self { metrics, leader_id }
    }

    /// Waits until the node loses a leadership that it held at or after [`watch`](Self::watch).
    pub(crate) async fn wait(mut self) {
        loop {
            if self.metrics.changed().await.is_err() {
                // openraft has stopped, and fails the pending appends itself.
                return pending().await;
            }
            let now = own_leader_id(&self.metrics.borrow_watched());
            if self.leader_id.is_some() && now != self.leader_id {
                return;
            }
            self.leader_id = now;
        }
    }
}

fn own_leader_id(metrics: &RaftServerMetrics<TypeConfig>) -> Option<LeaderIdOf<TypeConfig>> {
    (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id)
}
