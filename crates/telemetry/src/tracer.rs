use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use catga_host::Environment;

use crate::exporter::Exporter;
use crate::sampler::Sampler;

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
    pub(crate) exporter: Option<Arc<dyn Exporter>>,
    /// Warnings about the variables, logged later since no subscriber exists when they are read.
    warnings: Vec<String>,
    warned: Once,
    /// Ids are hashes of a counter under a random key: `Host::random` is a system call.
    id_key: RandomState,
    ids: AtomicU64,
}

impl Tracer {
    /// Reads `SLOW_THRESHOLD` and the variables of OpenTelemetry, and starts the exporter if they name a collector.
    ///
    /// Invalid variables must not keep a node from starting. The first node logs them.
    ///
    /// # Errors
    /// When no thread can be started.
    pub fn start(variables: &Environment) -> io::Result<Self> {
        let mut warnings = Vec::new();
        let slow_threshold = variables
            .duration("SLOW_THRESHOLD", "it must be a duration, such as 250ms")
            .inspect_err(|error| warnings.push(format!("{error}; using {SLOW_THRESHOLD:?}")));
        let sampler = Sampler::read(variables)
            .inspect_err(|error| warnings.push(format!("{error}; using parentbased_always_on")));
        Ok(Self(Arc::new(SharedTracer {
            slow_threshold: slow_threshold.ok().flatten().unwrap_or(SLOW_THRESHOLD),
            sampler: sampler.unwrap_or_default(),
            exporter: start_exporter(variables, &mut warnings)?,
            warnings,
            warned: Once::new(),
            id_key: RandomState::new(),
            ids: AtomicU64::new(0),
        })))
    }

    /// Exports the remaining spans, for at most `wait`. Later spans are dropped.
    pub fn shut_down(&self, wait: Duration) {
        if let Some(exporter) = &self.0.exporter {
            exporter.shut_down(wait);
        }
    }

    /// The tracer in the subscriber of this thread.
    pub(crate) fn current() -> Option<Self> {
        let tracer = tracing::dispatcher::get_default(|it| it.downcast_ref::<Self>().cloned())?;
        let SharedTracer { warnings, warned, .. } = &*tracer.0;
        warned.call_once(|| warnings.iter().for_each(|warning| tracing::warn!("{warning}")));
        Some(tracer)
    }

    /// A random id, which is never 0.
    pub(crate) fn new_id(&self) -> u64 {
        self.0.id_key.hash_one(self.0.ids.fetch_add(1, Ordering::Relaxed)).max(1)
    }
}

#[cfg(feature = "otlp")]
use crate::otlp::start_exporter;

#[cfg(not(feature = "otlp"))]
fn start_exporter(
    variables: &Environment,
    warnings: &mut Vec<String>,
) -> io::Result<Option<Arc<dyn Exporter>>> {
    let names = ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"];
    warnings.extend(names.into_iter().find(|name| variables.is_set(name)).map(|name| {
        format!("{name} is set, but no traces are exported: build catga with the feature `otlp`")
    }));
    Ok(None)
}
