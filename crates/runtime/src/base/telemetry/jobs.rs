use std::time::Duration;

use catga_core::TraceContext;
use catga_telemetry::{NodeTracer, Span, Work};

/// The span of a delivery attempt or a step attempt that ends now; none if it is not sampled.
pub(crate) fn job_span(
    tracer: &NodeTracer,
    name: &str,
    (parent, started): (Option<TraceContext>, Duration),
    error: Option<&str>,
) -> Option<Span> {
    let open = tracer.open_child(parent)?;
    let took = tracer.host().now().saturating_sub(started);
    if !tracer.keeps(Work::Job, open, tracer.keeps_slow(Work::Job, took), error.is_some()) {
        return None;
    }
    let mut span = open.end(name.to_owned(), started, took);
    if let Some(error) = error {
        span.set_error(error);
    }
    Some(span)
}
