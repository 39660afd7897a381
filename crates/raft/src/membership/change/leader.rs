//! The leader's part in membership changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_journal::MembershipChange;
use catga_vocabulary::NodeName;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::metrics::RaftMetrics;
use openraft::{AsyncRuntime, ChangeMembers};

use super::MembershipChanger;
use super::messages::{Members, StepOutcome};
use crate::membership::join::lag;
use crate::raft::leader_retry::STEP_TIMEOUT;
use crate::raft::leadership::leadership_confirmed;
use crate::raft::leadership_transfer::{
    Eligible, LeadershipTransfer, TransferOutcome, is_reachable,
};
use crate::{NodeId, Rt, TypeConfig};

impl MembershipChanger {
    /// Makes one step of `change` as the leader.
    pub(super) async fn step(&self, change: &MembershipChange) -> StepOutcome {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let stepped = self.step_with(&metrics, change).await;
        match stepped {
            StepOutcome::NotLeader(()) | StepOutcome::Again(_) => stepped,
            _ if leadership_confirmed(&self.raft, &metrics).await => stepped,
            _ => StepOutcome::Again("this node may have lost its leadership".to_owned()),
        }
    }

    /// Makes one step according to `metrics`, which are stale if this leader was deposed.
    async fn step_with(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        change: &MembershipChange,
    ) -> StepOutcome {
        let stored = Arc::clone(&metrics.membership_config);
        let members = stored.membership();
        if metrics.current_leader != Some(metrics.id) {
            return StepOutcome::NotLeader(());
        }
        let again = |why: &str| StepOutcome::Again(why.to_owned());
        let Some((id, _)) = members.nodes().find(|(_, node)| node.name == *change.member()) else {
            let mut names: Vec<_> =
                members.nodes().map(|(_, node)| node.name.to_string()).collect();
            names.sort();
            return StepOutcome::NoSuchMember(Members { members: names });
        };
        if members.get_joint_config().len() > 1 {
            return again("another change is in progress");
        }
        let id = *id;
        let votes = members.voter_ids().any(|voter| voter == id);
        let (change, retain) = match change {
            MembershipChange::Promote(_) if votes => return StepOutcome::Done(()),
            MembershipChange::Lead(_) if id == metrics.id => return StepOutcome::Done(()),
            MembershipChange::Promote(_) if !is_reachable(&*self.peers, &stored, id) => {
                return again("the leader cannot reach the learner");
            }
            MembershipChange::Promote(_) => match lag(metrics, id) {
                Some((has, last)) => {
                    let why = format!("the learner has {has} of {last} entries and is catching up");
                    return StepOutcome::Again(why);
                }
                None => (ChangeMembers::AddVoterIds(BTreeSet::from([id])), true),
            },
            MembershipChange::Lead(name) if !votes => {
                let why = format!("{name} is not a voter and cannot lead: promote it first");
                return StepOutcome::Rejected(why);
            }
            // A leader with a full disk would transfer the leadership away again.
            MembershipChange::Lead(name) if self.full_peers.contains(id) => {
                let why = format!("the disk of {name} is full: free some space there first");
                return StepOutcome::Rejected(why);
            }
            MembershipChange::Lead(_) if lag(metrics, id).is_some() => {
                return again("the member is still catching up with the leader's log");
            }
            MembershipChange::Lead(_) => {
                return self.transfer_leadership(&|other| other == id).await;
            }
            MembershipChange::Remove(_) if !votes => {
                (ChangeMembers::RemoveNodes(BTreeSet::from([id])), false)
            }
            MembershipChange::Remove(name) => {
                if let Some(why) = self.reason_to_keep(metrics, id, name) {
                    return StepOutcome::Rejected(why);
                }
                if id == metrics.id {
                    return self.transfer_leadership(&|_| true).await;
                }
                (ChangeMembers::RemoveVoters(BTreeSet::from([id])), false)
            }
            unknown => {
                return StepOutcome::Rejected(format!("this build does not support {unknown}"));
            }
        };
        tracing::info!(?change, "changing the membership");
        match Rt::timeout(STEP_TIMEOUT, self.raft.change_membership(change, retain)).await {
            Ok(Ok(_)) => StepOutcome::Done(()),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => {
                again("the leader has changed")
            }
            Ok(Err(error)) => StepOutcome::Again(error.to_string()),
            Err(_) => again("the change was not committed in time"),
        }
    }

    /// Why the voter `id` cannot be removed; none if it can.
    fn reason_to_keep(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        id: NodeId,
        name: &NodeName,
    ) -> Option<String> {
        let members = &metrics.membership_config;
        let rest: Vec<NodeId> = members.voter_ids().filter(|voter| *voter != id).collect();
        if rest.is_empty() {
            return Some(format!(
                "{name} is the only member with a vote: no other node has all data"
            ));
        }
        let is_up =
            |voter: &&NodeId| **voter == metrics.id || is_reachable(&*self.peers, members, **voter);
        let up = rest.iter().filter(is_up).count();
        (up <= rest.len() / 2).then(|| {
            format!(
                "without {name} only {up} of {} voters could be reached, which would not be a \
                 majority. Bring one back or add one first",
                rest.len()
            )
        })
    }

    /// Transfers the leadership to another voter that is `eligible`.
    async fn transfer_leadership(&self, eligible: Eligible<'_>) -> StepOutcome {
        match self.leadership_transfer().run(eligible).await {
            Ok(outcome) => StepOutcome::Again(format!("leadership transfer: {outcome:?}")),
            Err(fault) => StepOutcome::Again(fault.to_string()),
        }
    }

    fn leadership_transfer(&self) -> LeadershipTransfer<'_> {
        LeadershipTransfer { raft: &self.raft, peers: &*self.peers, timeout: self.transfer_timeout }
    }

    /// Transfers the leadership to a voter with disk space, if there is one. Called when the local disk is full.
    pub(crate) async fn yield_leadership(&self) {
        match self.leadership_transfer().run(&|id| !self.full_peers.contains(id)).await {
            Ok(TransferOutcome::Transferred(to)) => {
                tracing::warn!(%to, "the leader's disk is full, or too many files are open: leadership transferred")
            }
            Ok(TransferOutcome::NotLeader | TransferOutcome::OnlyVoter) => {}
            Err(fault) => {
                tracing::debug!(%fault, "the leader cannot write its log, and no voter can take over")
            }
        }
    }

    /// Completes a change of voters that a former leader left in a joint configuration, if this
    /// node leads.
    pub(crate) async fn complete_joint_change(&self) {
        let goal = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let configs = metrics.membership_config.membership().get_joint_config();
            if metrics.current_leader != Some(metrics.id) || configs.len() < 2 {
                return;
            }
            configs.last().cloned().unwrap_or_default()
        };
        // openraft rejects this if a change is in progress.
        let changed = self.raft.change_membership(ChangeMembers::ReplaceAllVoters(goal), false);
        // A leader that is deposed meanwhile may never get an answer.
        match Rt::timeout(STEP_TIMEOUT, changed).await {
            Ok(Ok(_)) => tracing::info!("completed the membership change of a former leader"),
            Ok(Err(error)) => tracing::debug!(%error, "a membership change is in progress"),
            Err(_) => {}
        }
    }
}
