//! Server-sent events (HTML standard, section 9.2).

use std::str::FromStr;

use axum::body::Body;
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, USER_AGENT};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;

use crate::Problem;
use crate::base::invalid::Invalid;
use crate::base::{accept, list};

pub(crate) const MEDIA_TYPE: &str = "text/event-stream";

pub(crate) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Keeps a silent connection open.
pub(crate) const COMMENT: &str = ":\n\n";

/// Tells a client that its event id predates a restore or forgotten events, and clears that id.
pub(crate) const RESET: &str = "event: reset\nid:\ndata: {}\n\n";

/// True if the client prefers a stream to JSON.
pub(crate) fn is_preferred(request: &HeaderMap) -> bool {
    accept::preferred(request, &["application/json", MEDIA_TYPE]) == Some(1)
}

/// True if the client names or prefers a stream. A route of the program may then send one.
pub(crate) fn is_expected(request: &HeaderMap) -> bool {
    list::items(request, ACCEPT).any(|range| range.to_ascii_lowercase().starts_with(MEDIA_TYPE))
        || is_preferred(request)
}

/// The id with which a client resumes.
pub(crate) fn last_id<T: FromStr>(request: &HeaderMap) -> Result<Option<T>, Invalid> {
    let given = request.get(LAST_EVENT_ID).map(|id| id.to_str().unwrap_or("?").trim());
    let invalid =
        |_| Invalid::header("Last-Event-ID", "must be the `id` of an event of this route");
    given.filter(|id| !id.is_empty()).map(|id| id.parse().map_err(invalid)).transpose()
}

/// An event of the type `message`, which browsers deliver to `onmessage`.
pub(crate) fn message(id: impl std::fmt::Display, json: &str) -> String {
    // Only raw JSON from the program can contain line breaks.
    format!("id: {id}\ndata: {}\n\n", json.replace(['\r', '\n'], " "))
}

/// Sets the id with which a client resumes, without an event.
///
/// The `EventSource` of Firefox ignores a block without data, so it gets an event to which no page listens.
pub(crate) fn id(id: impl std::fmt::Display, request: &HeaderMap) -> String {
    let agent = request.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    if agent.is_some_and(|agent| agent.contains("Firefox/")) && bypasses_caches(request) {
        format!("event: position\nid: {id}\ndata: {{}}\n\n")
    } else {
        format!("id: {id}\n\n")
    }
}

/// True for each request of an `EventSource`.
pub(crate) fn bypasses_caches(request: &HeaderMap) -> bool {
    list::items(request, CACHE_CONTROL).any(|directive| directive == "no-cache")
}

/// The last event of a stream that fails. It is not called `error`, which browsers use for a lost connection.
pub(crate) fn problem(problem: &Problem) -> String {
    problem_of_json(&problem.to_json())
}

pub(crate) fn problem_of_json(json: &str) -> String {
    format!("event: problem\ndata: {}\n\n", json.replace(['\r', '\n'], " "))
}

pub(crate) fn response(events: Body) -> Response {
    let mut response = Response::new(events);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
    // nginx would otherwise buffer the events.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}
