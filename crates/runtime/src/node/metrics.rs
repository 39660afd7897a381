use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_core::Context;
use catga_journal::FillLevel;
use catga_telemetry::NodeTracer;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use crate::base::supervisor::WorkMetrics;
use crate::base::telemetry::{
    CommandObserver, CommandOrigin, CommandResult, Stopwatch, TelemetryMetrics,
};
use crate::{CertificateStatus, Node};

impl Node {
    /// The fill levels of all bounded tables and queues. Without load, they return to their idle level.
    pub fn held(&self) -> Vec<FillLevel> {
        let mut held = self.0.committer.held();
        held.extend(self.0.journal.held());
        held.extend(self.0.metrics.tables());
        held
    }

    /// Adds an external table to health and metrics, such as the connections of a server.
    ///
    /// `held` returns its current and its largest size, and none once the table no longer exists.
    pub fn register_table(
        &self,
        what: &'static str,
        held: impl Fn() -> Option<(usize, usize)> + Send + Sync + 'static,
    ) {
        let held = move || held().map(|(count, most)| FillLevel::new(what, count, most));
        self.0.metrics.lock_tables().push(Box::new(held));
    }

    /// Writes the node's metrics as OpenMetrics text.
    pub fn metrics_text(&self) -> String {
        self.0.metrics.text(self)
    }

    /// Registers custom metrics in the node's registry.
    pub fn register_metrics(&self, register: impl FnOnce(&mut Registry)) {
        self.0.metrics.register(register);
    }
}

/// Returns the fill level of a table; none once the table no longer exists.
type Table = Box<dyn Fn() -> Option<FillLevel> + Send + Sync>;

/// The metrics of a node. Each has its own registry, since a process may run several nodes.
pub(crate) struct Metrics {
    registry: Mutex<Registry>,
    pub(crate) telemetry: TelemetryMetrics,
    work: WorkMetrics,
    commands: Family<OutcomeLabels, Counter>,
    durations: Family<MessageLabel, Histogram>,
    reruns: Family<MessageLabel, Counter>,
    applied: Gauge,
    behind: Family<NameLabel, Gauge>,
    checkpointed: Family<NameLabel, Gauge>,
    paused: Family<NameLabel, Gauge>,
    owned: Family<NameLabel, Gauge>,
    dead_letters: Family<NameLabel, Gauge>,
    subscriber_behind: Family<NameLabel, Gauge>,
    parked: Family<NameLabel, Gauge>,
    held: Family<TableLabel, Gauge>,
    held_most: Family<TableLabel, Gauge>,
    /// External tables.
    tables: Mutex<Vec<Table>>,
    backups_failed: Counter,
    /// Registered with the first backup.
    last_backup: OnceLock<Gauge>,
    /// Registered if the node has a data directory.
    disk_free: OnceLock<Gauge>,
    /// Registered if the log is on the disk of the node.
    slow_syncs: OnceLock<Family<ThresholdLabel, Counter>>,
    /// Registered if the node has a certificate.
    certificate: OnceLock<CertificateMetrics>,
}

#[derive(Debug, Default)]
struct CertificateMetrics {
    expires: Gauge,
    refused: Gauge,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabels {
    message: &'static str,
    outcome: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MessageLabel {
    message: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct NameLabel {
    name: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TableLabel {
    what: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ThresholdLabel {
    at_least: String,
}

/// The metrics of one durable handler.
#[derive(Clone, Debug)]
pub(crate) struct HandlerMetrics {
    done: Counter,
    rejected: Counter,
    failed: Counter,
    pub(crate) reruns: Counter,
    duration: Histogram,
    /// None without telemetry.
    observer: Option<Arc<CommandObserver>>,
}

impl Metrics {
    pub(crate) fn new(tracer: Option<Arc<NodeTracer>>) -> Self {
        let mut registry = Registry::with_prefix("catga");
        let commands = Family::<OutcomeLabels, Counter>::default();
        registry.register("commands", "Durable commands answered", commands.clone());
        let durations = Family::<MessageLabel, Histogram>::new_with_constructor(|| {
            // From 50 µs, an answer from memory, to 13 s, past the usual deadline.
            Histogram::new(exponential_buckets(50e-6, 2.0, 19))
        });
        registry.register_with_unit(
            "command_duration",
            "Time from the call to the answer of a durable command",
            Unit::Seconds,
            durations.clone(),
        );
        let reruns = Family::<MessageLabel, Counter>::default();
        registry.register(
            "command_reruns",
            "Handler runs that were repeated after a conflict",
            reruns.clone(),
        );
        let applied = Gauge::default();
        registry.register("applied_offset", "Effects applied on this node", applied.clone());
        let behind = Family::<NameLabel, Gauge>::default();
        registry.register(
            "projection_behind",
            "Effects that a projection has not folded yet",
            behind.clone(),
        );
        let checkpointed = Family::<NameLabel, Gauge>::default();
        registry.register(
            "projection_checkpointed_offset",
            "Offset of the last checkpoint of a projection: a start folds only the effects after it",
            checkpointed.clone(),
        );
        let paused = Family::<NameLabel, Gauge>::default();
        registry.register(
            "subscriber_paused",
            "1 if a subscriber is paused because of a failed event",
            paused.clone(),
        );
        let owned = Family::<NameLabel, Gauge>::default();
        registry.register(
            "subscriber_owned",
            "1 if this node delivers the events of a subscriber",
            owned.clone(),
        );
        let dead_letters = Family::<NameLabel, Gauge>::default();
        registry.register(
            "subscriber_dead_letters",
            "Dead letters of a subscriber, as reported by its owner",
            dead_letters.clone(),
        );
        let subscriber_behind = Family::<NameLabel, Gauge>::default();
        registry.register(
            "subscriber_behind",
            "Effects that a subscriber has not processed, or messages that an inbox has not taken, on its owner",
            subscriber_behind.clone(),
        );
        let parked = Family::<NameLabel, Gauge>::default();
        registry.register(
            "subscriber_parked",
            "Events that wait behind the dead letters of a subscriber, as reported by its owner",
            parked.clone(),
        );
        let held = Family::<TableLabel, Gauge>::default();
        registry.register(
            "held",
            "Entries in each bounded table or queue of the node",
            held.clone(),
        );
        let held_most = Family::<TableLabel, Gauge>::default();
        registry.register(
            "held_most",
            "Limits of the bounded tables and queues of the node",
            held_most.clone(),
        );
        let backups_failed = Counter::default();
        registry.register("backups_failed", "Backups that failed", backups_failed.clone());
        Self {
            telemetry: TelemetryMetrics::new(&mut registry, tracer),
            work: WorkMetrics::new(&mut registry),
            registry: Mutex::new(registry),
            commands,
            durations,
            reruns,
            applied,
            behind,
            checkpointed,
            paused,
            owned,
            dead_letters,
            subscriber_behind,
            parked,
            held,
            held_most,
            tables: Mutex::default(),
            backups_failed,
            last_backup: OnceLock::new(),
            disk_free: OnceLock::new(),
            slow_syncs: OnceLock::new(),
            certificate: OnceLock::new(),
        }
    }

    pub(crate) fn handler(&self, message: &'static str) -> HandlerMetrics {
        let count =
            |outcome| self.commands.get_or_create(&OutcomeLabels { message, outcome }).clone();
        HandlerMetrics {
            done: count("done"),
            rejected: count("refused"),
            failed: count("failed"),
            reruns: self.reruns.get_or_create(&MessageLabel { message }).clone(),
            duration: self.durations.get_or_create(&MessageLabel { message }).clone(),
            observer: self.telemetry.observer(message),
        }
    }

    pub(crate) fn register(&self, register: impl FnOnce(&mut Registry)) {
        register(&mut self.registry.lock());
    }

    fn tables(&self) -> Vec<FillLevel> {
        let mut all = Vec::new();
        self.lock_tables().retain(|table| {
            let held = table();
            all.extend(held);
            held.is_some()
        });
        all
    }

    fn lock_tables(&self) -> MutexGuard<'_, Vec<Table>> {
        self.tables.lock()
    }

    /// Counts a backup; `at_ms` is none if it failed.
    pub(crate) fn backed_up(&self, at_ms: Option<u64>) {
        let Some(at_ms) = at_ms else {
            self.backups_failed.inc();
            return;
        };
        let last = self.last_backup.get_or_init(|| {
            let last = Gauge::default();
            self.registry.lock().register_with_unit(
                "last_backup_timestamp",
                "Time of the last successful backup of this process",
                Unit::Seconds,
                last.clone(),
            );
            last
        });
        last.set(clamp(at_ms / 1000));
    }

    pub(crate) fn text(&self, node: &Node) -> String {
        self.applied.set(clamp(node.position().offset.0));
        self.work.update(&node.0.committer.supervisor, &node.health().findings);
        for projection in node.projections() {
            let name = projection.name;
            self.behind.get_or_create(&NameLabel { name }).set(clamp(projection.behind));
            if let Some(offset) = projection.checkpointed {
                self.checkpointed.get_or_create(&NameLabel { name }).set(clamp(offset.0));
            }
        }
        for subscriber in node.subscribers() {
            let paused = matches!(subscriber.state, crate::SubscriberState::Paused { .. });
            let name = subscriber.name;
            self.paused.get_or_create(&NameLabel { name }).set(i64::from(paused));
            self.owned.get_or_create(&NameLabel { name }).set(i64::from(subscriber.is_owner));
            // Zero on other nodes, so that the values can be summed over the cluster.
            let known = |count: usize| if subscriber.is_owner { clamp(count as u64) } else { 0 };
            let dead_letters = self.dead_letters.get_or_create(&NameLabel { name });
            dead_letters.set(known(subscriber.dead_letters));
            self.subscriber_behind.get_or_create(&NameLabel { name }).set(clamp(subscriber.behind));
            self.parked.get_or_create(&NameLabel { name }).set(known(subscriber.parked));
        }
        for held in node.held() {
            let what = TableLabel { what: held.what };
            self.held.get_or_create(&what).set(clamp(held.count as u64));
            if let Some(most) = held.most {
                self.held_most.get_or_create(&what).set(clamp(most as u64));
            }
        }
        if let Some(bytes) = node.free_disk_bytes() {
            let gauge = self.disk_free.get_or_init(|| {
                let (gauge, help) = (Gauge::default(), "Free space for the data directory");
                self.registry.lock().register_with_unit(
                    "disk_free",
                    help,
                    Unit::Bytes,
                    gauge.clone(),
                );
                gauge
            });
            gauge.set(clamp(bytes));
        }
        for (threshold, count) in node.0.journal.slow_syncs() {
            let family = self.slow_syncs.get_or_init(|| {
                let (family, help) = (Family::default(), "Syncs of the log that took long");
                self.registry.lock().register("disk_slow_syncs", help, family.clone());
                family
            });
            let threshold = ThresholdLabel { at_least: format!("{threshold:?}") };
            family.get_or_create(&threshold).inner().fetch_max(count, Ordering::Relaxed);
        }
        if let Some(certificate) = CertificateStatus::of(node) {
            let metrics =
                self.certificate.get_or_init(|| CertificateMetrics::new(&mut self.registry.lock()));
            metrics.expires.set(clamp(certificate.valid_for.as_secs()));
            metrics.refused.set(i64::from(certificate.refused.is_some()));
        }
        let mut text = self.telemetry.begin_page(node);
        encode(&mut text, &self.registry.lock()).expect("a String takes any text");
        text
    }
}

impl CertificateMetrics {
    fn new(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register_with_unit(
            "certificate_expires_in",
            "Time until this node's certificate expires",
            Unit::Seconds,
            metrics.expires.clone(),
        );
        registry.register(
            "certificate_refused",
            "1 if the newest TLS files cannot be loaded and the node still uses the previous ones",
            metrics.refused.clone(),
        );
        metrics
    }
}

fn clamp(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl HandlerMetrics {
    /// See [`Stopwatch::begin`]; none without telemetry.
    #[inline]
    pub(crate) fn stopwatch<'c>(
        &self,
        origin: CommandOrigin,
        context: impl FnOnce() -> &'c mut Context,
    ) -> Option<Box<Stopwatch>> {
        Some(Stopwatch::begin(self.observer.as_ref()?, origin, context))
    }

    pub(crate) fn record(&self, result: CommandResult<'_>, took: Duration) {
        match result {
            CommandResult::Done => self.done.inc(),
            CommandResult::Rejected(_) => self.rejected.inc(),
            CommandResult::Failed(_) | CommandResult::Dropped => self.failed.inc(),
        };
        self.duration.observe(took.as_secs_f64());
    }
}
