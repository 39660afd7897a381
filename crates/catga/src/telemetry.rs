//! Logs, the stages of commands, and traces. `docs/operate/monitor.md` is the manual.
//!
//! # Spans of a handler
//!
//! A handler adds spans with `tracing`, by the conventions of `tracing-opentelemetry`. They are exported with their log
//! lines, if `RUST_LOG` enables them and the trace is sampled. The trace of a slow or failed call that was not sampled
//! may have only its slow or failed parts.
//!
//! ```
//! use catga::Context;
//! use tracing::Instrument;
//!
//! async fn price(product: &str) -> u64 {
//!     let lookup = async {
//!         // The headers for a call of another system.
//!         let traceparent = Context::current().trace.map(|trace| trace.to_traceparent());
//!         let tracestate = Context::current().trace_state;
//!         1299
//!     };
//!     lookup.instrument(tracing::info_span!("price", product)).await
//! }
//! ```
//!
//! # Across systems
//!
//! A call to another application has the span `call NAME`, with a `serve NAME` for each attempt. An outbox and an inbox
//! have no spans of their own. An outbox publishes the `traceparent` of its event, and an inbox's command continues the
//! trace of its message.
//!
//! `tracestate` travels with commands, jobs, sagas and calls. Events do not store it, so an outbox does not publish it,
//! and a subscriber may lack it.
//!
//! # Variables
//!
//! A node reads OpenTelemetry's standard variables for the
//! [exporter](https://opentelemetry.io/docs/specs/otel/protocol/exporter/) and the
//! [SDK](https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/), and those for proxies. It
//! ignores the variables for propagators, metrics and logs, and does not percent-decode `OTEL_RESOURCE_ATTRIBUTES`.
//! `http/json` is not supported. If the node cannot use the endpoint, a certificate or `grpc`, it runs without traces,
//! and has the health warning `traces-off`. Correct the variable, or set `OTEL_SDK_DISABLED=true`.
//!
//! # Lost spans
//!
//! A node samples up to 200 calls a second, and another 200 requests with a sampled `traceparent`. A collector never
//! delays a command. Spans wait in a queue of 8,192, and a batch is retried for five minutes, or for
//! `OTEL_BSP_EXPORT_TIMEOUT`. Spans that do not fit, or whose batch has failed, count in `catga_spans_lost_total`.
//! Single spans that a collector rejects in a batch do not. For the cause of a "network error", add
//! `catga_telemetry=debug` to `RUST_LOG`.
//!
//! The export is tested against a decoder of OTLP, not against an OpenTelemetry Collector.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use catga_telemetry::Tracer;
#[cfg(feature = "otlp")]
pub use catga_telemetry::{
    SharedProcessor, opentelemetry, opentelemetry_sdk, tracing_opentelemetry,
};

use crate::logging::Logging;
use crate::{Environment, Result};

/// How long the program waits for the collector before it exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// True once the telemetry of this process has read a collector from its variables.
pub(crate) static HAS_ENDPOINT: AtomicBool = AtomicBool::new(false);

/// The telemetry guard. Keep it until the end of `main`: dropping it exports the remaining spans, for at most 5 s, and
/// flushes the log.
#[derive(Debug)]
#[must_use = "no spans are exported once this is dropped"]
pub struct Telemetry {
    tracer: Tracer,
    /// Dropped after the spans are exported, so that an export failure is logged.
    logging: Option<Logging>,
}

/// Starts [the log](crate::logging::start), and switches on the telemetry of the nodes that start afterwards.
///
/// Such a node measures the stages of its commands and logs the slow ones. With the feature `otlp`, it exports
/// traces to `OTEL_EXPORTER_OTLP_ENDPOINT`.
///
/// ```
/// #[tokio::main]
/// async fn main() -> catga::Result<()> {
///     let _telemetry = catga::telemetry::start()?;
///     let node = catga::Catga::builder().start().await?;
///     Ok(())
/// }
/// ```
///
/// # Errors
/// When the program has a `tracing` subscriber already, or no thread can be started. Invalid variables are logged.
pub fn start() -> Result<Telemetry> {
    start_from(&Environment::of_process())
}

/// As [`start`], with `variables` instead of the process environment. Pass the variables of a configuration to apply
/// its `traces` section.
///
/// OpenTelemetry itself reads the variables for compression, resource attributes and the size of batches.
/// Those always come from the process.
///
/// ```
/// let variables = catga::Environment::from_iter([("LOG_FORMAT", "json")]); // or `config.variables()`
/// let _telemetry = catga::telemetry::start_from(&variables)?;
/// # Ok::<(), catga::Error>(())
/// ```
///
/// # Errors
/// As for [`start`].
pub fn start_from(variables: &Environment) -> Result<Telemetry> {
    let (tracer, mut telemetry) = layer_from(variables)?;
    let logging = catga_telemetry::start_logging(variables, Some(tracer))?;
    telemetry.logging = Some(logging);
    Ok(telemetry)
}

/// As [`start`], without the log: returns a layer for the program's own `tracing` subscriber, and its guard.
///
/// Add the layer before the node starts. Your subscriber does not add `trace_id` and `correlation_id` to the lines of
/// handlers, but can read them from `Context::current()`.
///
/// ```
/// use tracing_subscriber::prelude::*;
///
/// fn main() -> catga::Result<()> {
///     let (layer, _telemetry) = catga::telemetry::layer()?;
///     // Standard error itself could block a request.
///     let log = catga::host::BackgroundWriter::stderr()?;
///     let lines = tracing_subscriber::fmt::layer().compact().with_writer(move || log.clone());
///     let filter = tracing_subscriber::EnvFilter::new(catga::logging::FILTER);
///     tracing_subscriber::registry().with(layer).with(lines).with(filter).init();
///     Ok(())
/// }
/// ```
///
/// # Errors
/// When no thread can be started.
pub fn layer() -> Result<(Tracer, Telemetry)> {
    layer_from(&Environment::of_process())
}

/// As [`layer`], with `variables` instead of the process environment.
///
/// # Errors
/// When no thread can be started.
pub fn layer_from(variables: &Environment) -> Result<(Tracer, Telemetry)> {
    let tracer = Tracer::start(variables)?;
    HAS_ENDPOINT.fetch_or(variables.is_set("OTEL_EXPORTER_OTLP_ENDPOINT"), Ordering::Relaxed);
    Ok((tracer.clone(), Telemetry { tracer, logging: None }))
}

/// As [`layer_from`], for a program that has an SDK of OpenTelemetry: the spans go to its `processor`.
///
/// Give the returned processor to the program's tracer provider, and the program's layer of `tracing-opentelemetry` to
/// [`Tracer::around`].
///
/// - Use the OpenTelemetry crates that this module exports, since the versions must match.
/// - Filter the whole subscriber. A filter on the log's layer does not apply to spans.
/// - `OTEL_TRACES_SAMPLER` chooses which calls are traced; your own sampler does not.
/// - Use a processor that never blocks, such as a `BatchSpanProcessor`. A call passes its spans to `on_end` itself.
/// - `catga_spans_lost_total` does not count what your processor drops.
///
/// ```
/// use catga::telemetry::opentelemetry::trace::TracerProvider;
/// use catga::telemetry::opentelemetry_sdk::trace::{SdkTracerProvider, SpanProcessor};
/// use catga::telemetry::{Telemetry, layer_into, tracing_opentelemetry};
/// use tracing_subscriber::prelude::*;
///
/// fn start(processor: impl SpanProcessor + 'static) -> catga::Result<Telemetry> {
///     let (tracer, processor, telemetry) = layer_into(&catga::Environment::of_process(), processor)?;
///     let provider = SdkTracerProvider::builder().with_span_processor(processor).build();
///     let spans = tracing_opentelemetry::layer().with_tracer(provider.tracer("shop"));
///     // Without it, the spans of libraries and all lines of `debug!` would be exported.
///     let filter = tracing_subscriber::EnvFilter::new(catga::logging::FILTER);
///     tracing_subscriber::registry().with(tracer.around(spans)).with(filter).init();
///     Ok(telemetry)
/// }
/// ```
///
/// # Errors
/// None at present.
#[cfg(feature = "otlp")]
pub fn layer_into(
    variables: &Environment,
    processor: impl opentelemetry_sdk::trace::SpanProcessor + 'static,
) -> Result<(Tracer, SharedProcessor, Telemetry)> {
    let (tracer, processor) = Tracer::start_into(variables, processor);
    Ok((tracer.clone(), processor, Telemetry { tracer, logging: None }))
}

impl Drop for Telemetry {
    fn drop(&mut self) {
        self.tracer.shut_down(FLUSH_TIMEOUT);
    }
}
