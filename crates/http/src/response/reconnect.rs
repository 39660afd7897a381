//! Keeps a browser reconnecting to its stream while a node cannot serve it.
//!
//! An `EventSource` gives up permanently at any status but 200 (HTML standard, section 9.2.3). So it gets a temporary
//! problem as the only event of a stream.

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_ORIGIN, CONTENT_ENCODING,
    CONTENT_LENGTH, CONTENT_TYPE, ORIGIN, RETRY_AFTER,
};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;

use crate::Problem;
use crate::base::middleware::{Next, from_fn};
use crate::base::trace::trace_of;
use crate::response::error_style::{ErrorBody, own_json_of};
use crate::response::problem::current_trace;
use crate::response::sse;

const PROBLEM_BYTES_MAX: usize = 64 << 10;

const TEMPORARY: [StatusCode; 3] =
    [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT];

/// An extension of a response whose stream has only a problem.
#[derive(Clone, Copy)]
pub(super) struct RefusalStream {
    /// When the browser connects again.
    retry_ms: u64,
}

impl RefusalStream {
    /// The whole stream, with the JSON of its `problem`.
    pub(super) fn text(self, problem: &str) -> String {
        format!("retry: {}\n\n{}", self.retry_ms, sse::problem_of_json(problem))
    }
}

/// The response of a node that takes no requests at the moment.
pub(crate) fn refusal(problem: Problem, request: &Request) -> Response {
    if !wants_stream(request) {
        return problem.into_response();
    }
    let mut response = as_stream(&problem.to_json(), problem.into_response());
    // The program's rules for origins may not be known yet. Any page may learn that it should try again.
    if let Some(origin) = request.headers().get(ORIGIN) {
        let headers = response.headers_mut();
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
    response
}

/// Turns each temporary refusal of a client that reconnects into a stream. Other clients keep the status.
pub(crate) fn allow(router: Router) -> Router {
    router.layer(from_fn(answer))
}

async fn answer(request: Request, next: Next) -> Response {
    if !(wants_stream(&request) && reconnects(&request)) {
        return next.run(request).await;
    }
    let trace = trace_of(&request);
    let mut response = next.run(request).await;
    if !TEMPORARY.contains(&response.status()) {
        return response;
    }
    let headers = response.headers();
    let is_problem = headers
        .get(CONTENT_TYPE)
        .is_some_and(|media_type| media_type == "application/problem+json")
        && !headers.contains_key(CONTENT_ENCODING);
    let json = if is_problem {
        let bytes = to_bytes(std::mem::take(response.body_mut()), PROBLEM_BYTES_MAX).await;
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    } else if let Some(json) = own_json_of(&response) {
        json
    } else {
        let why = "the stream is refused for now";
        let trace = trace.unwrap_or_else(current_trace);
        let problem = Problem::new(response.status(), "stream-refused", why, trace).retryable();
        let json = problem.to_json();
        // The program's body is yet to be made from this problem.
        response.extensions_mut().remove::<ErrorBody>();
        response.extensions_mut().insert(problem);
        json
    };
    as_stream(&json, response)
}

fn wants_stream(request: &Request) -> bool {
    request.method() == Method::GET && sse::is_preferred(request.headers())
}

/// The first request of an `EventSource` has no id, but it always bypasses caches.
fn reconnects(request: &Request) -> bool {
    request.headers().contains_key(sse::LAST_EVENT_ID) || sse::bypasses_caches(request.headers())
}

/// Keeps the other headers of `refused`: without those of CORS, a browser gives up too.
fn as_stream(problem: &str, refused: Response) -> Response {
    let (mut head, _) = refused.into_parts();
    let wait = head.headers.remove(RETRY_AFTER);
    let seconds: u64 = wait.and_then(|wait| wait.to_str().ok()?.parse().ok()).unwrap_or(1);
    let refusal = RefusalStream { retry_ms: seconds.max(1).saturating_mul(1000) };
    let (stream, body) = sse::response(Body::from(refusal.text(problem))).into_parts();
    head.extensions.insert(refusal);
    head.status = stream.status;
    head.headers.remove(CONTENT_LENGTH);
    head.headers.remove(CONTENT_ENCODING);
    head.headers.extend(stream.headers);
    Response::from_parts(head, body)
}
