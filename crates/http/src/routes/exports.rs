//! The route at which other applications call the exports of the node.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use catga_calls::{CallRequest, CallResponse, Roster, check_message};
use catga_runtime::Node;
use catga_vocabulary::{Fault, FaultCode};
use percent_encoding::percent_decode_str;

use super::{Assembly, Routes};
use crate::auth::access::{Access, AccessError, AdmittedClient, Guard};
use crate::base::drain::DrainState;
use crate::base::handler::Handler;
use crate::base::trace::new_trace;
use crate::calls::{call_headers, http_headers};
use crate::observer::{RequestInfo, RouteMetrics};
use crate::request::{body, preconditions};
use crate::response::problem::DEFAULT_CHALLENGE;
use crate::{Problem, ShardAccess};

pub(super) const PATH: &str = "/catga/call/{name}";

/// Builds the route. Only a program that calls [`Routes::exports`] links its code.
pub(super) type MountExports = fn(&Assembly, Option<ShardAccess>) -> Router;

struct ExportRoute {
    node: Node,
    guard: Guard,
    /// Set on the route of the shards, in place of the guard.
    shards: Option<ShardAccess>,
    metrics: RouteMetrics,
    /// Long polls would hide the errors and the latency of calls.
    poll_metrics: RouteMetrics,
    drain: DrainState,
    body_wait: Duration,
}

/// Why the exports of `node` would be open to all clients, or to none.
pub(super) fn exports_fault(routes: &Routes, node: &Node, access: &Access) -> Option<String> {
    let shards = routes.shards.as_ref().map_or(&[][..], |(_, access)| &access.names);
    let why = match routes.exports {
        Some(_) if access.callers.is_none() => {
            "`Routes::exports` cannot tell which application calls: add `Routes::callers` or set \
                 `http.api_keys.file`, and give each caller a key by `catga keys create NAME --grant catga:application`"
        }
        None if node.exports().need_http(shards) => {
            "an export of the node has no transport, so no application can call it: add `Routes::exports`, or \
                 `Export::over`"
        }
        _ => return None,
    };
    Some(why.to_owned())
}

pub(super) fn mount(assembly: &Assembly, shards: Option<ShardAccess>) -> Router {
    let path = if shards.is_some() { ShardAccess::PATH } else { PATH };
    let metrics = |path: &str| assembly.observer.route(&Method::POST, path, StatusCode::OK);
    let route = Arc::new(ExportRoute {
        node: assembly.node.clone(),
        guard: Guard::of_applications(&assembly.access),
        shards,
        metrics: metrics(path),
        poll_metrics: metrics(&path.replace("{name}", Roster::LONG_POLL)),
        drain: assembly.settings.drain.clone(),
        body_wait: assembly.settings.body_wait,
    });
    let respond = Handler::new(move |request| Box::pin(Arc::clone(&route).respond(request)));
    Router::new().route(path, respond.on(&Method::POST))
}

/// A call between applications encodes its correlation id. Its deadline excuses no timeout, since 1 s is usual there.
fn info_of(head: &Parts) -> RequestInfo {
    let mut info = RequestInfo::of_headers(&head.headers);
    info.correlation =
        info.correlation.map(|id| percent_decode_str(&id).decode_utf8_lossy().into());
    info
}

impl ExportRoute {
    async fn respond(self: Arc<Self>, request: Request) -> Response {
        let host = &**self.node.host();
        let (head, body) = request.into_parts();
        let started = host.now();
        let mut info = info_of(&head);
        let trace = *info.trace.get_or_insert_with(|| new_trace(host));
        let mut response = match self.answer(&head, body, trace).await {
            Ok(CallResponse { status, headers, body }) => {
                let mut response = Response::new(Body::from(body));
                *response.status_mut() =
                    StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                *response.headers_mut() = http_headers(&headers);
                // A handler has rejected the call as `Unauthenticated`. Each 401 needs a challenge (RFC 9110, 15.5.2).
                if response.status() == StatusCode::UNAUTHORIZED {
                    response.headers_mut().insert(WWW_AUTHENTICATE, DEFAULT_CHALLENGE);
                }
                response
            }
            Err(problem) => problem.into_response(),
        };
        let is_poll = head.uri.path().rsplit('/').next() == Some(Roster::LONG_POLL);
        let metrics = if is_poll { &self.poll_metrics } else { &self.metrics };
        metrics.record(&mut response, started, &info);
        response
    }

    async fn answer(&self, head: &Parts, body: Body, trace: u128) -> Result<CallResponse, Problem> {
        let failed = |fault: Fault| Problem::fault(&fault, true, trace);
        let caller = self.application(head).await.map_err(|error| error.problem(trace))?;
        preconditions::refuse_all(&head.headers).map_err(|failed| failed.problem(trace))?;
        let name = head.uri.path().rsplit('/').next().unwrap_or_default();
        check_message(name).map_err(|why| failed(Fault::invalid(why)))?;
        // The export checks the type of the content.
        let body = body::read(&self.node, &head.headers, true, body, self.body_wait).await;
        let body = body.map_err(|error| error.problem(trace))?;
        let request =
            CallRequest { name: name.to_owned(), headers: call_headers(&head.headers), body };
        let (code, why) = tokio::select! {
            biased;
            // It would delay the shutdown.
            () = self.drain.begun(), if name == Roster::LONG_POLL => {
                (FaultCode::ShuttingDown, "this node is shutting down: call another node")
            }
            answer = self.node.exports().answer(&caller, request) => match answer {
                Some(response) => return Ok(response),
                None => (FaultCode::InDoubt, "the node has stopped during the call"),
            },
        };
        Err(failed(Fault::new(code, why)))
    }

    /// The name of the application that has sent the request.
    async fn application(&self, head: &Parts) -> Result<String, AccessError> {
        if let Some(shards) = &self.shards {
            return shards.caller(head);
        }
        match (self.guard.admit(head).await?, &self.guard.access.callers) {
            (AdmittedClient::Caller(caller, _), Some(callers)) if caller.tenant.is_none() => {
                Ok(callers.without_prefix(&caller.id).to_owned())
            }
            _ => Err(AccessError::Denied(
                "a caller with a tenant is no application: use a credential without one".to_owned(),
            )),
        }
    }
}
