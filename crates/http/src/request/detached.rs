use axum::http::request::Parts;
use axum::http::{HeaderValue, Uri};

/// Copies the URI and the headers. They are slices of a read buffer of 8 KiB, which a stream would keep in memory.
pub(crate) fn detached(mut request: Parts) -> Parts {
    if let Ok(copy) = Uri::try_from(request.uri.to_string()) {
        request.uri = copy;
    }
    for value in request.headers.values_mut() {
        if let Ok(mut copy) = HeaderValue::from_bytes(value.as_bytes()) {
            copy.set_sensitive(value.is_sensitive());
            *value = copy;
        }
    }
    request
}
