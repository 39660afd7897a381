mod certificate;
mod finding;

use std::fmt;

use catga_core::{Each, Fault, NodeName, Offset, Position, Quarantined};
use catga_journal::{EngineVersions, Guarantees, Role};

pub use self::certificate::CertificateStatus;
pub use self::finding::Finding;
pub use crate::node::health::Health;
pub use crate::node::modules::ModuleStatus;
use crate::{MemberState, MemberStatus, Node};

/// The cluster as one node sees it. A node that runs alone is its own leader.
#[derive(Clone, Debug)]
pub struct ClusterView {
    node: Node,
}

impl ClusterView {
    pub(crate) fn new(node: Node) -> Self {
        Self { node }
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the current status of the cluster, as this node sees it.
    pub fn status(&self) -> ClusterStatus {
        let leadership = self.node.0.journal.leadership();
        let state = match (self.node.0.state(), leadership.role) {
            (NodeState::Starting, _) => NodeState::Starting,
            (NodeState::Draining, _) => NodeState::Draining,
            (_, Role::Leader) => NodeState::Leader,
            (_, _) if leadership.leader.is_none() => NodeState::NoQuorum,
            (_, Role::Learner) => NodeState::Learner,
            (_, Role::Candidate) => NodeState::Candidate,
            (_, _) => NodeState::Follower,
        };
        let name = self.node.name();
        let is_leader = leadership.role == Role::Leader;
        let endpoint = self.node.endpoint().map(ToOwned::to_owned);
        let peers = self.node.0.committer.peers.as_ref();
        let mut members = peers.map_or_else(Vec::new, |peers| peers.members());
        if let Some(balance) = &self.node.0.committer.balance {
            for member in members.iter_mut().filter(|member| member.endpoint.is_none()) {
                member.endpoint = balance.directory.endpoint_of(&member.name);
            }
        }
        match members.iter_mut().find(|member| member.name == name) {
            Some(own) => own.endpoint = own.endpoint.take().or(endpoint),
            None => {
                let own = MemberStatus::new(name.clone(), MemberState::Available, is_leader)
                    .with_engine_version(self.node.0.journal.engine().supported);
                members.push(match endpoint {
                    Some(endpoint) => own.with_endpoint(endpoint),
                    None => own,
                });
            }
        }
        ClusterStatus {
            node: name,
            is_leader,
            leader: leadership.leader,
            term: leadership.term,
            state,
            members,
            is_changing: peers.is_some_and(|peers| peers.is_changing()),
            guarantees: self.node.0.journal.guarantees(),
            engine: self.node.0.journal.engine(),
            sessions: self.node.0.journal.nodes().into_iter().map(NodeName::new).collect(),
            certificate: CertificateStatus::of(&self.node),
        }
    }

    /// True if this node accepts peers at its port without authenticating them.
    pub fn trusts_network(&self) -> bool {
        self.node.0.committer.peers.as_ref().is_some_and(|peers| peers.trusts_network())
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
        match &self.node.0.committer.peers {
            Some(peers) => peers.reload_certificate().await.map_err(Fault::invalid),
            None => Ok(false),
        }
    }
}

/// The status of a cluster, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The node that reports this status.
    pub node: NodeName,
    /// True if that node leads.
    pub is_leader: bool,
    /// The leader, if it is known.
    pub leader: Option<NodeName>,
    /// The latest known term.
    pub term: u64,
    /// The state of the node.
    pub state: NodeState,
    /// All members, the node itself included.
    pub members: Vec<MemberStatus>,
    /// True during a joint consensus, which needs majorities of both the old and the new voters.
    pub is_changing: bool,
    /// The failures that an acknowledged effect survives.
    pub guarantees: Guarantees,
    /// The active engine version, and the newest that the node supports. A newer version is activated once all
    /// members support it.
    pub engine: EngineVersions,
    /// The nodes that have a session in the journal. The session of a removed node is closed after a while.
    pub sessions: Vec<NodeName>,
    /// The TLS certificate of the node, if it has one.
    pub certificate: Option<CertificateStatus>,
}

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum NodeState {
    /// The node leads.
    Leader,
    /// The node follows a leader.
    Follower,
    /// The node follows a leader and has no vote.
    Learner,
    /// The node requests votes.
    Candidate,
    /// The node has not started yet.
    Starting,
    /// The node completes calls in flight and rejects new ones.
    Draining,
    /// The node knows no leader with a quorum.
    NoQuorum,
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
            Self::Candidate => "candidate",
            Self::Starting => "starting",
            Self::Draining => "draining",
            Self::NoQuorum => "no-quorum",
        })
    }
}

/// The status of a projection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProjectionStatus {
    /// The name of the projection.
    pub name: &'static str,
    /// The version of the projection.
    pub version: u32,
    /// The position up to which events are folded.
    pub position: Position,
    /// The number of effects between this position and the end of the node's journal.
    pub behind: u64,
    /// The offset of the last checkpoint, after which the next start begins to fold.
    pub checkpointed: Option<Offset>,
    /// Why the projection is quarantined, if it is.
    pub quarantined: Option<Quarantined>,
}

impl Node {
    /// The status of each projection, and then of each table.
    pub fn projections(&self) -> Vec<ProjectionStatus> {
        let mut status = self.0.projections.status(&*self.0.journal);
        status.extend(self.0.tables.status(&*self.0.journal));
        status
    }
}

/// The status of a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubscriberStatus {
    /// The name of the subscriber.
    pub name: &'static str,
    /// Whether one node or each node delivers its events.
    pub each: Each,
    /// True if this node delivers its events.
    pub is_owner: bool,
    /// The offset up to which events are processed. This and the next four fields are current only on the owner.
    pub cursor: Offset,
    /// The number of effects after the cursor; for an inbox of a topic, the known backlog of messages. Zero except on
    /// the owner.
    pub behind: u64,
    /// The number of dead letters.
    pub dead_letters: usize,
    /// The number of events that wait behind dead letters.
    pub parked: usize,
    /// The number of events that have failed and are retried while other streams go on.
    pub deferred: usize,
    /// The last error of the newest of those events.
    pub(crate) deferred_error: Option<String>,
    /// The state of the subscriber.
    pub state: SubscriberState,
}

impl SubscriberStatus {
    pub(crate) fn new(name: &'static str, each: Each) -> Self {
        let is_owner = each == Each::Node;
        let state = if is_owner { SubscriberState::Running } else { SubscriberState::Idle };
        let cursor = Offset::ZERO;
        Self {
            name,
            each,
            is_owner,
            cursor,
            behind: 0,
            dead_letters: 0,
            parked: 0,
            deferred: 0,
            deferred_error: None,
            state,
        }
    }

    /// Problems of the subscriber, for the health of the node.
    pub(crate) fn warnings(&self) -> Vec<Finding> {
        let Self { name, dead_letters, parked, .. } = self;
        let mut warnings = Vec::new();
        if let SubscriberState::Paused { error } = &self.state {
            let message = format!("subscriber `{name}` is paused: {error}");
            warnings.push(Finding::new("subscriber-paused", message).with("subscriber", name));
        }
        if self.is_owner && *dead_letters > 0 {
            let message = format!(
                "subscriber `{name}` has {dead_letters} dead letters, and {parked} events wait \
                 behind them"
            );
            warnings.push(Finding::new("dead-letters", message).with("subscriber", name));
        }
        if let Some(error) = self.deferred_error.as_ref().filter(|_| self.is_owner) {
            let message = format!(
                "subscriber `{name}` retries {} events, and later events of their streams wait: {error}",
                self.deferred
            );
            warnings.push(Finding::new("delivery-failing", message).with("subscriber", name));
        }
        warnings
    }
}

/// The state of a subscriber.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubscriberState {
    /// It processes events or waits for one.
    #[default]
    Running,
    /// Another node delivers its events.
    Idle,
    /// The last delivery failed and is retried.
    Retrying {
        /// The number of attempts.
        attempts: u32,
        /// The last error.
        error: String,
    },
    /// It has stopped at the event after the cursor until `resume_subscriber` is called or, at the limit of
    /// dead letters, until some are retried or discarded. No event is lost.
    Paused {
        /// The reason for the pause.
        error: String,
    },
}
