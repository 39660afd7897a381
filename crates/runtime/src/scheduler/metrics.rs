use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Unit;

use crate::base::metrics::{Family, Metrics};

/// Only the leader reports jobs, so that the values can be summed over the cluster.
#[derive(Debug)]
pub(crate) struct SchedulerMetrics {
    pub(super) sagas: Family<Gauge>,
    pub(crate) sends: Family<Gauge>,
    pub(super) late: Histogram,
    pub(crate) joined_sagas: Counter,
    steps: Family<Counter>,
    send_attempts: Family<Counter>,
}

impl SchedulerMetrics {
    pub(super) fn register(node: &Metrics) -> Self {
        let metrics = Self {
            sagas: node.add("sagas", "Open sagas, as reported by the leader", None),
            sends: node.add("sends", "Sends that have not run, as reported by the leader", None),
            steps: node.add("saga_steps", "Attempts at steps and compensations", None),
            send_attempts: node.add("send_attempts", "Attempts at sends", None),
            joined_sagas: node.add("sagas_joined", "Sends whose key has a saga already", None),
            // From 1 ms to 9 minutes.
            late: Histogram::new(exponential_buckets(1e-3, 2.0, 20)),
        };
        let help = "Time from when a timer or a delayed send was due until it started";
        let late = metrics.late.clone();
        node.register(|it| it.register_with_unit("agenda_late", help, Unit::Seconds, late));
        metrics
    }

    pub(crate) fn count_step(&self, outcome: &'static str) {
        self.steps.get_or_create(&[("outcome", outcome)]).inc();
    }

    pub(crate) fn count_send(&self, outcome: &'static str) {
        self.send_attempts.get_or_create(&[("outcome", outcome)]).inc();
    }
}
