//! The response for a saga that has not answered yet.

use axum::extract::NestedPath;
use axum::http::HeaderValue;
use axum::http::header::RETRY_AFTER;
use axum::http::request::Parts;
use axum::response::Response;
use catga_vocabulary::{Fault, FaultCode};
use serde::Serialize;

use crate::base::forwarded_prefix::add_forwarded_prefix;
use crate::response::location::set_location;
use crate::response::problem::fault_status;
use crate::response::reply::json;

/// A saga that has begun and has not answered yet.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct SagaAccepted {
    /// Always `saga-running`.
    code: &'static str,
    /// The `Idempotency-Key` of the call, or a generated key.
    key: String,
    /// Where the caller gets the answer, as in the header `Location`.
    location: String,
}

/// The path of the answers to an operation. A command may have several routes, with other statuses and rights.
pub(crate) fn answer_path(operation: &str) -> String {
    format!("/catga/sagas/{}", encoded(operation))
}

/// The key is in the query string, since clients and proxies change a path with `..` or `%2F`.
/// Only a guest has a `token`.
pub(crate) fn accepted(
    path: &str,
    key: &str,
    token: Option<&str>,
    request: &Parts,
) -> Result<Response, Fault> {
    let nest = request.extensions.get::<NestedPath>().map(NestedPath::as_str);
    let nest = nest.filter(|nest| !nest.contains('{')).unwrap_or_default().trim_end_matches('/');
    let token = token.map(|token| format!("&token={}", encoded(token))).unwrap_or_default();
    let location = format!("{nest}{path}?key={}{token}", encoded(key));
    let location = add_forwarded_prefix(location, &request.headers);
    let code = FaultCode::SagaRunning;
    let body = SagaAccepted { code: code.as_str(), key: key.to_owned(), location };
    let mut response = json(fault_status::of_code(code), &body)?;
    set_location(&mut response, body.location);
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    Ok(response)
}

fn encoded(text: &str) -> String {
    // A router rejects a segment that begins with `*`.
    form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>().replace('*', "%2A")
}
