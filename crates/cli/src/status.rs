//! The command `status`. It shows the state of one node, and the problems of its [`cluster`].

mod cluster;

use std::net::SocketAddr;
use std::time::Duration;

use catga_operator_api::health::{HEALTHY, Health, UNHEALTHY};
use hyper::StatusCode;
use serde_json::json;

use self::cluster::Cluster;
use crate::client::{Call, Client};
use crate::failure::CommandError;
use crate::node::{NodeApi, Response};
use crate::output::table;
use crate::{Done, Output, Status, operator_token};

/// The timeout of [`read_status`].
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// The timeout of the command `status`.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the status of the node at `address`; none if it does not answer within half a second. A node that asks for a
/// credential gets `ADMIN_TOKEN`.
///
/// # Cancel safety
/// Cancel safe: the request only reads.
pub async fn read_status(address: SocketAddr) -> Option<Status> {
    read_status_with_token(address, || operator_token().ok()?).await
}

/// As [`read_status`], but a node that asks for a credential gets the admin token that `token` returns.
///
/// # Cancel safety
/// Cancel safe: the request only reads.
pub async fn read_status_with_token(
    address: SocketAddr,
    token: impl FnOnce() -> Option<String>,
) -> Option<Status> {
    let mut client = Client::new(vec![address]).timeout(STATUS_TIMEOUT);
    let call = Call::get("/cluster/status");
    let answer = client.send(&call).await.ok()?;
    if answer.status != StatusCode::UNAUTHORIZED {
        return answer.json();
    }
    let call = call.header("authorization", format!("Bearer {}", token()?));
    client.send(&call).await.ok()?.json()
}

/// Shows the responses of the node `at` to `/cluster/status`, `/health` and `/cluster/nodes`.
pub(crate) async fn show(at: &str, output: Output) -> Done {
    let mut api = NodeApi::new(at, OPERATOR_TIMEOUT).await?;
    let (status, needs_token) = api.read_status().await?;
    let mut health = read_health(&mut api, "/health", needs_token).await;
    // The program may have a `/health` of its own.
    let is_of_node = |answer: &Response| answer.json::<Health>().is_some();
    if !health.as_ref().is_ok_and(is_of_node) {
        let moved = read_health(&mut api, "/catga/health", needs_token).await;
        health = moved.ok().filter(is_of_node).map_or(health, Ok);
    }
    let health = health?;
    // A node that is still starting returns an error instead.
    let status = status.reply::<Status>()?;
    let health = health.reply::<Health>()?;
    let is_healthy = health.status != UNHEALTHY;
    let cluster = Cluster::read(&mut api).await;
    let json = json!({ "status": status.json, "health": health.json, "cluster": cluster });
    output.write(&json, || {
        let mut table = table(&["node", &status.node_id]);
        let available = status.members.iter().filter(|member| member.status == "available").count();
        if let Some(shard) = status.shard.as_deref() {
            table.add_row(["shard", shard]);
        }
        table.add_row(["address", &api.at]);
        table.add_row(["role", &status.status]);
        table.add_row(["leader", status.leader_id.as_deref().unwrap_or("none")]);
        table.add_row(["members", &format!("{available} of {} available", status.members.len())]);
        table.add_row(["position", &status.journal.position]);
        table.add_row(["engine version", &status.engine_version.to_string()]);
        table.add_row(["health of node", &health.status]);
        // The problems of the cluster include those of a degraded node.
        if !is_healthy || cluster.problems.is_none() {
            for reason in &health.reasons {
                table.add_row(["", reason.as_str()]);
            }
        }
        format!("{}\n\n{}", crate::table::fitted(&table), cluster.lines())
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
    if health.json::<Health>().is_some_and(|body| body.status != HEALTHY && body.findings.is_none())
    {
        Ok(api.send_as_operator(call).await.unwrap_or(health))
    } else {
        Ok(health)
    }
}
