//! Gives ended spans to OpenTelemetry: to its batch processor, which sends them to a collector, or to a processor of
//! the program's own SDK.

mod collector;
#[cfg(feature = "otlp-grpc")]
mod grpc;
mod http;
mod limits;
mod processor;
mod program_spans;
mod resource;
mod settings;
mod span_data;
mod variables;

#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use catga_host::Environment;
use catga_vocabulary::TraceContext;
use opentelemetry_sdk::error::OTelSdkError;
use opentelemetry_sdk::trace::{SpanData, SpanProcessor};

use self::collector::Collector;
use self::limits::Limits;
pub use self::processor::SharedProcessor;
use self::program_spans::ProgramSpans;
use self::settings::CollectorSettings;
use self::variables::Variables;
use crate::Span;
use crate::tracer::Notices;

/// Takes the spans of a process.
#[derive(Debug)]
pub(crate) struct Exporter {
    sink: Arc<Sink>,
    program_spans: ProgramSpans,
}

/// Takes the spans of nodes, and those that their handlers open.
#[derive(Debug)]
struct Sink {
    limits: Limits,
    destination: Destination,
}

#[derive(Debug)]
enum Destination {
    Collector(Collector),
    Program(SharedProcessor),
}

impl Exporter {
    /// None unless the variables name a collector that can be used.
    pub(crate) fn start(
        environment: &Environment,
        notices: &mut Notices,
    ) -> io::Result<Option<Self>> {
        let mut variables = Variables::new(environment, &mut notices.warnings);
        let read = CollectorSettings::read(&mut variables);
        let Ok(Some(settings)) = read.map_err(|why| notices.failure = Some(why)) else {
            return Ok(None);
        };
        let collector = Collector::start(&settings)?;
        Ok(Some(Self::new(&mut variables, Destination::Collector(collector))))
    }

    pub(crate) fn start_into(
        environment: &Environment,
        notices: &mut Notices,
        processor: SharedProcessor,
    ) -> Self {
        let mut variables = Variables::new(environment, &mut notices.warnings);
        Self::new(&mut variables, Destination::Program(processor))
    }

    fn new(variables: &mut Variables<'_>, destination: Destination) -> Self {
        let sink = Arc::new(Sink { limits: Limits::read(variables), destination });
        Self { program_spans: ProgramSpans::new(&sink), sink }
    }

    /// Takes the spans of one call. It never waits for the collector.
    pub(crate) fn export(&self, spans: Vec<Span>) {
        self.sink.push(spans.into_iter().map(span_data::of));
    }

    pub(crate) fn lost_spans(&self) -> u64 {
        self.collector().map_or(0, Collector::lost_spans)
    }

    /// Why the last batch was dropped, if it was.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.collector()?.refusal()
    }

    fn collector(&self) -> Option<&Collector> {
        match &self.sink.destination {
            Destination::Collector(collector) => Some(collector),
            Destination::Program(_) => None,
        }
    }

    /// Sends what is queued for a collector, for at most `wait`, and stops. A processor of the program is only flushed.
    pub(crate) fn shut_down(&self, wait: Duration) {
        let result = match &self.sink.destination {
            Destination::Collector(collector) => collector.shut_down(wait),
            Destination::Program(processor) => processor.force_flush(),
        };
        match result {
            Ok(()) | Err(OTelSdkError::AlreadyShutdown) => {}
            Err(error) => tracing::warn!(%error, "the last spans were not exported"),
        }
    }

    /// Notes that a node starts under the subscriber of this thread.
    pub(crate) fn begin(&self) {
        self.program_spans.begin();
    }

    /// The current span of the program's own SDK, and its `tracestate`.
    pub(crate) fn current_span(&self) -> Option<(TraceContext, Option<Arc<str>>)> {
        self.program_spans.current()
    }
}

impl Sink {
    fn push(&self, spans: impl ExactSizeIterator<Item = SpanData>) {
        let spans = spans.map(|mut span| {
            self.limits.apply(&mut span);
            span
        });
        match &self.destination {
            Destination::Collector(collector) => collector.push(spans),
            Destination::Program(processor) => spans.for_each(|span| processor.on_end(span)),
        }
    }
}
