use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_journal::FillLevel;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

use crate::Node;
use crate::applications::ApplicationMetrics;
use crate::base::metrics::{Family, Metrics, gauge_value};
use crate::base::supervisor::WorkMetrics;
use crate::node::health::disk_space::free_disk_bytes;
use crate::node::health::memory::Memory;
use crate::node::health::processor::processor_seconds;

/// Returns the fill level of a table; none once the table no longer exists.
type Table = Box<dyn Fn() -> Option<FillLevel> + Send + Sync>;

/// The metrics that are read from the state of the node, each time that they are asked for.
pub(crate) struct Gauges {
    work: WorkMetrics,
    applied: Gauge,
    behind: Family<Gauge>,
    checkpointed: Family<Gauge>,
    view_size: Family<Gauge>,
    throttled: Family<Counter>,
    paused: Family<Gauge>,
    owned: Family<Gauge>,
    dead_letters: Family<Gauge>,
    subscriber_behind: Family<Gauge>,
    parked: Family<Gauge>,
    held: Family<Gauge>,
    held_most: Family<Gauge>,
    processor: Family<Counter<f64, AtomicU64>>,
    /// External tables.
    pub(crate) tables: Mutex<Vec<Table>>,
    /// Registered if the node has a data directory.
    disk_free: OnceLock<Gauge>,
    /// The resident memory and its limit. Registered if the system reports them.
    memory: OnceLock<[Gauge; 2]>,
    /// Registered if the log is on the disk of the node.
    slow_syncs: OnceLock<Family<Counter>>,
    /// Registered if the node has a certificate.
    certificate: OnceLock<CertificateMetrics>,
    /// Registered if the node has an import or an export.
    applications: OnceLock<ApplicationMetrics>,
}

struct CertificateMetrics {
    expires: Gauge,
    refused: Gauge,
}

impl Gauges {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let family = |name, help| metrics.add(name, help, None);
        Self {
            applied: metrics.add("applied_offset", "Effects applied on this node", None),
            behind: family("projection_behind", "Effects that a projection has not folded yet"),
            checkpointed: family(
                "projection_checkpointed_offset",
                "Offset of the last checkpoint of a projection: a start folds only the effects after it",
            ),
            view_size: metrics.add(
                "view_size",
                "Size of the last checkpoint of a projection, or of the files of a table",
                Some(Unit::Bytes),
            ),
            throttled: metrics.add(
                "table_throttled",
                "Commands that have waited or were rejected because a table was too far behind",
                None,
            ),
            paused: family(
                "subscriber_paused",
                "1 if a subscriber is paused because of a failed event",
            ),
            owned: family("subscriber_owned", "1 if this node delivers the events of a subscriber"),
            dead_letters: family(
                "subscriber_dead_letters",
                "Dead letters of a subscriber, as reported by its owner",
            ),
            subscriber_behind: family(
                "subscriber_behind",
                "Effects that a subscriber has not processed, or messages that an inbox has not taken, on its owner",
            ),
            parked: family(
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
            tables: Mutex::default(),
            disk_free: OnceLock::new(),
            memory: OnceLock::new(),
            slow_syncs: OnceLock::new(),
            certificate: OnceLock::new(),
            applications: OnceLock::new(),
        }
    }

    pub(crate) fn tables(&self) -> Vec<FillLevel> {
        let mut all = Vec::new();
        self.tables.lock().retain(|table| {
            let held = table();
            all.extend(held);
            held.is_some()
        });
        all
    }

    fn update_resources(&self, node: &Node) {
        for (name, bytes) in node.0.projections.sizes() {
            self.view_size.set(&[("kind", "projection"), ("name", name)], bytes);
        }
        for (name, bytes) in node.0.tables.sizes() {
            self.view_size.set(&[("kind", "table"), ("name", name)], bytes);
        }
        for (state, seconds) in processor_seconds(node) {
            let Some(seconds) = seconds else { continue };
            let counter = self.processor.get_or_create(&[("state", state)]);
            counter.inner().fetch_max(seconds.to_bits(), Ordering::Relaxed);
        }
        let Some(memory) = Memory::of(node) else { return };
        let add = |name, help| node.0.monitoring.metrics.add(name, help, Some(Unit::Bytes));
        let [resident, limit] = self.memory.get_or_init(|| {
            [
                add("memory_resident", "Resident memory of the process"),
                add(
                    "memory_limit",
                    "Memory limit of its container, or else the memory of the machine",
                ),
            ]
        });
        resident.set(gauge_value(memory.resident));
        limit.set(gauge_value(memory.limit));
    }

    pub(crate) fn text(&self, node: &Node) -> String {
        let metrics = &node.0.monitoring.metrics;
        self.applied.set(gauge_value(node.position().offset.0));
        self.work.update(&node.0.commands.node.supervisor, &node.health().findings);
        for projection in node.projections() {
            let name = &[("name", projection.name)];
            self.behind.set(name, projection.behind);
            if let Some(offset) = projection.checkpointed {
                self.checkpointed.set(name, offset.0);
            }
        }
        self.update_resources(node);
        for table in &node.0.tables.0 {
            self.throttled.raise_to(&[("name", table.definition.name)], table.gate.throttled());
        }
        for subscriber in node.subscribers() {
            let paused = matches!(subscriber.state, crate::SubscriberState::Paused { .. });
            let name = &[("name", subscriber.name)];
            self.paused.set(name, paused.into());
            self.owned.set(name, subscriber.is_owner.into());
            // Zero on other nodes, so that the values can be summed over the cluster.
            let known = |count: usize| if subscriber.is_owner { count as u64 } else { 0 };
            self.dead_letters.set(name, known(subscriber.dead_letters));
            self.subscriber_behind.set(name, subscriber.behind);
            self.parked.set(name, known(subscriber.parked));
        }
        for held in node.held() {
            let what = &[("what", held.what)];
            self.held.set(what, held.count as u64);
            if let Some(most) = held.most {
                self.held_most.set(what, most as u64);
            }
        }
        if let Some(bytes) = free_disk_bytes(node) {
            let add =
                || metrics.add("disk_free", "Free space for the data directory", Some(Unit::Bytes));
            self.disk_free.get_or_init(add).set(gauge_value(bytes));
        }
        for (threshold, count) in node.0.context.journal.slow_syncs() {
            let add = || metrics.add("disk_slow_syncs", "Syncs of the log that took long", None);
            let family = self.slow_syncs.get_or_init(add);
            family.raise_to(&[("at_least", &format!("{threshold:?}"))], count);
        }
        if let Some(certificate) =
            node.0.commands.node.peers.as_ref().and_then(|it| it.certificate())
        {
            let gauges = self.certificate.get_or_init(|| CertificateMetrics {
                expires: metrics.add("certificate_expires_in", "Time until this node's certificate expires", Some(Unit::Seconds)),
                refused: metrics.add(
                    "certificate_refused",
                    "1 if the newest TLS files cannot be loaded and the node still uses the previous ones",
                    None,
                ),
            });
            gauges.expires.set(gauge_value(certificate.valid_for.as_secs()));
            gauges.refused.set(i64::from(certificate.refused.is_some()));
        }
        if node.exports().has_calls() {
            let gauges = self.applications.get_or_init(|| ApplicationMetrics::new(metrics));
            gauges.update(&node.0.applications);
        }
        metrics.text(&*node.0.context.journal)
    }
}
