//! The metrics of calls to external systems, such as `outside_attempts`. Each has the name of the system as a label.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::base::metrics::{Family, labels};

/// The metrics of all systems that a node calls.
#[derive(Debug, Default)]
pub(super) struct MetricFamilies {
    attempts: Family<Counter>,
    rejected: Family<Counter>,
    breaker_open: Family<Gauge>,
    waiting: Family<Gauge>,
}

/// The metrics of one system. The first three count attempts, and the `rejected_by_` counters count calls that a
/// protection has refused.
#[derive(Debug)]
pub(super) struct DependencyMetrics {
    pub(super) succeeded: Counter,
    pub(super) failed: Counter,
    pub(super) timed_out: Counter,
    pub(super) rejected_by_breaker: Counter,
    pub(super) rejected_by_rate: Counter,
    pub(super) rejected_by_concurrency: Counter,
    /// 1 while the circuit breaker is open, and otherwise 0.
    pub(super) breaker_open: Gauge,
    /// The number of calls that wait at the concurrency limit. This gauge is more than a metric: `Dependency::acquire`
    /// reads it to decide whether the queue is full.
    pub(super) waiting: Gauge,
}

impl MetricFamilies {
    /// The metrics with the label of the system `name`.
    pub(super) fn of_system(&self, name: &'static str) -> DependencyMetrics {
        let name_label = ("name", name);
        let attempts = |outcome| {
            self.attempts.get_or_create_owned(&labels(&[name_label, ("outcome", outcome)]))
        };
        let rejected =
            |reason| self.rejected.get_or_create_owned(&labels(&[name_label, ("reason", reason)]));
        DependencyMetrics {
            succeeded: attempts("ok"),
            failed: attempts("error"),
            timed_out: attempts("timeout"),
            rejected_by_breaker: rejected("breaker"),
            rejected_by_rate: rejected("rate"),
            rejected_by_concurrency: rejected("concurrency"),
            breaker_open: self.breaker_open.get_or_create_owned(&labels(&[name_label])),
            waiting: self.waiting.get_or_create_owned(&labels(&[name_label])),
        }
    }

    /// Adds the families to the metrics of the node.
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Attempts to call another system";
        registry.register("outside_attempts", help, self.attempts.clone());
        let help = "Calls of another system that were not made";
        registry.register("outside_rejected", help, self.rejected.clone());
        let help = "1 while the circuit breaker of another system is open";
        registry.register("outside_breaker_open", help, self.breaker_open.clone());
        let help = "Calls of another system that wait at its concurrency limit";
        registry.register("outside_waiting", help, self.waiting.clone());
    }
}
