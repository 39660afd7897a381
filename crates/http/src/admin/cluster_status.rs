//! Serves `/cluster/status`: the cluster as this node sees it.

use axum::Router;
use axum::http::{Method, StatusCode};
use catga_operator_api::status::{Certificate, Durability, Journal, MemberStatus, Status};
use catga_runtime::{Node, NodeState};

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
    reply: Reply::Named(named!(Status, "ClusterStatus")),
};

pub(crate) fn router(node: &Node, drain: &DrainState) -> Router {
    let node = node.clone();
    let drain = drain.clone();
    let handler = get(move |_| own_json(StatusCode::OK, &status(&node, drain.is_draining())));
    Router::new().route(OPERATION.path, handler)
}

fn status(node: &Node, draining: bool) -> Status {
    let seen = node.cluster().status();
    let state = if draining { NodeState::Draining } else { seen.state };
    let (position, hash) = node.rolling_hash();
    let members = seen.members.into_iter().map(|member| MemberStatus {
        id: member.name.to_string(),
        endpoint: member.endpoint,
        status: member.state.to_string(),
        is_leader: member.is_leader,
        has_vote: member.has_vote,
        engine_version: member.engine_version,
    });
    Status {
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
