//! The command `status`. It shows the state of one node, and the problems of its [`cluster`].

mod cluster;

use std::net::SocketAddr;
use std::time::Duration;

use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::{Call, Client};
use crate::failure::CommandError;
use crate::node::{NodeApi, Response, rejection};
use crate::output::{items, table, text};
use crate::{Done, Output, operator_token};

/// The timeout of [`Status::of`].
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// The timeout of the command `status`.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(10);

/// The response of a node to `/cluster/status`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Status {
    /// The node that responded.
    pub node_id: String,
    /// True if it is the leader.
    pub is_leader: bool,
    /// The leader, if the node knows it.
    pub leader_id: Option<String>,
    /// The latest term that it knows.
    pub term: u64,
    /// The active engine version.
    pub engine_version: u32,
    /// All members, the node itself included.
    pub members: Vec<MemberStatus>,
    /// The state of its journal.
    pub journal: Journal,
}

impl Status {
    /// The status of the node at `address`; none if it does not answer within half a second. A node that asks for
    /// a credential gets `ADMIN_TOKEN`.
    ///
    /// # Cancel safety
    /// Cancel safe: the request only reads.
    pub async fn of(address: SocketAddr) -> Option<Self> {
        Self::with_token(address, || operator_token().ok()?).await
    }

    /// As [`of`](Self::of), but a node that asks for a credential gets the admin token that `token` returns.
    ///
    /// # Cancel safety
    /// Cancel safe: the request only reads.
    pub async fn with_token(
        address: SocketAddr,
        token: impl FnOnce() -> Option<String>,
    ) -> Option<Self> {
        let mut client = Client::new(vec![address]).timeout(STATUS_TIMEOUT);
        let call = Call::get("/cluster/status");
        let answer = client.send(&call).await.ok()?;
        if answer.status != StatusCode::UNAUTHORIZED {
            return answer.json();
        }
        let call = call.header("authorization", format!("Bearer {}", token()?));
        client.send(&call).await.ok()?.json()
    }
}

/// One member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MemberStatus {
    /// Its name.
    pub id: String,
    /// The address of its HTTP API, if it is known.
    pub endpoint: Option<String>,
    /// `available`, `lagging` or `unreachable`.
    pub status: String,
    /// True if it is the leader.
    pub is_leader: bool,
    /// True if it is a voter.
    pub has_vote: bool,
    /// The newest engine version that it supports.
    pub engine_version: u32,
}

impl MemberStatus {
    /// `leader`, `voter` or `learner`.
    pub(crate) fn role(&self) -> &'static str {
        match (self.is_leader, self.has_vote) {
            (true, _) => "leader",
            (_, true) => "voter",
            (_, false) => "learner",
        }
    }
}

/// The applied part of a node's journal. At the same position, all nodes have the same hash.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Journal {
    /// The position of the last applied effect.
    pub position: String,
    /// The rolling hash of the journal up to there.
    pub hash: String,
}

/// Shows the responses of the node `at` to `/cluster/status`, `/health` and `/cluster/nodes`.
pub(crate) async fn show(at: &str, output: Output) -> Done {
    let mut api = NodeApi::new(at, OPERATOR_TIMEOUT).await?;
    let (status, needs_token) = api.read_status().await?;
    let mut health = read_health(&mut api, "/health", needs_token).await;
    // The program may have a `/health` of its own.
    let is_of_node = |answer: &Response| answer.value()["reasons"].is_array();
    if !health.as_ref().is_ok_and(is_of_node) {
        let moved = read_health(&mut api, "/catga/health", needs_token).await;
        health = moved.ok().filter(is_of_node).map_or(health, Ok);
    }
    let health = health?;
    // A node that is still starting returns an error instead.
    let read = status.json::<Value>().zip(status.json::<Status>());
    let (json, status) = read.ok_or_else(|| rejection(&status))?;
    let health: Value = health.json().ok_or_else(|| rejection(&health))?;
    let is_healthy = health["status"] != "Unhealthy";
    let cluster = cluster::read(&mut api).await;
    output.write(&json!({ "status": json, "health": health, "cluster": cluster }), || {
        let mut table = table(&["node", &status.node_id]);
        let available = status.members.iter().filter(|member| member.status == "available").count();
        if let Some(shard) = json["shard"].as_str() {
            table.add_row(["shard", shard]);
        }
        table.add_row(["address", &api.at]);
        table.add_row(["role", text(&json["status"])]);
        table.add_row(["leader", status.leader_id.as_deref().unwrap_or("none")]);
        table.add_row(["members", &format!("{available} of {} available", status.members.len())]);
        table.add_row(["position", &status.journal.position]);
        table.add_row(["engine version", &status.engine_version.to_string()]);
        table.add_row(["health of node", text(&health["status"])]);
        // The problems of the cluster include those of a degraded node.
        if !is_healthy || cluster["problems"].is_null() {
            for reason in items(&health["reasons"]) {
                table.add_row(["", text(reason)]);
            }
        }
        format!("{}\n\n{}", crate::table::fitted(&table), cluster::lines(&cluster))
    })?;
    Ok(is_healthy)
}

async fn read_health(
    api: &mut NodeApi,
    path: &str,
    needs_token: bool,
) -> Result<Response, CommandError> {
    let call = Call::get(path);
    if needs_token {
        return api.send_as_operator(call).await;
    }
    let health = api.send(&call).await?;
    // A server with callers may open its status, and still shows its findings only to operators.
    let body = health.value();
    if body["reasons"].is_array() && body["status"] != "Healthy" && body["findings"].is_null() {
        Ok(api.send_as_operator(call).await.unwrap_or(health))
    } else {
        Ok(health)
    }
}
