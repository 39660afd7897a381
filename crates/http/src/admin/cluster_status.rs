use axum::Router;
use axum::http::{Method, StatusCode};
use catga_runtime::{Node, NodeState};
use serde::Serialize;

use crate::base::drain::DrainState;
use crate::base::handler::get;
use crate::openapi::document::{BuiltIn, Reply};
use crate::response::reply::own_json;
use crate::schema::built_in::named;

pub(crate) static OPERATION: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/status",
    name: "ClusterStatus",
    summary: "The cluster as this node sees it",
    for_operators: false,
    role: None,
    params: &[],
    query: &[],
    takes_body: false,
    status: "200",
    answer: "The cluster as this node sees it",
    reply: Reply::Named(named!(ClusterStatus, "ClusterStatus")),
};

/// The cluster as one node sees it.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClusterStatus {
    /// The node that answers.
    node_id: String,
    /// Its shard, if the program has shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<String>,
    /// True if it is the leader.
    is_leader: bool,
    /// The leader, if it is known.
    leader_id: Option<String>,
    /// The latest term that this node knows.
    term: u64,
    /// `leader`, `follower`, `learner`, `candidate`, `starting`, `draining` or `no-quorum`.
    #[cfg_attr(test, schema(example = "leader"))]
    status: String,
    /// All members, the node itself included.
    members: Vec<Member>,
    /// What an acknowledged command survives.
    durability: Durability,
    /// The engine version in force. A newer one is activated once all members support it.
    #[cfg_attr(test, schema(example = 2))]
    engine_version: u32,
    /// The journal as this node has applied it.
    journal: Journal,
    /// The certificate by which the node authenticates to its peers, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate: Option<Certificate>,
}

/// One member of a cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct Member {
    /// Its name.
    id: String,
    /// The address of its HTTP server, if it is known.
    #[cfg_attr(test, schema(example = "http://localhost:5001"))]
    endpoint: Option<String>,
    /// `available`, `lagging` or `unreachable`.
    #[cfg_attr(test, schema(example = "available"))]
    status: String,
    /// True if it is the leader.
    is_leader: bool,
    /// True for a voter, false for a learner.
    has_vote: bool,
    /// The newest engine version that it supports.
    engine_version: u32,
}

/// What an acknowledged command survives.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct Durability {
    /// The kind of log.
    #[cfg_attr(test, schema(example = "raft"))]
    log: String,
    /// `nothing`, `process-end`, `minority`, `power-loss` or `failover`.
    #[cfg_attr(test, schema(example = "failover"))]
    survives: String,
}

/// The certificate of a node.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct Certificate {
    /// How long it is still valid, in seconds; zero once it has expired.
    #[cfg_attr(test, schema(example = 2592000))]
    expires_in_s: u64,
    /// Why a newer certificate was rejected, if one was.
    refused: Option<String>,
}

/// A journal as one node has applied it. Nodes at the same position have the same hash; if the hashes
/// differ, the nodes have diverged.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct Journal {
    /// The last position that is applied.
    position: String,
    /// The rolling hash up to the position, in hexadecimal.
    #[cfg_attr(test, schema(example = "8f1d3c2b5a697e04"))]
    hash: String,
}

pub(crate) fn router(node: &Node, drain: &DrainState) -> Router {
    let node = node.clone();
    let drain = drain.clone();
    let handler = get(move |_| own_json(StatusCode::OK, &status(&node, drain.is_draining())));
    Router::new().route(OPERATION.path, handler)
}

fn status(node: &Node, draining: bool) -> ClusterStatus {
    let seen = node.cluster().status();
    let state = if draining { NodeState::Draining } else { seen.state };
    let (position, hash) = node.rolling_hash();
    let members = seen.members.into_iter().map(|member| Member {
        id: member.name.to_string(),
        endpoint: member.endpoint,
        status: member.state.to_string(),
        is_leader: member.is_leader,
        has_vote: member.has_vote,
        engine_version: member.engine_version,
    });
    ClusterStatus {
        node_id: seen.node.to_string(),
        shard: node.exports().shard(),
        is_leader: seen.is_leader,
        leader_id: seen.leader.map(|leader| leader.to_string()),
        term: seen.term,
        status: state.to_string(),
        members: members.collect(),
        durability: Durability {
            log: seen.guarantees.log.to_owned(),
            survives: seen.guarantees.survives.to_string(),
        },
        engine_version: seen.engine.active,
        certificate: seen.certificate.map(|certificate| Certificate {
            expires_in_s: certificate.valid_for.as_secs(),
            refused: certificate.refused,
        }),
        journal: Journal { position: position.to_string(), hash: format!("{hash:016x}") },
    }
}
