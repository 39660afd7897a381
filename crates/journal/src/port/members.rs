//! Cluster membership types that the log and the runtime share.

use std::fmt;

use catga_engine::OLDEST_WRITTEN_ENGINE_VERSION;
use catga_vocabulary::{Fault, NodeName};

/// One member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The name of the node.
    pub name: NodeName,
    /// The URL of the node, such as `http://localhost:5001`, if it is known.
    pub endpoint: Option<String>,
    /// Whether the member is reachable and up to date.
    pub state: MemberState,
    /// True if the member is the leader.
    pub is_leader: bool,
    /// True for a voter, false for a learner.
    pub has_vote: bool,
    /// The newest engine version that the member supports; see [`EngineVersions`](crate::EngineVersions).
    pub engine_version: u32,
}

impl MemberStatus {
    /// A voter called `name` without a known endpoint.
    pub fn new(name: NodeName, state: MemberState, is_leader: bool) -> Self {
        let engine_version = OLDEST_WRITTEN_ENGINE_VERSION;
        Self { name, endpoint: None, state, is_leader, has_vote: true, engine_version }
    }

    /// Makes the member a learner.
    #[must_use]
    pub fn without_vote(mut self) -> Self {
        self.has_vote = false;
        self
    }

    /// Sets the newest engine version that the member supports.
    #[must_use]
    pub fn with_engine_version(mut self, version: u32) -> Self {
        self.engine_version = version;
        self
    }

    /// Sets the URL of the member.
    #[must_use]
    pub fn with_endpoint(mut self, endpoint: impl Into<String>) -> Self {
        self.endpoint = Some(endpoint.into());
        self
    }
}

/// Whether a member is reachable and up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MemberState {
    /// The member is up to date.
    Available,
    /// The member is reachable and behind.
    Lagging,
    /// The member does not answer.
    Unreachable,
}

impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Available => "available",
            Self::Lagging => "lagging",
            Self::Unreachable => "unreachable",
        })
    }
}

/// A change of the members or the leader of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MembershipChange {
    /// Makes a learner a voter.
    Promote(NodeName),
    /// Removes a member.
    Remove(NodeName),
    /// Transfers leadership to a voter.
    Lead(NodeName),
}

impl MembershipChange {
    /// The member that changes.
    pub fn member(&self) -> &NodeName {
        let (Self::Promote(name) | Self::Remove(name) | Self::Lead(name)) = self;
        name
    }
}

impl fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promote(name) => write!(f, "the promotion of {name}"),
            Self::Remove(name) => write!(f, "the removal of {name}"),
            Self::Lead(name) => write!(f, "the leadership of {name}"),
        }
    }
}

/// Why the membership was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// The cluster has no member of that name.
    #[error("no member is called {name}; the members are {}", members.join(", "))]
    NoSuchMember {
        /// The name.
        name: NodeName,
        /// The names of all members.
        members: Vec<String>,
    },
    /// The cluster rejected the change, for this reason.
    #[error("{0}")]
    Refused(String),
    /// The change did not complete in time. It may still complete.
    #[error("{0}")]
    Unfinished(Fault),
}

/// Why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The request was not handled and never will be. Contains the cause.
    #[error("the request was not sent: {0}")]
    NotSent(String),
    /// The request may have been handled, or may still be. Contains the cause.
    #[error("no response: {0}")]
    Unknown(String),
    /// No response arrived in time. The request may have been handled, or may still be.
    #[error("no response arrived in time")]
    TimedOut,
}
