//! The reply of `/cluster/status`.

use serde::{Deserialize, Serialize};

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = ClusterStatus))]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// The node that answers.
    pub node_id: String,
    /// Its shard, if the program has shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<String>,
    /// True if it is the leader.
    pub is_leader: bool,
    /// The leader, if it is known.
    pub leader_id: Option<String>,
    /// The latest term that this node knows.
    pub term: u64,
    /// `leader`, `follower`, `learner`, `candidate`, `starting`, `draining` or `no-quorum`.
    #[cfg_attr(feature = "schemas", schema(example = "leader"))]
    pub status: String,
    /// All members, the node itself included.
    pub members: Vec<MemberStatus>,
    /// What an acknowledged command survives.
    pub durability: Durability,
    /// The engine version in force. A newer one is activated once all members support it.
    #[cfg_attr(feature = "schemas", schema(example = 2))]
    pub engine_version: u32,
    /// The journal as this node has applied it.
    pub journal: Journal,
    /// The certificate by which the node authenticates to its peers, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<Certificate>,
}

/// One member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = Member))]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// Its name.
    pub id: String,
    /// The address of its HTTP server, if it is known.
    #[cfg_attr(feature = "schemas", schema(example = "http://localhost:5001"))]
    pub endpoint: Option<String>,
    /// `available`, `lagging` or `unreachable`.
    #[cfg_attr(feature = "schemas", schema(example = "available"))]
    pub status: String,
    /// True if it is the leader.
    pub is_leader: bool,
    /// True for a voter, false for a learner.
    pub has_vote: bool,
    /// The newest engine version that it supports.
    pub engine_version: u32,
}

impl MemberStatus {
    /// `leader`, `voter` or `learner`.
    pub fn role(&self) -> &'static str {
        match (self.is_leader, self.has_vote) {
            (true, _) => "leader",
            (_, true) => "voter",
            (_, false) => "learner",
        }
    }
}

/// What an acknowledged command survives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema))]
pub struct Durability {
    /// The kind of log.
    #[cfg_attr(feature = "schemas", schema(example = "raft"))]
    pub log: String,
    /// `nothing`, `process-end`, `minority`, `power-loss` or `failover`.
    #[cfg_attr(feature = "schemas", schema(example = "failover"))]
    pub survives: String,
}

/// The certificate of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct Certificate {
    /// How long it is still valid, in seconds; zero once it has expired.
    #[cfg_attr(feature = "schemas", schema(example = 2592000))]
    pub expires_in_s: u64,
    /// Why a newer certificate was rejected, if one was.
    pub refused: Option<String>,
}

/// A journal as one node has applied it. Nodes at the same position have the same hash; if the hashes
/// differ, the nodes have diverged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema))]
pub struct Journal {
    /// The last position that is applied.
    pub position: String,
    /// The rolling hash up to the position, in hexadecimal.
    #[cfg_attr(feature = "schemas", schema(example = "8f1d3c2b5a697e04"))]
    pub hash: String,
}
