use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::routing::get;
use axum::{Json, Router};
use catga_runtime::{Node, NodeState};
use serde::Serialize;

use crate::access::{Access, Audience, Guard};
use crate::connections::Encryption;
use crate::drain::DrainState;
use crate::routes::RouteSettings;

/// The body of every health response.
#[derive(Debug, Serialize)]
struct Health {
    status: Status,
    /// None while the node is starting. So is `version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    /// Why it is not healthy; empty if it is.
    reasons: Vec<String>,
}

#[derive(Debug, PartialEq, Serialize)]
enum Status {
    Healthy,
    /// The node serves, but a check fails.
    Degraded,
    /// The node cannot serve.
    Unhealthy,
}

#[derive(Clone)]
struct HealthState {
    node: Node,
    version: String,
    drain: DrainState,
    access: Arc<Access>,
    tls: Option<Arc<dyn Encryption>>,
}

/// `/health` reports everything; each probe of an orchestrator has a route of its own.
pub(crate) fn router(
    node: &Node,
    version: String,
    settings: &RouteSettings,
    access: &Arc<Access>,
) -> Router {
    let state = HealthState {
        node: node.clone(),
        version,
        drain: settings.drain.clone(),
        tls: settings.tls.clone(),
        access: Arc::clone(access),
    };
    let (ready, started, alive) = (state.clone(), state.clone(), state.clone());
    Router::new()
        .route("/health", get(async move |request: Parts| state.health(&request).await))
        .route("/readyz", get(async move || ready.ready()))
        .route("/startupz", get(async move || started.started()))
        // Always healthy: a restart does not help a node without a quorum.
        .route("/livez", get(async move || alive.response(Status::Healthy, Vec::new())))
}

/// The same routes for a node that is starting: only `/livez` is healthy.
pub(crate) fn starting() -> Router {
    let response =
        |status, reasons| Health { status, node: None, version: None, reasons }.into_response();
    let not_yet =
        async move || response(Status::Unhealthy, vec!["the node is starting".to_owned()]);
    Router::new()
        .route("/health", get(not_yet))
        .route("/readyz", get(not_yet))
        .route("/startupz", get(not_yet))
        .route("/livez", get(async move || response(Status::Healthy, Vec::new())))
}

impl HealthState {
    async fn health(&self, request: &Parts) -> (StatusCode, Json<Health>) {
        let mut degraded = self.node.health().degraded;
        degraded.extend(self.access.callers.iter().flat_map(|callers| callers.warnings()));
        degraded.extend(self.tls.as_ref().and_then(|tls| tls.warning()));
        // A reason may quote the data of any caller, or name files and ids.
        if !degraded.is_empty()
            && self.access.pages != Audience::Anyone
            && !self.is_of_operator(request).await
        {
            degraded =
                vec![format!("checks that fail: {}; only operators see why", degraded.len())];
        }
        let mut reasons = self.not_ready();
        let status = match (reasons.is_empty(), degraded.is_empty()) {
            (false, _) => Status::Unhealthy,
            (true, false) => Status::Degraded,
            (true, true) => Status::Healthy,
        };
        reasons.extend(degraded);
        self.response(status, reasons)
    }

    async fn is_of_operator(&self, request: &Parts) -> bool {
        self.access.has_operators()
            && Guard::new(&self.access, Audience::Operators).admit(request).await.is_ok()
    }

    fn ready(&self) -> (StatusCode, Json<Health>) {
        let reasons = self.not_ready();
        let status = if reasons.is_empty() { Status::Healthy } else { Status::Unhealthy };
        self.response(status, reasons)
    }

    fn started(&self) -> (StatusCode, Json<Health>) {
        if self.node.cluster().status().state == NodeState::Starting {
            self.response(Status::Unhealthy, vec!["the node has not finished starting".to_owned()])
        } else {
            self.response(Status::Healthy, Vec::new())
        }
    }

    fn not_ready(&self) -> Vec<String> {
        let mut reasons = self.node.health().not_ready;
        // The server drains before the node does, so that clients leave while it still serves.
        if reasons.is_empty() && self.drain.is_draining() {
            reasons.push("the node is draining".to_owned());
        }
        reasons
    }

    fn response(&self, status: Status, reasons: Vec<String>) -> (StatusCode, Json<Health>) {
        let (node, version) = (self.node.name().to_string(), self.version.clone());
        Health { status, node: Some(node), version: Some(version), reasons }.into_response()
    }
}

impl Health {
    fn into_response(self) -> (StatusCode, Json<Self>) {
        let code = match self.status {
            Status::Unhealthy => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::OK,
        };
        (code, Json(self))
    }
}
