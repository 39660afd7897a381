//! Corrects the failures of the program's axum routes and tower layers after a side effect, such as a command.

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::RETRY_AFTER;
use axum::response::Response;
use catga_vocabulary::SideEffects;

use crate::Problem;
use crate::base::middleware::Next;
use crate::response::error_style::{problem_in, replace_problem};

/// Replaces 503, which tells a proxy that it may send the request to another node.
pub(super) fn unrepeated(status: StatusCode) -> StatusCode {
    if status == StatusCode::SERVICE_UNAVAILABLE { StatusCode::GATEWAY_TIMEOUT } else { status }
}

/// The middleware of axum routes.
pub(crate) async fn watch(request: Request, next: Next) -> Response {
    let is_safe = request.method().is_safe();
    let (mut response, effects) = SideEffects::of(next.run(request)).await;
    // The program's own probe may call a dependency, and then report it by a plain 503.
    if effects > 0 && (!is_safe || response.extensions().get::<Problem>().is_some()) {
        correct(&mut response);
    }
    response
}

/// Removes each claim that the request was not executed.
pub(crate) fn correct(response: &mut Response) {
    let status = unrepeated(response.status());
    if status != response.status() {
        *response.status_mut() = status;
        response.headers_mut().remove(RETRY_AFTER);
    }
    if let Some(problem) = problem_in(response)
        && let corrected = problem.clone().with_unknown_outcome()
        && corrected.to_json() != problem.to_json()
    {
        replace_problem(response, corrected);
    }
}
