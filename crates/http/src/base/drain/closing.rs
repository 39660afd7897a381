//! Ends a connection after a response.

use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;

/// Sets `Connection: close`, so that the client reconnects for its next request. Closing without notice could lose
/// that request. Over HTTP/2 the header becomes GOAWAY.
pub(crate) fn close_after(mut response: Response) -> Response {
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
