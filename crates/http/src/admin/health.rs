//! Serves `/health`, and the probes `/readyz`, `/startupz` and `/livez`.

use std::sync::Arc;

use axum::Router;
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::http::{HeaderName, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use catga_operator_api::health::{DEGRADED, HEALTHY, Health, HealthFinding, UNHEALTHY};
use catga_runtime::{Finding, FindingCode, Node, NodeState};
use parking_lot::Mutex;

use crate::Role;
use crate::auth::access::{Access, Audience, Guard};
use crate::auth::layer_probe::LayerProbe;
use crate::base::drain::DrainState;
use crate::base::handler::{Handler, get};
use crate::connections::Encryption;
use crate::response::reply::own_json;

/// No cache may pass on the reasons that an operator has got.
const NO_STORE: [(HeaderName, &str); 1] = [(CACHE_CONTROL, "no-store")];

struct HealthState {
    node: Node,
    version: String,
    drain: DrainState,
    access: Arc<Access>,
    layers: Option<LayerProbe>,
}

/// `/health` reports everything; each probe of an orchestrator has a route of its own.
pub(crate) fn pages(
    node: &Node,
    version: String,
    drain: &DrainState,
    tls: Option<&Arc<dyn Encryption>>,
    access: &Arc<Access>,
    layers: Option<LayerProbe>,
) -> [(&'static str, MethodRouter); 4] {
    let state = Arc::new(HealthState {
        node: node.clone(),
        version,
        drain: drain.clone(),
        access: Arc::clone(access),
        layers,
    });
    register_checks(node, access, tls);
    let ready = state.clone();
    let started = state.clone();
    let alive = state.clone();
    let health =
        Handler::new(move |request| Box::pin(state.clone().health(request.into_parts().0)));
    let ready = Handler::new(move |request| Box::pin(ready.clone().ready(request.into_parts().0)));
    [
        ("/health", health.on(&Method::GET)),
        ("/readyz", ready.on(&Method::GET)),
        ("/startupz", get(move |_| response(&started.started()))),
        // Always healthy: a restart does not help a node without a quorum.
        ("/livez", get(move |_| response(&alive.body(HEALTHY, Vec::new())))),
    ]
}

/// Adds the checks of the server to the node's health, for as long as it is in use.
fn register_checks(node: &Node, access: &Arc<Access>, tls: Option<&Arc<dyn Encryption>>) {
    let access = Arc::downgrade(access);
    node.register_check(move || {
        let access = access.upgrade()?;
        let warnings = access.callers.iter().flat_map(|callers| callers.warnings());
        let unreadable = warnings.map(|why| FindingCode::CredentialsUnreadable.finding(why));
        Some(unreadable.chain(access.findings.current()).collect())
    });
    if let Some(tls) = tls.map(Arc::downgrade) {
        node.register_check(move || {
            let warning = tls.upgrade()?.warning();
            Some(
                warning
                    .map(|why| FindingCode::HttpsFilesRefused.finding(why))
                    .into_iter()
                    .collect(),
            )
        });
    }
}

/// Why the start of a node waits, if that needs an operator.
pub(crate) type WaitReason = Arc<Mutex<Option<&'static str>>>;

/// The same routes for a node that is starting: only `/livez` is healthy. The others add the `wait_reason`, if there
/// is one.
pub(crate) fn starting(wait_reason: WaitReason) -> Router {
    let answer = |status: &str, reasons| {
        response(&Health { status: status.to_owned(), reasons, ..Health::default() })
    };
    let not_yet = get(move |_| {
        let mut reasons = vec!["the node is starting".to_owned()];
        reasons.extend(wait_reason.lock().map(str::to_owned));
        answer(UNHEALTHY, reasons)
    });
    Router::new()
        .route("/health", not_yet.clone())
        .route("/readyz", not_yet.clone())
        .route("/startupz", not_yet)
        .route("/livez", get(move |_| answer(HEALTHY, Vec::new())))
}

impl HealthState {
    async fn health(self: Arc<Self>, request: Parts) -> Response {
        let catga_runtime::Health { not_ready, degraded, mut findings, .. } = self.node.health();
        // Without callers, strangers see the findings too.
        for finding in &mut findings {
            if finding.code == FindingCode::WorkPaused.as_str() {
                let name = &finding.parameters["name"];
                finding.message = format!("`{name}` is paused; `status` says by whom");
            }
        }
        let mut reasons = self.with_draining(not_ready);
        let status = match (reasons.is_empty(), degraded.is_empty()) {
            (false, _) => UNHEALTHY,
            (true, false) => DEGRADED,
            (true, true) => HEALTHY,
        };
        let warnings = findings.iter().filter(|finding| !finding.is_blocking);
        reasons.extend(warnings.map(|finding| finding.message.clone()));
        let is_hidden = self.hide(&mut reasons, &request).await;
        let findings = (!is_hidden).then(|| findings.into_iter().map(finding_reply).collect());
        (NO_STORE, response(&Health { findings, ..self.body(status, reasons) })).into_response()
    }

    /// Replaces the `reasons` by their number and returns true, unless the sender of `request` may see them. A reason
    /// may quote the data of any caller, or name files and addresses.
    async fn hide(&self, reasons: &mut Vec<String>, request: &Parts) -> bool {
        if reasons.is_empty() || self.may_see_reasons(request).await {
            return false;
        }
        *reasons = vec![format!("checks that fail: {}; only operators see why", reasons.len())];
        true
    }

    async fn may_see_reasons(&self, request: &Parts) -> bool {
        if self.access.has_operators()
            && let Some(pass) = self.access.passes.check(&request.headers).await
        {
            return pass.is_ok_and(|pass| pass.role >= Role::Reader);
        }
        self.is_of_operator(request).await || (!self.access.hides_reasons && self.is_open().await)
    }

    /// True if neither the server nor its layers tell callers from strangers.
    async fn is_open(&self) -> bool {
        match &self.layers {
            Some(layers) => layers.admits_strangers(&**self.node.host()).await,
            None => !self.access.knows_callers,
        }
    }

    async fn is_of_operator(&self, request: &Parts) -> bool {
        self.access.has_operators()
            && Guard::new(&self.access, Audience::Operators).admit(request).await.is_ok()
    }

    async fn ready(self: Arc<Self>, request: Parts) -> Response {
        let mut reasons = self.with_draining(self.node.health().not_ready);
        let status = if reasons.is_empty() { HEALTHY } else { UNHEALTHY };
        self.hide(&mut reasons, &request).await;
        (NO_STORE, response(&self.body(status, reasons))).into_response()
    }

    fn started(&self) -> Health {
        if self.node.cluster().status().state == NodeState::Starting {
            self.body(UNHEALTHY, vec!["the node has not finished starting".to_owned()])
        } else {
            self.body(HEALTHY, Vec::new())
        }
    }

    fn with_draining(&self, mut reasons: Vec<String>) -> Vec<String> {
        // The server drains before the node does, so that clients leave while it still serves.
        if reasons.is_empty() && self.drain.is_draining() {
            reasons.push("the node is draining".to_owned());
        }
        reasons
    }

    fn body(&self, status: &str, reasons: Vec<String>) -> Health {
        let node = self.node.name().to_string();
        let version = self.version.clone();
        Health {
            status: status.to_owned(),
            node: Some(node),
            version: Some(version),
            reasons,
            findings: None,
        }
    }
}

fn finding_reply(finding: Finding) -> HealthFinding {
    let parameters = finding.parameters.into_iter().map(|(name, value)| (name.to_owned(), value));
    HealthFinding {
        code: finding.code.to_owned(),
        class: finding.class.as_str().to_owned(),
        parameters: parameters.collect(),
        message: finding.message,
        since: finding.since,
        blocking: finding.is_blocking,
    }
}

fn response(health: &Health) -> Response {
    let is_unhealthy = health.status == UNHEALTHY;
    own_json(if is_unhealthy { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK }, health)
}
