//! The Prometheus metrics of a node: their registry, and the metrics of each durable handler (one with a `Tx`).
//!
//! Other parts of the node add their metrics to [`Metrics`], which writes them all as one page of text.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga_journal::Journal;
use catga_telemetry::{Budget, FaultTexts, NodeTracer};
use catga_vocabulary::Context;
use parking_lot::Mutex;
use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry, Unit};

use crate::base::telemetry::{
    CommandObserver, CommandOrigin, CommandResult, SlowCommands, Stopwatch, TelemetryMetrics,
};

/// One metric for each set of labels, such as one counter for each subscriber.
pub(crate) type Family<M> = family::Family<Labels, M>;

/// A [`Family`] whose only label has constant values, so that a lookup does not allocate.
pub(crate) type FixedFamily<M> = family::Family<[(&'static str, &'static str); 1], M>;

/// The names and values of labels.
pub(crate) type Labels = Vec<(&'static str, String)>;

/// The metrics of a node. Each node has its own registry, since a process may run several nodes.
pub(crate) struct Metrics {
    registry: Mutex<Registry>,
    pub(crate) telemetry: TelemetryMetrics,
    /// The answered commands, by message and outcome.
    commands: Family<Counter>,
    /// The times from call to answer, by message.
    durations: Family<Histogram>,
    /// The handler runs that were repeated after a conflict, by message.
    reruns: Family<Counter>,
}

/// The metrics of one durable handler. They are looked up once, so that a command need not search for its labels.
#[derive(Clone, Debug)]
pub(crate) struct HandlerMetrics {
    done: Counter,
    rejected: Counter,
    failed: Counter,
    /// The runs of the handler that were repeated after a conflict.
    pub(crate) reruns: Counter,
    duration: Histogram,
    /// A call that takes at least this long counts as slow.
    pub(crate) slow_threshold: Duration,
    /// Whether logs and spans may show the text of a fault.
    pub(crate) texts: FaultTexts,
    /// Reports how long each command has spent in each stage, such as the handler or the disk sync. `None` without
    /// telemetry.
    observer: Option<Arc<CommandObserver>>,
    pub(crate) retryable_warnings: Arc<WarningLimit>,
}

/// Allows one warning a second, and counts the others.
#[derive(Debug)]
pub(crate) struct WarningLimit {
    budget: Budget,
    skipped: AtomicU64,
}

impl WarningLimit {
    fn new() -> Self {
        Self { budget: Budget::per_second(1), skipped: AtomicU64::new(0) }
    }

    /// If a warning may be logged `now`, returns how many were skipped since the last one.
    pub(crate) fn admit(&self, now: Duration) -> Option<u64> {
        if self.budget.take(now) {
            return Some(self.skipped.swap(0, Ordering::Relaxed));
        }
        self.skipped.fetch_add(1, Ordering::Relaxed);
        None
    }
}

impl Metrics {
    pub(crate) fn new(tracer: Option<Arc<NodeTracer>>, texts: FaultTexts) -> Self {
        let mut registry = Registry::with_prefix("catga");

        let commands = Family::default();
        registry.register("commands", "Durable commands answered", commands.clone());

        // The buckets range from 50 µs, for an answer from memory, to 13 s, which is past the usual deadline.
        let durations = Family::<Histogram>::new_with_constructor(|| {
            Histogram::new(exponential_buckets(50e-6, 2.0, 19))
        });
        let help = "Time from the call to the answer of a durable command";
        registry.register_with_unit("command_duration", help, Unit::Seconds, durations.clone());

        let reruns = Family::default();
        let help = "Handler runs that were repeated after a conflict";
        registry.register("command_reruns", help, reruns.clone());

        let telemetry = TelemetryMetrics::new(&mut registry, tracer, texts);
        Self { registry: Mutex::new(registry), telemetry, commands, durations, reruns }
    }

    /// Returns the metrics of the handler of `message`, and creates them on first use.
    pub(crate) fn handler(&self, message: &'static str) -> HandlerMetrics {
        let label = ("message", message);
        let count =
            |outcome| self.commands.get_or_create_owned(&labels(&[label, ("outcome", outcome)]));
        HandlerMetrics {
            done: count("done"),
            rejected: count("refused"),
            failed: count("failed"),
            reruns: self.reruns.get_or_create_owned(&labels(&[label])),
            duration: self.durations.get_or_create_owned(&labels(&[label])),
            slow_threshold: SlowCommands::threshold(self.telemetry.tracer.as_deref()),
            texts: self.telemetry.texts,
            observer: self.telemetry.observer(message),
            retryable_warnings: Arc::new(WarningLimit::new()),
        }
    }

    /// Calls `register` with the locked registry, so that another part of the node can add its metrics.
    pub(crate) fn register<T>(&self, register: impl FnOnce(&mut Registry) -> T) -> T {
        register(&mut self.registry.lock())
    }

    /// Registers a new metric, and returns it.
    pub(crate) fn add<M: Metric + Clone + Default>(
        &self,
        name: &str,
        help: &str,
        unit: Option<Unit>,
    ) -> M {
        let metric = M::default();
        self.register(|registry| match unit {
            Some(unit) => registry.register_with_unit(name, help, unit, metric.clone()),
            None => registry.register(name, help, metric.clone()),
        });
        metric
    }

    /// Writes all metrics.
    pub(crate) fn text(&self, journal: &dyn Journal, format: PageFormat) -> String {
        let unprefixed = self.telemetry.begin_page(journal);
        let mut page = String::new();
        for registry in [unprefixed, &self.registry] {
            let written = match format {
                PageFormat::OpenMetrics => text::encode_registry(&mut page, &registry.lock()),
                PageFormat::Prometheus => prometheus_text::encode(&mut page, &registry.lock()),
            };
            written.expect("a String takes any text");
        }
        if format == PageFormat::OpenMetrics {
            text::encode_eof(&mut page).expect("a String takes any text");
        }
        page
    }
}

/// The text format of a page of metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageFormat {
    OpenMetrics,
    Prometheus,
}

catga_host::debug_fields!(Metrics { .. });

impl HandlerMetrics {
    /// Adapts these metrics to a saga. A saga may take any time, so its calls never count as slow.
    pub(crate) fn of_saga(self) -> Self {
        Self { slow_threshold: Duration::MAX, ..self }
    }

    /// Begins to time a command, as [`Stopwatch::begin`] describes. Returns `None` without telemetry.
    #[inline]
    pub(crate) fn stopwatch<'c>(
        &self,
        origin: CommandOrigin,
        context: impl FnOnce() -> &'c mut Context,
    ) -> Option<Box<Stopwatch>> {
        Some(Stopwatch::begin(self.observer.as_ref()?, origin, context))
    }

    /// Counts a command that has ended, and adds its duration to the histogram.
    pub(crate) fn record(&self, result: CommandResult<'_>, took: Duration) {
        match result {
            CommandResult::Done => self.done.inc(),
            CommandResult::Rejected(_) => self.rejected.inc(),
            CommandResult::Failed(_) | CommandResult::Dropped => self.failed.inc(),
        };
        self.duration.observe(took.as_secs_f64());
    }
}

/// The key of a metric in a [`Family`].
pub(crate) fn labels(pairs: &[(&'static str, &str)]) -> Labels {
    pairs.iter().map(|(name, value)| (*name, (*value).to_owned())).collect()
}

pub(crate) fn set_gauge(family: &Family<Gauge>, pairs: &[(&'static str, &str)], value: u64) {
    family.get_or_create(&labels(pairs)).set(gauge_value(value));
}

/// Sets a counter to `count`, a total that another component keeps. The counter never decreases.
pub(crate) fn raise_counter(family: &Family<Counter>, pairs: &[(&'static str, &str)], count: u64) {
    family.get_or_create(&labels(pairs)).inner().fetch_max(count, Ordering::Relaxed);
}

/// Converts `value` to the signed number that a gauge holds. A value that is too large becomes the maximum.
pub(crate) fn gauge_value(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
