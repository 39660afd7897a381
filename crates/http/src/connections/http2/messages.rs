//! Translates the parts of messages that differ between HTTP/2 and HTTP/1.1, so that routes and layers need not know.

use axum::body::Body;
use axum::http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, HOST};
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::Response;

/// Moves `:authority` into `Host` (RFC 9113, 8.3.1), and joins the cookies that a browser has split (8.2.3).
pub(super) fn as_of_http1<B>(request: &mut Request<B>) {
    let authority =
        request.uri().authority().map(|authority| HeaderValue::from_str(authority.as_str()));
    if let Some(Ok(host)) = authority {
        request.headers_mut().insert(HOST, host);
    }
    if let Some(path) = request.uri().path_and_query().cloned() {
        *request.uri_mut() = path.into();
    }
    let cookies = || request.headers().get_all(COOKIE).iter().map(HeaderValue::as_bytes);
    if cookies().nth(1).is_some()
        && let Ok(mut all) = HeaderValue::from_bytes(&Vec::from_iter(cookies()).join(&b"; "[..]))
    {
        all.set_sensitive(true);
        request.headers_mut().insert(COOKIE, all);
    }
}

/// Removes what hyper leaves out only for HTTP/1.1, and `Connection: close`. Returns true if the response had that.
pub(super) fn for_http2(response: &mut Response) -> bool {
    if matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
        response.headers_mut().remove(CONTENT_LENGTH);
        *response.body_mut() = Body::empty();
    }
    let connection = response.headers_mut().remove(CONNECTION);
    connection.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"close"))
}
