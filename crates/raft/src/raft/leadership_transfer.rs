//! Transfers the leadership to another voter, and waits until that voter leads.

use std::time::Duration;

use catga_vocabulary::{Fault, FaultCode, NodeName};
use openraft::async_runtime::{Instant, Select2, WatchReceiver};
use openraft::metrics::RaftMetrics;
use openraft::{AsyncRuntime, ServerState};

use super::errors::stopped;
use super::runtime::Now;
use crate::{LinkState, LogId, Membership, NodeId, Peers, Raft, Rt, TypeConfig};

/// The outcome of a leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransferOutcome {
    /// This node was not the leader.
    NotLeader,
    /// There is no other voter.
    OnlyVoter,
    /// The new leader.
    Transferred(NodeName),
}

/// True if a voter may become the successor.
pub(crate) type Eligible<'a> = &'a (dyn Fn(NodeId) -> bool + Sync);

/// Transfers the leadership of this node to another voter.
pub(crate) struct LeadershipTransfer<'a> {
    pub(crate) raft: &'a Raft,
    pub(crate) peers: &'a dyn Peers,
    /// How long the successor may take to become the leader.
    pub(crate) timeout: Duration,
}

impl LeadershipTransfer<'_> {
    /// Transfers the leadership to the voter with the longest log among the `eligible` ones. See
    /// [`crate::RaftLog::transfer_leadership`].
    pub(crate) async fn run(&self, eligible: Eligible<'_>) -> Result<TransferOutcome, Fault> {
        let chosen = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            if metrics.state != ServerState::Leader {
                return Ok(TransferOutcome::NotLeader);
            }
            let others = metrics.membership_config.voter_ids().any(|id| id != metrics.id);
            if !others {
                return Ok(TransferOutcome::OnlyVoter);
            }
            self.best_voter(&metrics, eligible)
        };
        let unable = |why: String| Fault::new(FaultCode::LogUnavailable, why);
        let (_, to) = chosen.ok_or_else(|| {
            unable("cannot transfer the leadership: no other voter can be reached".to_owned())
        })?;
        let _paused = PausedElections::of(self.raft);
        self.raft.trigger().transfer_leader(to).await.map_err(stopped)?;
        let deadline = Now::now() + self.timeout;
        match Rt::select2(self.led_by_another(), Rt::sleep_until(deadline)).await {
            Select2::First(led) => led.map(TransferOutcome::Transferred),
            Select2::Second(()) => Err(unable(format!(
                "node {to} did not take over the leadership within {:?}",
                self.timeout
            ))),
        }
    }

    /// The reachable, `eligible` voter with the highest matched log id; the lowest node id breaks a tie.
    fn best_voter(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        eligible: Eligible<'_>,
    ) -> Option<(LogId, NodeId)> {
        let members = &metrics.membership_config;
        let voters = members.voter_ids().filter(|id| *id != metrics.id);
        let voters = voters.filter(|id| eligible(*id));
        let voters = voters.filter(|id| is_reachable(self.peers, members, *id));
        let matched = |id: NodeId| Some(((*metrics.replication.as_ref()?.get(&id)?)?, id));
        voters.filter_map(matched).reduce(|best, next| if next.0 > best.0 { next } else { best })
    }

    /// Waits until this node knows another leader.
    async fn led_by_another(&self) -> Result<NodeName, Fault> {
        let mut changes = self.raft.server_metrics();
        loop {
            {
                let metrics = changes.borrow_and_update();
                let leader = metrics.current_leader.filter(|leader| *leader != metrics.id);
                let leader = leader.and_then(|id| metrics.membership_config.get_node(&id));
                if let Some(node) = leader {
                    return Ok(node.name.clone());
                }
            }
            if changes.changed().await.is_err() {
                return Err(crate::raft::log::failure(self.raft));
            }
        }
    }
}

/// Keeps this node from campaigning until it is dropped. openraft gives a successor one election timeout, and then
/// lets the former leader compete with it, which a successor on a slow disk would lose.
struct PausedElections<'a>(&'a Raft);

impl<'a> PausedElections<'a> {
    fn of(raft: &'a Raft) -> Self {
        raft.runtime_config().elect(false);
        Self(raft)
    }
}

impl Drop for PausedElections<'_> {
    fn drop(&mut self) {
        self.0.runtime_config().elect(true);
    }
}

/// True if the link to member `id` is up.
pub(crate) fn is_reachable(peers: &dyn Peers, members: &Membership, id: NodeId) -> bool {
    members.get_node(&id).is_some_and(|node| {
        let link = peers.link(&node.address.as_str().into());
        let up = matches!(*link.borrow(), LinkState::Up(_));
        up
    })
}
