//! Translates between the types of Catga and those of OpenTelemetry.

use std::time::SystemTime;

use catga_vocabulary::TraceContext;
use opentelemetry::trace::{self as otel, SpanContext, Status, TraceFlags};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};

use crate::node_tracer::SAMPLED;
use crate::{Span, SpanKind, Value};

pub(super) fn scope() -> InstrumentationScope {
    InstrumentationScope::builder("catga").with_version(env!("CARGO_PKG_VERSION")).build()
}

pub(super) fn span_context(trace: TraceContext, state: Option<&str>) -> SpanContext {
    let state = state.and_then(|state| state.parse().ok()).unwrap_or_default();
    let flags = TraceFlags::new(trace.flags);
    SpanContext::new(trace.trace_id.into(), trace.span_id.into(), flags, false, state)
}

pub(super) fn trace_context(context: &SpanContext) -> TraceContext {
    TraceContext {
        trace_id: u128::from_be_bytes(context.trace_id().to_bytes()),
        span_id: u64::from_be_bytes(context.span_id().to_bytes()),
        flags: context.trace_flags().to_u8(),
    }
}

/// A tracer of the SDK cannot make this span: it would choose a new id, and the id is stored with events already.
pub(super) fn of(span: Span) -> SpanData {
    let attributes = span.attributes.into_iter().map(|(key, value)| match value {
        Value::Text(text) => KeyValue::new(key, text),
        Value::Number(number) => KeyValue::new(key, number),
    });
    let node = span.node.map(|node| KeyValue::new("catga.node", node.as_str().to_owned()));
    // Processors drop a span without the flag, which a slow or failed call may lack.
    let trace = TraceContext { flags: span.trace.flags | SAMPLED, ..span.trace };
    let start_time = SystemTime::UNIX_EPOCH + span.start;
    SpanData {
        span_context: span_context(trace, span.state.as_deref()),
        parent_span_id: span.parent.unwrap_or(0).into(),
        parent_span_is_remote: span.parent.is_some()
            && matches!(span.kind, SpanKind::Server | SpanKind::Consumer),
        span_kind: match span.kind {
            SpanKind::Internal => otel::SpanKind::Internal,
            SpanKind::Server => otel::SpanKind::Server,
            SpanKind::Client => otel::SpanKind::Client,
            SpanKind::Consumer => otel::SpanKind::Consumer,
        },
        name: span.name,
        start_time,
        end_time: start_time + span.duration,
        attributes: attributes.chain(node).collect(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: span.error.map_or(Status::Unset, Status::error),
        instrumentation_scope: scope(),
    }
}
