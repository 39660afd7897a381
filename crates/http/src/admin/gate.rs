//! Guards each operator route: it admits the admin token, callers with the operator grant, and passes with the role
//! of the route. It also logs each change, and refuses one with a precondition.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use axum::routing::MethodRouter;
use catga_runtime::read_locally;
use serde_json::{Map, Value};

use super::operator::Operator;
use crate::auth::access::{Guard, admit};
use crate::base::handler::Handler;
use crate::base::middleware::{Next, from_fn, from_fn_with_state};
use crate::base::trace::{new_trace, trace_in};
use crate::openapi::document::BuiltIn;
use crate::request::preconditions;
use crate::response::problem::current_trace;
use crate::response::sse;
use crate::{Problem, Role};

/// The most bytes of a problem that is read to remove its text.
const PROBLEM_BYTES_MAX: usize = 1 << 20;

#[derive(Clone)]
struct Gate {
    guard: Arc<Guard>,
    role: Option<Role>,
}

pub(super) fn guarded(handler: Handler, operation: &BuiltIn, guard: &Arc<Guard>) -> MethodRouter {
    let gate = Gate { guard: guard.clone(), role: operation.role };
    // An operator must see the history without a quorum, so its routes only try to catch up. The authenticator runs
    // outside of this layer, so it never admits a caller by stale state.
    let locally = from_fn(|request, next: Next| read_locally(next.run(request)));
    let handler = handler.on(&operation.method).route_layer(locally);
    let handler = if operation.method.is_safe() {
        handler
    } else {
        handler.route_layer(from_fn_with_state((operation.name, gate.role), log_change))
    };
    handler.route_layer(from_fn_with_state(gate, admit_operator))
}

async fn admit_operator(gate: Gate, request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let checked = gate.guard.access.passes.check(&head.headers).await;
    let trace = trace_in(&head.headers);
    let trace = || trace.unwrap_or_else(|| new_trace(&*gate.guard.access.host));
    let refuse = |why: &str| Problem::new(StatusCode::FORBIDDEN, "role-too-low", why, trace());
    let mut response = match (checked, gate.role) {
        (None, _) => admit(gate.guard.clone(), Request::from_parts(head, body), next).await,
        (Some(Err(error)), _) => error.problem(trace()).into_response(),
        (Some(Ok(_)), None) => {
            refuse("this route admits no pass: use the admin token").into_response()
        }
        (Some(Ok(pass)), Some(least)) if pass.role < least => refuse(&format!(
            "this route needs the role {least}, and the pass has the role {}",
            pass.role
        ))
        .into_response(),
        (Some(Ok(pass)), Some(_)) => {
            let role = pass.role;
            head.extensions.insert(pass);
            match next.run(Request::from_parts(head, body)).await {
                // A stream would outlast the end of its pass.
                live if has_type(&live, sse::MEDIA_TYPE) => {
                    refuse("a pass opens no live stream: request pages instead").into_response()
                }
                failed if role == Role::Viewer && has_type(&failed, "application/problem+json") => {
                    without_text(failed).await
                }
                response => response,
            }
        }
    };
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("private, no-store"));
    response
}

fn has_type(response: &Response, media_type: &str) -> bool {
    let given = response.headers().get(CONTENT_TYPE);
    given.is_some_and(|given| given.as_bytes().starts_with(media_type.as_bytes()))
}

/// Keeps only the code of a problem, since its text may quote data.
async fn without_text(response: Response) -> Response {
    let (mut head, body) = response.into_parts();
    let body = to_bytes(body, PROBLEM_BYTES_MAX).await.unwrap_or_default();
    let mut problem: Map<String, Value> = serde_json::from_slice(&body).unwrap_or_default();
    problem.remove("errors");
    problem.insert("detail".into(), "the request failed; a reader or an operator sees why".into());
    head.headers.remove(CONTENT_LENGTH);
    Response::from_parts(head, Body::from(Value::Object(problem).to_string()))
}

/// Logs before the change, since a client that disconnects cancels the request, but perhaps not its effect.
async fn log_change(
    (operation, role): (&'static str, Option<Role>),
    request: Request,
    next: Next,
) -> Response {
    let (head, body) = request.into_parts();
    if let Err(failed) = preconditions::refuse_all(&head.headers) {
        return failed
            .problem(trace_in(&head.headers).unwrap_or_else(current_trace))
            .into_response();
    }
    let operator = Operator::of(&head).name;
    // The other routes log their subjects themselves, and the id of an erased person must not stay in a log.
    let target = role.map(|_| head.uri.to_string());
    tracing::info!(
        operator = &*operator,
        operation,
        request = target,
        "an operator requests a change"
    );
    next.run(Request::from_parts(head, body)).await
}
