//! What the handlers of the operator routes get and return, and the parameters of their lists.

use std::sync::Arc;

use axum::extract::{RawPathParams, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use catga_host::BoxFuture;
use catga_runtime::Node;
use catga_vocabulary::{Context, CurrentCall, Fault, FaultCode};
use serde::Serialize;

use super::AdminState;
use super::history::parameters::{Parameters, limit};
use super::history::rejection::Rejection;
use super::operator::Operator;
use crate::base::handler::{path_param, path_params};
use crate::base::trace::trace_in;
use crate::openapi::document::{BuiltIn, QueryParam};
use crate::request::body;
use crate::request::call_headers::CallHeaders;
use crate::response::reply::own_json;
use crate::{Problem, Role};

pub(super) const FROM: QueryParam = QueryParam::text("from", "The `next` of the former page");

pub(super) const LIMIT: QueryParam =
    QueryParam::up_to("limit", 1000, "The most items: 1 to 1000, by default 100");

/// Reads [`FROM`] and [`LIMIT`].
pub(super) fn page(query: &mut Parameters) -> (String, usize) {
    let from = query.text(FROM.name).unwrap_or_default();
    (from, query.one(LIMIT.name, |text| limit(text.trim())).unwrap_or(100))
}

/// The OpenAPI description and the handler of a route.
pub(super) type AdminRoute = (BuiltIn, fn(&mut AdminRequest) -> BoxFuture<'_, Answer>);

pub(super) type Answer = Result<Response, Rejection>;

/// The request of an operator, who has been authenticated before.
pub(super) struct AdminRequest {
    pub(super) state: Arc<AdminState>,
    pub(super) node: Node,
    pub(super) head: Parts,
    /// None if the path of the route has no parameters.
    pub(super) path: Option<RawPathParams>,
    /// Empty unless the route takes one.
    pub(super) body: Bytes,
    pub(super) trace: u128,
    pub(super) query: Parameters,
    pub(super) sender: Operator,
}

/// Reads a request, and runs the handler of its route.
pub(super) async fn serve(
    route: &AdminRoute,
    state: Arc<AdminState>,
    request: Request,
) -> Response {
    let (operation, handler) = route;
    let (mut head, given) = request.into_parts();
    let path = match path_params(&mut head).await {
        _ if operation.params.is_empty() => None,
        Ok(path) => Some(path),
        Err(invalid) => return invalid.into_response(),
    };
    let trace = trace_in(&head.headers).unwrap_or_else(|| state.observer.new_trace());
    let node = state.observer.node.clone();
    let mut body = Bytes::new();
    if operation.takes_body {
        let is_json = CallHeaders::read(&head.headers, true).sends_json;
        body = match body::read(&node, &head.headers, is_json, given, state.body_wait).await {
            Ok(body) => body,
            Err(error) => return error.problem(trace).into_response(),
        };
    } else {
        drop(given);
    }
    let query = Parameters::untrimmed(&head);
    let sender = Operator::of(&head);
    let mut request = AdminRequest { state, node, head, path, body, trace, query, sender };
    // An operator acts for all tenants, also with a credential that names one.
    let answer = acting_for(None).scope(handler(&mut request)).await;
    answer.unwrap_or_else(|why| why.problem(trace).into_response())
}

/// The current call, with `tenant` in place of its own.
pub(super) fn acting_for(tenant: Option<String>) -> CurrentCall {
    let mut context = Context::current();
    context.tenant = tenant.map(Arc::from);
    CurrentCall::of(&context)
}

pub(super) fn found(reply: &impl Serialize) -> Answer {
    Ok(own_json(StatusCode::OK, reply))
}

/// The answer to a change, which has no body.
pub(super) fn done(change: Result<(), Fault>) -> Answer {
    change?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

impl AdminRequest {
    /// True if the response must contain no key, principal, tag, step name or error text.
    pub(super) fn is_viewer(&self) -> bool {
        self.sender.role == Role::Viewer
    }

    /// The name of the pass, the id of the caller, or `admin-token`.
    pub(super) fn operator(&self) -> &str {
        &self.sender.name
    }

    /// A parameter of the path.
    pub(super) fn param(&self, name: &str) -> String {
        path_param(self.path.as_ref().expect("the route declares its parameters"), name)
    }

    /// Fails if a parameter of the query is invalid or has not been read. A handler calls it before it acts.
    pub(super) fn checked(&self) -> Result<&Self, Rejection> {
        self.query.clone().finish().map(|_| self)
    }

    /// A problem whose status is not that of its code.
    pub(super) fn problem(&self, status: StatusCode, code: FaultCode, why: &str) -> Answer {
        Ok(Problem::new(status, code.as_str(), why, self.trace).into_response())
    }
}
