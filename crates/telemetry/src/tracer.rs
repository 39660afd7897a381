use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use catga_host::Environment;

#[cfg(feature = "otlp")]
use crate::export::{Exporter, SharedProcessor};
#[cfg(not(feature = "otlp"))]
use crate::no_export::Exporter;
use crate::sampler::Sampler;
use crate::trace_states::TraceStates;

/// The time from which a call is slow, unless the variable of this name sets another.
pub const SLOW_THRESHOLD: Duration = Duration::from_millis(250);

/// The layer that switches on the telemetry of the nodes that start under its subscriber.
///
/// It also exports the spans that the program opens with `tracing` within a sampled call.
#[derive(Clone, Debug)]
pub struct Tracer(pub(crate) Arc<SharedTracer>);

#[derive(Debug)]
pub(crate) struct SharedTracer {
    pub(crate) slow_threshold: Duration,
    pub(crate) sampler: Sampler,
    /// None without a collector.
    pub(crate) exporter: Option<Exporter>,
    pub(crate) states: TraceStates,
    pub(crate) notices: Notices,
    warned: Once,
    /// Ids are hashes of a counter under a random key: `Host::random` is a system call.
    id_key: RandomState,
    ids: AtomicU64,
}

/// What is wrong with the variables. It is logged later, since no subscriber exists when they are read.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    pub(crate) warnings: Vec<String>,
    /// Why the collector that they name cannot be used.
    pub(crate) failure: Option<String>,
}

impl Tracer {
    /// Reads `SLOW_THRESHOLD` and the variables of OpenTelemetry, and starts the exporter if they name a collector.
    ///
    /// Invalid variables must not keep a node from starting. The first node logs them.
    ///
    /// # Errors
    /// When no thread can be started.
    pub fn start(variables: &Environment) -> io::Result<Self> {
        let mut notices = Notices::default();
        let exporter = Exporter::start(variables, &mut notices)?;
        Ok(Self::new(variables, exporter, notices))
    }

    /// As [`start`](Self::start), but the spans go to `processor`, whatever collector the variables name.
    #[cfg(feature = "otlp")]
    pub fn start_into(
        variables: &Environment,
        processor: impl opentelemetry_sdk::trace::SpanProcessor + 'static,
    ) -> (Self, SharedProcessor) {
        let mut notices = Notices::default();
        let shared = SharedProcessor::new(processor);
        let exporter = Exporter::start_into(variables, &mut notices, shared.clone());
        (Self::new(variables, Some(exporter), notices), shared)
    }

    fn new(variables: &Environment, exporter: Option<Exporter>, mut notices: Notices) -> Self {
        let warnings = &mut notices.warnings;
        let slow_threshold = variables
            .duration("SLOW_THRESHOLD", "it must be a duration, such as 250ms")
            .inspect_err(|error| warnings.push(format!("{error}; using {SLOW_THRESHOLD:?}")));
        let sampler = Sampler::read(variables)
            .inspect_err(|error| warnings.push(format!("{error}; using parentbased_always_on")));
        Self(Arc::new(SharedTracer {
            slow_threshold: slow_threshold.ok().flatten().unwrap_or(SLOW_THRESHOLD),
            sampler: sampler.unwrap_or_default(),
            exporter,
            states: TraceStates::default(),
            notices,
            warned: Once::new(),
            id_key: RandomState::new(),
            ids: AtomicU64::new(0),
        }))
    }

    /// Exports the remaining spans, for at most `wait`. Later spans are dropped. With a processor of the program, it
    /// only flushes that processor.
    pub fn shut_down(&self, wait: Duration) {
        if let Some(exporter) = &self.0.exporter {
            exporter.shut_down(wait);
        }
    }

    /// The tracer in the subscriber of this thread.
    pub(crate) fn current() -> Option<Self> {
        let tracer =
            tracing::dispatcher::get_default(|dispatch| dispatch.downcast_ref::<Self>().cloned())?;
        let SharedTracer { exporter, notices, warned, .. } = &*tracer.0;
        warned.call_once(|| {
            notices.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
            notices.failure.iter().for_each(|why| tracing::error!("no traces are exported: {why}"));
        });
        exporter.iter().for_each(Exporter::begin);
        Some(tracer)
    }

    /// A random id, which is never 0.
    pub(crate) fn new_id(&self) -> u64 {
        self.0.id_key.hash_one(self.0.ids.fetch_add(1, Ordering::Relaxed)).max(1)
    }
}
