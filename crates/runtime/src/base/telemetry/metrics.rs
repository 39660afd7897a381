//! The metrics for the time in each stage of a command, for lost log lines and spans, and for the leadership.
//!
//! The stage times are counted as commands finish. The other values are copied from their sources each time the
//! metrics are scraped.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_host::BackgroundWriter;
use catga_journal::{Journal, Role};
use catga_telemetry::{FaultTexts, NodeTracer};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::CommandObserver;
use super::stages::STAGE_NAMES;
use crate::base::metrics::{Family, labels};

/// The metrics of stages, of the telemetry itself, and of the leadership.
#[derive(Debug, Default)]
pub(crate) struct TelemetryMetrics {
    /// `None` if the program has not started telemetry. The metrics of stages and spans are not registered then.
    pub(crate) tracer: Option<Arc<NodeTracer>>,
    /// Whether logs and spans may show the text of a fault.
    pub(crate) texts: FaultTexts,
    /// The total time of commands, by message and stage.
    stage_seconds: Family<Counter<f64>>,
    lost_lines: Counter,
    lost_spans: Counter,
    is_leader: Gauge,
    has_leader: Gauge,
    term: Gauge,
    /// A second registry, for metrics whose names must not get the prefix `catga`.
    pub(crate) unprefixed: Mutex<Registry>,
}

impl TelemetryMetrics {
    /// Creates the metrics, and adds them to `registry`.
    pub(crate) fn new(
        registry: &mut Registry,
        tracer: Option<Arc<NodeTracer>>,
        texts: FaultTexts,
    ) -> Self {
        let metrics = Self { tracer, texts, ..Self::default() };
        let help = "Lines of this process that its log has dropped";
        registry.register("log_lines_lost", help, metrics.lost_lines.clone());

        let help = "1 if this node leads";
        registry.register("is_leader", help, metrics.is_leader.clone());
        let help = "1 if this node knows a leader";
        registry.register("has_leader", help, metrics.has_leader.clone());
        let help = "The latest term that this node knows; each election raises it";
        registry.register("term", help, metrics.term.clone());

        if metrics.tracer.is_some() {
            let help = "Time that durable commands have spent in each stage on this node";
            let seconds = metrics.stage_seconds.clone();
            registry.register_with_unit("command_stage", help, Unit::Seconds, seconds);
            let help = "Spans of this process that have not reached the collector";
            registry.register("spans_lost", help, metrics.lost_spans.clone());
        }
        metrics
    }

    /// Creates the observer that reports the commands with the name `message`. `None` without a tracer.
    pub(crate) fn observer(&self, message: &'static str) -> Option<Arc<CommandObserver>> {
        let tracer = self.tracer.clone()?;
        let seconds = STAGE_NAMES.map(|stage| {
            self.stage_seconds
                .get_or_create_owned(&labels(&[("message", message), ("stage", stage)]))
        });
        Some(Arc::new(CommandObserver { tracer, texts: self.texts, message, seconds }))
    }

    /// Prepares a scrape: copies the counts of lost log lines and spans, and the leadership state, into their metrics.
    /// Returns the registry of the unprefixed metrics, which begin the page.
    pub(crate) fn begin_page(&self, journal: &dyn Journal) -> &Mutex<Registry> {
        self.lost_lines.inner().fetch_max(BackgroundWriter::lost_lines(), Ordering::Relaxed);
        let lost_spans = self.tracer.as_ref().map_or(0, |tracer| tracer.lost_spans());
        self.lost_spans.inner().fetch_max(lost_spans, Ordering::Relaxed);

        let leadership = journal.leadership();
        let is_leader = leadership.role == Role::Leader;
        self.is_leader.set(is_leader.into());
        self.has_leader.set((is_leader || leadership.leader.is_some()).into());
        self.term.set(i64::try_from(leadership.term).unwrap_or(i64::MAX));

        &self.unprefixed
    }
}
