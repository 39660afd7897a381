//! The metrics that describe the current state of a node, such as the lag of each projection and the free disk space.
//!
//! Other metrics are counted as things happen. The values here are instead read from the node for each scrape, in
//! [`Gauges::text`], so they cost nothing between two scrapes.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_journal::FillLevel;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

use crate::applications::ApplicationMetrics;
use crate::base::metrics::{
    Family, FixedFamily, Metrics, PageFormat, gauge_value, raise_counter, set_gauge,
};
use crate::base::supervisor::WorkMetrics;
use crate::node::health::disk_space::free_disk_bytes;
use crate::node::health::memory::ProcessMemory;
use crate::node::health::processor::ProcessorSeconds;
use crate::{Node, SubscriberState};

/// Returns the fill level of a bounded table outside the node, such as the connections of a server; `None` once the
/// table no longer exists.
type ExternalTable = Box<dyn Fn() -> Option<FillLevel> + Send + Sync>;

/// The metrics that are read from the state of the node for each scrape. The help texts in [`new`](Self::new) say what
/// each one measures.
pub(crate) struct Gauges {
    work: WorkMetrics,
    applied: Gauge,
    projection_behind: Family<Gauge>,
    projection_checkpointed: Family<Gauge>,
    view_size: Family<Gauge>,
    table_throttled: Family<Counter>,
    subscriber_paused: Family<Gauge>,
    subscriber_owned: Family<Gauge>,
    subscriber_dead_letters: Family<Gauge>,
    subscriber_behind: Family<Gauge>,
    subscriber_backlog_age: Family<Gauge>,
    subscriber_parked: Family<Gauge>,
    held: Family<Gauge>,
    held_most: Family<Gauge>,
    processor: FixedFamily<Counter<f64, AtomicU64>>,
    /// The bounded tables that were added by [`Node::register_table`].
    external_tables: Mutex<Vec<ExternalTable>>,

    // Not every node has the following metrics. Each is registered at the first scrape that has a value for it.
    /// Registered if the node has a data directory.
    disk_free: OnceLock<Gauge>,
    /// Registered if the operating system reports the memory of the process.
    memory: OnceLock<MemoryMetrics>,
    /// Registered if the log is on the disk of the node.
    slow_syncs: OnceLock<Family<Counter>>,
    /// Registered if the node has a certificate.
    certificate: OnceLock<CertificateMetrics>,
    /// Registered if the node has an import or an export.
    applications: OnceLock<ApplicationMetrics>,
}

/// The resident memory of the process, and its limit.
struct MemoryMetrics {
    resident: Gauge,
    limit: Gauge,
}

/// The state of the certificate with which this node connects to its peers.
struct CertificateMetrics {
    expires: Gauge,
    refused: Gauge,
}

impl Gauges {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let family = |name, help| metrics.add(name, help, None);
        Self {
            applied: metrics.add("applied_offset", "Effects applied on this node", None),
            projection_behind: family(
                "projection_behind",
                "Effects that a projection has not folded yet",
            ),
            projection_checkpointed: family(
                "projection_checkpointed_offset",
                "Offset of the last checkpoint of a projection: a start folds only the effects after it",
            ),
            view_size: metrics.add(
                "view_size",
                "Size of the last checkpoint of a projection, or of the files of a table or of indexes",
                Some(Unit::Bytes),
            ),
            table_throttled: metrics.add(
                "table_throttled",
                "Commands that have waited or were rejected because a table was too far behind",
                None,
            ),
            subscriber_paused: family(
                "subscriber_paused",
                "1 if a subscriber is paused because of a failed event",
            ),
            subscriber_owned: family(
                "subscriber_owned",
                "1 if this node delivers the events of a subscriber",
            ),
            subscriber_dead_letters: family(
                "subscriber_dead_letters",
                "Dead letters of a subscriber, as reported by its owner",
            ),
            subscriber_behind: family(
                "subscriber_behind",
                "Effects that a subscriber has not processed, or messages that an inbox has not taken, on its owner",
            ),
            subscriber_backlog_age: metrics.add(
                "subscriber_backlog_age",
                "Time for which the oldest event or row of a subscriber or a bridge has waited, on its owner",
                Some(Unit::Seconds),
            ),
            subscriber_parked: family(
                "subscriber_parked",
                "Events that wait behind the dead letters of a subscriber, as reported by its owner",
            ),
            held: family("held", "Entries in each bounded table or queue of the node"),
            held_most: family("held_most", "Limits of the bounded tables and queues of the node"),
            processor: metrics.add(
                "processor",
                "Processor time, used or waited for",
                Some(Unit::Seconds),
            ),
            work: metrics.register(WorkMetrics::new),
            external_tables: Mutex::default(),
            disk_free: OnceLock::new(),
            memory: OnceLock::new(),
            slow_syncs: OnceLock::new(),
            certificate: OnceLock::new(),
            applications: OnceLock::new(),
        }
    }

    pub(super) fn add_external_table(&self, table: ExternalTable) {
        self.external_tables.lock().push(table);
    }

    /// Returns the fill levels of the external tables, and forgets the tables that no longer exist.
    pub(super) fn external_fill_levels(&self) -> Vec<FillLevel> {
        let mut levels = Vec::new();
        self.external_tables.lock().retain(|read_level| {
            let Some(level) = read_level() else { return false };
            levels.push(level);
            true
        });
        levels
    }

    /// Reads the current values from `node`, and returns all metrics of the node.
    pub(super) fn text(&self, node: &Node, format: PageFormat) -> String {
        self.applied.set(gauge_value(node.position().offset.0));
        self.work.update(&node.0.context.supervisor, &node.health().findings);
        self.update_views(node);
        self.update_processor(node);
        self.update_memory(node);
        self.update_subscribers(node);
        node.0.scheduling.jobs.update_backlog_metrics();
        self.update_fill_levels(node);
        self.update_disk(node);
        self.update_certificate(node);

        let metrics = &node.0.monitoring.metrics;
        if node.exports().has_calls() {
            let gauges = self.applications.get_or_init(|| ApplicationMetrics::new(metrics));
            gauges.update(&node.0.applications);
        }
        metrics.text(&*node.0.context.journal, format)
    }

    fn update_views(&self, node: &Node) {
        for projection in node.projections() {
            let labels = &[("name", projection.name)];
            set_gauge(&self.projection_behind, labels, projection.behind);
            if let Some(offset) = projection.checkpointed {
                set_gauge(&self.projection_checkpointed, labels, offset.0);
            }
        }

        for (name, bytes) in node.0.projections.sizes() {
            set_gauge(&self.view_size, &[("kind", "projection"), ("name", name)], bytes);
        }
        for indexer in &node.0.indexers.0 {
            set_gauge(
                &self.view_size,
                &[("kind", "indexes"), ("name", indexer.name())],
                indexer.bytes(),
            );
        }
        for (name, bytes) in node.0.tables.sizes() {
            set_gauge(&self.view_size, &[("kind", "table"), ("name", name)], bytes);
        }

        for table in &node.0.tables.0 {
            let labels = &[("name", table.definition.name)];
            raise_counter(&self.table_throttled, labels, table.gate.throttled());
        }
    }

    fn update_processor(&self, node: &Node) {
        let ProcessorSeconds { used, waiting } = ProcessorSeconds::of(node);
        for (state, seconds) in [("used", used), ("waiting", waiting)] {
            let Some(seconds) = seconds else { continue };
            let counter = self.processor.get_or_create(&[("state", state)]);
            // A counter must never fall, even if two scrapes race. The counter stores the bits of an `f64`, and the
            // bits of non-negative floats have the same order as their values.
            counter.inner().fetch_max(seconds.to_bits(), Ordering::Relaxed);
        }
    }

    fn update_memory(&self, node: &Node) {
        let Some(memory) = ProcessMemory::of(node) else { return };
        let add = |name, help| node.0.monitoring.metrics.add(name, help, Some(Unit::Bytes));
        let gauges = self.memory.get_or_init(|| MemoryMetrics {
            resident: add("memory_resident", "Resident memory of the process"),
            limit: add(
                "memory_limit",
                "Memory limit of its container, or else the memory of the machine",
            ),
        });
        gauges.resident.set(gauge_value(memory.resident));
        gauges.limit.set(gauge_value(memory.limit));
    }

    fn update_subscribers(&self, node: &Node) {
        for subscriber in node.subscribers() {
            let labels = &[("name", subscriber.name)];
            let is_paused = matches!(subscriber.state, SubscriberState::Paused { .. });
            set_gauge(&self.subscriber_paused, labels, is_paused.into());
            set_gauge(&self.subscriber_owned, labels, subscriber.is_owner.into());
            set_gauge(&self.subscriber_behind, labels, subscriber.behind);
            let age = subscriber.backlog_age.unwrap_or_default();
            set_gauge(&self.subscriber_backlog_age, labels, age.as_secs());

            // Only the node that runs the subscriber reports these counts, so that their sum over the cluster is right.
            let if_owner = |count: usize| if subscriber.is_owner { count as u64 } else { 0 };
            set_gauge(&self.subscriber_dead_letters, labels, if_owner(subscriber.dead_letters));
            set_gauge(&self.subscriber_parked, labels, if_owner(subscriber.parked));
        }
    }

    fn update_fill_levels(&self, node: &Node) {
        for level in node.held() {
            let labels = &[("what", level.what)];
            set_gauge(&self.held, labels, level.count as u64);
            if let Some(most) = level.most {
                set_gauge(&self.held_most, labels, most as u64);
            }
        }
    }

    fn update_disk(&self, node: &Node) {
        let metrics = &node.0.monitoring.metrics;
        if let Some(bytes) = free_disk_bytes(node) {
            let add =
                || metrics.add("disk_free", "Free space for the data directory", Some(Unit::Bytes));
            self.disk_free.get_or_init(add).set(gauge_value(bytes));
        }

        for (threshold, count) in node.0.context.journal.slow_syncs() {
            let add = || metrics.add("disk_slow_syncs", "Syncs of the log that took long", None);
            let family = self.slow_syncs.get_or_init(add);
            raise_counter(family, &[("at_least", &format!("{threshold:?}"))], count);
        }
    }

    fn update_certificate(&self, node: &Node) {
        let Some(peers) = &node.0.context.peers else { return };
        let Some(certificate) = peers.certificate() else { return };
        let metrics = &node.0.monitoring.metrics;
        let gauges = self.certificate.get_or_init(|| CertificateMetrics::new(metrics));
        gauges.expires.set(gauge_value(certificate.valid_for.as_secs()));
        gauges.refused.set(i64::from(certificate.refused.is_some()));
    }
}

impl CertificateMetrics {
    fn new(metrics: &Metrics) -> Self {
        let expires = metrics.add(
            "certificate_expires_in",
            "Time until this node's certificate expires",
            Some(Unit::Seconds),
        );
        let refused = metrics.add(
            "certificate_refused",
            "1 if the newest TLS files cannot be loaded and the node still uses the previous ones",
            None,
        );
        Self { expires, refused }
    }
}
