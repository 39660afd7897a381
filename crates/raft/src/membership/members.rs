//! Lists the members as this node sees them, and starts changes of the membership.

use std::time::Duration;

use catga_host::{BoxFuture, Host};
use catga_journal::{
    EngineVersions, Log, MemberState, MemberStatus, MembershipChange, MembershipError,
};
use catga_vocabulary::NodeName;
use openraft::AsyncRuntime;
use openraft::async_runtime::{Select2, WatchReceiver};

use super::bootstrap::BootstrapError;
use super::change::MembershipChanger;
use super::join::lag;
use crate::{Address, LinkState, NodeId, RaftLog, Recipient, Rt};

impl RaftLog {
    /// The members as this node sees them, itself included, sorted by name.
    pub fn members(&self) -> Vec<MemberStatus> {
        let leader = self.leadership().leader;
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        // Only the leader knows the replication progress.
        let lags = |id: NodeId| metrics.replication.is_some() && lag(&metrics, id).is_some();
        let mut all: Vec<MemberStatus> = members
            .nodes()
            .map(|(id, node)| {
                let address: Address = node.address.as_str().into();
                let is_me = *id == metrics.id;
                let state = match *id {
                    _ if is_me => MemberState::Available,
                    _ if !matches!(*self.peers.link(&address).borrow(), LinkState::Up(_)) => {
                        MemberState::Unreachable
                    }
                    id if lags(id) => MemberState::Lagging,
                    _ => MemberState::Available,
                };
                let leads = metrics.current_leader == Some(*id) && leader.is_some();
                let status = MemberStatus::new(node.name.clone(), state, leads)
                    // A membership that was stored under the first engine version may lack the number.
                    .with_engine_version(node.version.max(EngineVersions::FIRST))
                    .with_endpoint(format!("http://{address}"));
                let is_voter = members.voter_ids().any(|voter| voter == *id);
                if is_voter { status } else { status.without_vote() }
            })
            .collect();
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    /// Changes the members or the leader of the cluster, through the leader if that is another
    /// node.
    ///
    /// # Errors
    /// See [`MembershipError`].
    ///
    /// # Cancel safety
    /// After dropping the future, the change may or may not be made; repeat it to complete it.
    pub fn change<'a>(
        &'a self,
        host: &'a dyn Host,
        change: &'a MembershipChange,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(), MembershipError>> {
        // Boxed, so that it is compiled once here instead of in each application.
        Box::pin(async move {
            let changer = MembershipChanger::of(self);
            let made = changer.make(host, change, timeout, || self.unavailable());
            match Rt::select2(made, self.until_removed_by(change)).await {
                Select2::First(made) => made,
                Select2::Second(()) => Ok(()),
            }
        })
    }

    /// Ends when this node learns that `change` has removed it. The leader accepts no further
    /// request of it, so it cannot ask again after a lost answer.
    async fn until_removed_by(&self, change: &MembershipChange) {
        if let MembershipChange::Remove(name) = change {
            let removal = Some(BootstrapError::Removed { name: name.clone() }.into());
            if self.rejected.subscribe().wait_for(|fault| *fault == removal).await.is_ok() {
                return;
            }
        }
        std::future::pending().await
    }

    /// Why a node without a quorum rejects commands, and which members it cannot reach.
    pub(crate) fn no_quorum_message(&self) -> String {
        let unreachable = self
            .members()
            .into_iter()
            .filter(|member| member.has_vote && member.state == MemberState::Unreachable);
        let unreachable: Vec<_> = unreachable.map(|member| member.name.to_string()).collect();
        let which = if unreachable.is_empty() {
            String::new()
        } else {
            format!("; this node cannot reach {}", unreachable.join(", "))
        };
        format!(
            "there is no quorum: commands are rejected until a majority of the voters confirms a \
             leader{which}"
        )
    }

    /// True while the configuration is joint: majorities of both the old and the new voters are
    /// needed.
    pub fn is_joint(&self) -> bool {
        let metrics = self.raft().server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().get_joint_config().len() > 1
    }

    /// The address and id of the member `name`; none if there is no such member.
    pub fn recipient(&self, name: &NodeName) -> Option<Recipient> {
        let metrics = self.raft().server_metrics();
        let metrics = metrics.borrow_watched();
        let mut nodes = metrics.membership_config.membership().nodes();
        let (id, node) = nodes.find(|(_, node)| node.name == *name)?;
        Some(Recipient { address: node.address.as_str().into(), id: Some(*id) })
    }
}
