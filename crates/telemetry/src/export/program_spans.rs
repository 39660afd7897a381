//! Makes the spans that the program opens with `tracing` children of the call that they are in.
//!
//! `tracing-opentelemetry` records them. Its layer is that of the program, or else one that [`Tracer`] calls for the
//! spans of sampled calls only.

mod other_layer;

use std::cell::Cell;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_vocabulary::{Context as CallContext, TraceContext};
use opentelemetry::ContextGuard;
use opentelemetry::trace::{TraceContextExt, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    Sampler, SdkTracer, SdkTracerProvider, Span, SpanData, SpanProcessor,
};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Subscriber};
use tracing_opentelemetry::OpenTelemetryLayer;
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::{LookupSpan, SpanRef};

use super::{Sink, span_data};
use crate::Tracer;
use crate::node_tracer::SAMPLED;

thread_local! {
    /// Makes a call the current span of OpenTelemetry, while the program's layer opens a child of it.
    static PARENT: Cell<Option<ContextGuard>> = const { Cell::new(None) };
}

#[derive(Debug)]
pub(super) struct ProgramSpans {
    tracer: SdkTracer,
    /// Known once a node starts, or from [`Tracer::around`].
    recorder: OnceLock<Recorder>,
}

/// Whose layer records the spans. There can be only one, since two would panic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recorder {
    Catga,
    Program,
    /// A layer of the program that is not within [`Tracer::around`].
    Unconnected,
}

/// Marks a span that was opened within this call.
struct InCall(TraceContext);

impl ProgramSpans {
    pub(super) fn new(sink: &Arc<Sink>) -> Self {
        let provider = SdkTracerProvider::builder()
            .with_sampler(Sampler::AlwaysOn)
            .with_span_limits(sink.limits.counts)
            .with_span_processor(IntoSink(Arc::clone(sink)));
        let tracer = provider.build().tracer_with_scope(span_data::scope());
        Self { tracer, recorder: OnceLock::new() }
    }

    pub(super) fn begin(&self) {
        if self.recorder.get().is_some() {
            return;
        }
        if !other_layer::exists() {
            let _ = self.recorder.set(Recorder::Catga);
        } else if self.recorder.set(Recorder::Unconnected).is_ok() {
            tracing::warn!(
                "the spans of handlers are not in the traces of their calls: give the program's layer of \
                 `tracing-opentelemetry` to `Tracer::around`"
            );
        }
    }

    pub(super) fn current(&self) -> Option<(TraceContext, Option<Arc<str>>)> {
        if self.recorder.get() != Some(&Recorder::Program) {
            return None;
        }
        let context = opentelemetry::Context::map_current(|cx| cx.span().span_context().clone());
        let state = TraceContext::parse_state(&context.trace_state().header());
        context.is_valid().then(|| (span_data::trace_context(&context), state))
    }

    /// The layer has no state besides these options, and its type depends on the subscriber.
    fn layer<S: Subscriber + for<'a> LookupSpan<'a>>(&self) -> OpenTelemetryLayer<S, SdkTracer> {
        let layer = OpenTelemetryLayer::new(self.tracer.clone()).with_tracked_inactivity(false);
        layer.with_location(false).with_threads(false).with_target(false)
    }
}

impl Tracer {
    /// Joins this layer with the program's own layer of `tracing-opentelemetry`.
    ///
    /// The spans of a handler are then children of its call, and a command that is sent within a span of the program
    /// is a child of that span.
    pub fn around<S, L>(self, layer: L) -> impl Layer<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
        L: Layer<S>,
    {
        if let Some(exporter) = &self.0.exporter {
            let _ = exporter.program_spans.recorder.set(Recorder::Program);
        }
        self.and_then(layer).and_then(ReleaseParent)
    }

    /// The layer for a span that is marked, if Catga records the spans.
    fn layer_of<S>(
        &self,
        is_marked: impl FnOnce() -> bool,
    ) -> Option<OpenTelemetryLayer<S, SdkTracer>>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        let spans = &self.0.exporter.as_ref()?.program_spans;
        (*spans.recorder.get()? == Recorder::Catga && is_marked()).then(|| spans.layer())
    }
}

fn call_of<S: for<'a> LookupSpan<'a>>(span: &SpanRef<'_, S>) -> Option<TraceContext> {
    span.extensions().get::<InCall>().map(|call| call.0)
}

fn is_marked<S: for<'a> LookupSpan<'a>>(span: Option<SpanRef<'_, S>>) -> bool {
    span.is_some_and(|span| call_of(&span).is_some())
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Tracer {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(spans) = self.0.exporter.as_ref().map(|exporter| &exporter.program_spans) else {
            return;
        };
        let is_own = match spans.recorder.get() {
            Some(Recorder::Catga) => true,
            Some(Recorder::Program) => false,
            Some(Recorder::Unconnected) | None => return,
        };
        let Some(opened) = context.span(id) else { return };
        let current = CallContext::current();
        let enclosing = opened.parent().as_ref().and_then(call_of);
        let Some(call) = current.trace.or(enclosing) else { return };
        if is_own && call.flags & SAMPLED == 0 {
            return;
        }
        opened.extensions_mut().replace(InCall(call));
        // The enclosing span is the parent only within the same call. Otherwise a nested command lies between them.
        let parent = (enclosing != Some(call)).then(|| {
            let parent = span_data::span_context(call, current.trace_state.as_deref());
            opentelemetry::Context::current().with_remote_span_context(parent).attach()
        });
        if is_own {
            spans.layer().on_new_span(attributes, id, context.clone())
        } else {
            PARENT.set(parent)
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(layer) = self.layer_of(|| is_marked(context.span(id))) {
            layer.on_record(id, values, context);
        }
    }

    fn on_follows_from(&self, id: &Id, follows: &Id, context: Context<'_, S>) {
        if let Some(layer) = self.layer_of(|| is_marked(context.span(id))) {
            layer.on_follows_from(id, follows, context);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        if let Some(layer) = self.layer_of(|| is_marked(context.event_span(event))) {
            layer.on_event(event, context);
        }
    }

    fn on_enter(&self, id: &Id, context: Context<'_, S>) {
        if let Some(layer) = self.layer_of(|| is_marked(context.span(id))) {
            layer.on_enter(id, context);
        }
    }

    fn on_exit(&self, id: &Id, context: Context<'_, S>) {
        if let Some(layer) = self.layer_of(|| is_marked(context.span(id))) {
            layer.on_exit(id, context);
        }
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        if let Some(layer) = self.layer_of(|| is_marked(context.span(&id))) {
            layer.on_close(id, context);
        }
    }
}

/// Follows the layer of the program.
struct ReleaseParent;

impl<S: Subscriber> Layer<S> for ReleaseParent {
    fn on_new_span(&self, _: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        let _ = PARENT.try_with(Cell::take);
    }
}

#[derive(Debug)]
struct IntoSink(Arc<Sink>);

impl SpanProcessor for IntoSink {
    fn on_start(&self, _: &mut Span, _: &opentelemetry::Context) {}

    fn on_end(&self, span: SpanData) {
        self.0.push(std::iter::once(span));
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}
