//! Creates the tracing span for one attempt to deliver an event to a subscriber, or to run a step of a saga.

use std::time::Duration;

use catga_telemetry::{NodeTracer, Span, Work};
use catga_vocabulary::TraceContext;

/// Returns the span of an attempt that began at `started` and ends now, as a child of the trace context `parent`.
///
/// Returns `None` if the span is not to be exported. The tracer exports all spans of sampled traces, and a limited
/// number of other spans if the attempt was slow or has failed.
pub(crate) fn work_span(
    tracer: &NodeTracer,
    name: &str,
    parent: Option<TraceContext>,
    started: Duration,
    error: Option<&str>,
) -> Option<Span> {
    let open = tracer.open_child(parent)?;
    let took = tracer.host().now().saturating_sub(started);
    let is_slow = tracer.keeps_slow(Work::Job, took);
    let has_failed = error.is_some();
    if !tracer.keeps(Work::Job, open, is_slow, has_failed) {
        return None;
    }

    let mut span = open.end(name.to_owned(), started, took);
    if let Some(error) = error {
        span.set_error(error);
    }
    Some(span)
}
