//! The trace id of a request.

use axum::extract::Request;
use axum::http::HeaderMap;
use catga_host::Host;
use catga_vocabulary::TraceContext;

/// The extension with the parent of all that the handler does.
#[derive(Clone, Copy)]
pub(crate) struct RequestTrace(pub(crate) TraceContext);

/// A random trace id.
pub(crate) fn new_trace(host: &dyn Host) -> u128 {
    u128::from(host.random()) << 64 | u128::from(host.random())
}

/// The trace id in `traceparent`.
pub(crate) fn trace_of(request: &Request) -> Option<u128> {
    trace_in(request.headers())
}

pub(crate) fn trace_in(headers: &HeaderMap) -> Option<u128> {
    let header = headers.get("traceparent")?.to_str().ok()?;
    TraceContext::parse(header).map(|trace| trace.trace_id)
}
