//! Keeps a browser reconnecting to its stream while a node cannot serve it.
//!
//! An `EventSource` gives up permanently at any status but 200 (HTML standard, section 9.2.3).

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::RETRY_AFTER;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::Response;

use crate::response::sse;

const PROBLEM_BYTES_MAX: usize = 64 << 10;

/// Turns each 503 and 429 for a client that resumes a stream into a stream that ends with the problem.
pub(crate) fn allow(router: Router) -> Router {
    router.layer(from_fn(answer))
}

async fn answer(request: Request, next: Next) -> Response {
    let resumes = request.method() == Method::GET
        && request.headers().contains_key(sse::LAST_EVENT_ID)
        && sse::is_accepted(request.headers());
    let response = next.run(request).await;
    let is_temporary = matches!(
        response.status(),
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS
    );
    if !resumes || !is_temporary {
        return response;
    }
    let wait = response.headers().get(RETRY_AFTER);
    let seconds: u64 = wait.and_then(|wait| wait.to_str().ok()?.parse().ok()).unwrap_or(1);
    let problem = to_bytes(response.into_body(), PROBLEM_BYTES_MAX).await.unwrap_or_default();
    let event = sse::problem_of_json(&String::from_utf8_lossy(&problem));
    sse::response(Body::from(format!("retry: {}\n\n{event}", seconds.saturating_mul(1000))))
}
