//! [`ClusterView`], which shows the cluster as one node sees it, and lets an operator change the cluster: promote a
//! learner, remove a member, or transfer the leadership.

use std::sync::Arc;

use catga_journal::{Leadership, Role};
use catga_vocabulary::{Fault, NodeName};

use crate::command::forward::{ReleaseAnswer, release_of};
use crate::{
    ClusterChanges, ClusterStatus, MemberState, MemberStatus, MembershipChange, MembershipError,
    Node, NodeState,
};

/// The cluster as one node sees it. A node that runs alone is its own leader.
#[derive(Clone, Debug)]
pub struct ClusterView {
    node: Node,
}

impl ClusterView {
    pub(crate) fn new(node: Node) -> Self {
        Self { node }
    }

    /// Returns the current status of the cluster, as this node sees it.
    pub fn status(&self) -> ClusterStatus {
        let context = &self.node.0.context;
        let journal = &context.journal;
        let peers = context.peers.as_ref();

        let leadership = journal.leadership();
        let state = self.node_state(&leadership);
        let is_leader = leadership.role == Role::Leader;
        let members = self.members(is_leader);
        ClusterStatus {
            node: self.node.name(),
            is_leader,
            leader: leadership.leader,
            term: leadership.term,
            state,
            members,
            is_changing: peers.is_some_and(|peers| peers.is_changing()),
            guarantees: self.node.0.program.durability.guarantees(&**journal),
            engine: journal.engine(),
            sessions: journal.nodes().into_iter().map(NodeName::new).collect(),
            certificate: peers.and_then(|peers| peers.certificate()),
        }
    }

    /// The [status](Self::status) now, and after each change of the leader, the term or the role of this node.
    ///
    /// The status is only a hint, since a node learns late that it no longer leads. Work that only one node may do
    /// belongs in a [singleton](crate::Builder::singleton).
    pub fn changes(&self) -> ClusterChanges {
        ClusterChanges::new(self.node.clone())
    }

    /// True if this node accepts peers at its port without authenticating them.
    pub fn trusts_network(&self) -> bool {
        self.node.0.context.peers.as_ref().is_some_and(|peers| peers.trusts_network())
    }

    /// Reloads the TLS files at once, as the node does periodically. Returns true if they have changed, and
    /// false without TLS.
    ///
    /// # Errors
    /// Why the new files were rejected. The old ones stay in use.
    ///
    /// # Cancel safety
    /// After dropping the future, the new files may or may not be in use.
    pub async fn reload_certificate(&self) -> Result<bool, Fault> {
        match &self.node.0.context.peers {
            Some(peers) => peers.reload_certificate().await.map_err(Fault::invalid),
            None => Ok(false),
        }
    }

    /// Makes the learner `name` a voter once it has caught up. Does nothing if it is already a voter.
    ///
    /// A node that joins an existing cluster starts as a learner.
    ///
    /// # Errors
    /// See [`MembershipError`].
    ///
    /// # Cancel safety
    /// Dropping the future may or may not stop the change. Calling this again continues it.
    pub async fn promote(&self, name: impl Into<Arc<str>>) -> Result<(), MembershipError> {
        self.change(MembershipChange::Promote(NodeName::new(name))).await
    }

    /// Removes the member `name` from the cluster, whether it runs or not. A leader transfers its leadership
    /// first.
    ///
    /// A removed node stops and cannot use its data directory again. Started with an empty directory, it joins as a
    /// new node. Use this to replace a node that lost its disk.
    ///
    /// # Errors
    /// See [`MembershipError`]. The removal is rejected if no majority of the remaining voters is reachable.
    ///
    /// # Cancel safety
    /// Dropping the future may or may not stop the change. Calling this again continues it.
    pub async fn remove(&self, name: impl Into<Arc<str>>) -> Result<(), MembershipError> {
        self.change(MembershipChange::Remove(NodeName::new(name))).await
    }

    /// Transfers leadership to the voter `name`. Commands in flight continue at the new leader under their
    /// ids.
    ///
    /// # Errors
    /// See [`MembershipError`]. The transfer is rejected if `name` is unfit to lead: its release has event schemas that
    /// some member cannot read, or it cannot read the events in the journal, or it cannot write a table that another
    /// member can write.
    ///
    /// # Cancel safety
    /// Dropping the future may or may not stop the transfer.
    pub async fn lead(&self, name: impl Into<Arc<str>>) -> Result<(), MembershipError> {
        let name = NodeName::new(name);
        // A member that cannot lead would give the leadership away again at once. The transfer would then be repeated
        // until it times out, so it is refused here, with the reason.
        if let Some(why) = self.reason_to_yield(&name).await {
            return Err(MembershipError::Refused(format!("{name} cannot lead: {why}")));
        }
        self.change(MembershipChange::Lead(name)).await
    }

    /// The state of this node, given its view of the `leadership`.
    fn node_state(&self, leadership: &Leadership) -> NodeState {
        if !self.node.is_running() {
            return NodeState::Draining;
        }
        match leadership.role {
            Role::Leader => NodeState::Leader,
            _ if leadership.leader.is_none() => NodeState::NoQuorum,
            Role::Learner => NodeState::Learner,
            Role::Candidate => NodeState::Candidate,
            _ => NodeState::Follower,
        }
    }

    /// The members that the backend knows, each with its URL if that is known. The list always includes this node.
    fn members(&self, is_leader: bool) -> Vec<MemberStatus> {
        let context = &self.node.0.context;
        let own_endpoint = self.node.endpoint().map(ToOwned::to_owned);
        let mut members = context.peers.as_ref().map_or_else(Vec::new, |peers| peers.members());

        // The backend knows only the address of a member, and assumes `http`. If this node serves HTTPS, assume that
        // its peers do too. Otherwise an operator's command that follows such a URL would send its token unencrypted.
        if own_endpoint.as_ref().is_some_and(|url| url.starts_with("https://")) {
            for url in members.iter_mut().filter_map(|member| member.endpoint.as_mut()) {
                *url = url.replacen("http://", "https://", 1);
            }
        }

        // Where the backend knows no URL, use the one that the member has announced. Only balanced nodes announce URLs.
        if let Some(balance) = &self.node.0.commands.balancer.balance {
            for member in members.iter_mut().filter(|member| member.endpoint.is_none()) {
                member.endpoint = balance.directory.endpoint_of(&member.name);
            }
        }

        if let Some(own) = members.iter_mut().find(|member| member.name == context.name) {
            own.endpoint = own.endpoint.take().or(own_endpoint);
        } else {
            // The backend does not list this node, for example because the node runs alone.
            let mut own = MemberStatus::new(self.node.name(), MemberState::Available, is_leader)
                .with_engine_version(context.journal.engine().supported);
            if let Some(endpoint) = own_endpoint {
                own = own.with_endpoint(endpoint);
            }
            members.push(own);
        }
        members
    }

    /// Why `member` would give the leadership away at once; `None` if it can lead, or does not answer.
    async fn reason_to_yield(&self, member: &NodeName) -> Option<String> {
        let context = &self.node.0.context;
        if *member == context.name {
            // If this node already leads, there is no transfer to refuse.
            return if context.leads() { None } else { self.node.0.reason_to_yield() };
        }
        let peers = context.peers.as_deref()?;
        match release_of(peers, member).await {
            ReleaseAnswer::Announced { reason_to_yield, .. } => reason_to_yield,
            _ => None,
        }
    }

    async fn change(&self, change: MembershipChange) -> Result<(), MembershipError> {
        match &self.node.0.context.peers {
            Some(peers) => peers.change(change).await,
            None => {
                let why = "this node runs alone and belongs to no cluster".to_owned();
                Err(MembershipError::Refused(why))
            }
        }
    }
}
