//! Exports the spans that the program opens with `tracing`.

use std::fmt;
use std::time::{Duration, Instant, SystemTime};

use catga_core::{Context as CallContext, TraceContext};
use tracing::Subscriber;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

use crate::node_tracer::SAMPLED;
use crate::{Span, Tracer};

/// An open span of a sampled call.
struct ProgramSpan {
    span: Span,
    started: Instant,
    /// The trace context of that call.
    call: TraceContext,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Tracer {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let call = self.0.exporter.as_ref().and_then(|_| CallContext::current().trace);
        let Some(call) = call.filter(|call| call.flags & SAMPLED != 0) else { return };
        let Some(opened) = context.span(id) else { return };
        // The enclosing span is the parent only within the same call. Otherwise a nested command lies between them.
        let enclosing = opened.parent().and_then(|parent| {
            let extensions = parent.extensions();
            let parent = extensions.get::<ProgramSpan>().filter(|parent| parent.call == call)?;
            Some(parent.span.trace.span_id)
        });
        let ids =
            (TraceContext { span_id: self.new_id(), ..call }, enclosing.or(Some(call.span_id)));
        let start = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let span = Span::new(opened.name(), ids, start, Duration::ZERO);
        let mut span = ProgramSpan { span, started: Instant::now(), call };
        attributes.record(&mut span);
        opened.extensions_mut().replace(span);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(opened) = context.span(id)
            && let Some(span) = opened.extensions_mut().get_mut::<ProgramSpan>()
        {
            values.record(span);
        }
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let Some(exporter) = &self.0.exporter else { return };
        let closed = context.span(&id).and_then(|it| it.extensions_mut().remove::<ProgramSpan>());
        if let Some(ProgramSpan { mut span, started, .. }) = closed {
            span.duration = started.elapsed();
            exporter.export(vec![span]);
        }
    }
}

impl ProgramSpan {
    /// Removes any earlier value of `field`, and returns the span.
    fn without(&mut self, field: &Field) -> &mut Span {
        self.span.attributes.retain(|(key, _)| *key != field.name());
        &mut self.span
    }
}

impl Visit for ProgramSpan {
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.without(field).set_number(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        match i64::try_from(value) {
            Ok(value) => self.record_i64(field, value),
            Err(_) => self.record_debug(field, &value),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.without(field).set_text(field.name(), value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.without(field).set_text(field.name(), format_args!("{value:?}"));
    }
}
