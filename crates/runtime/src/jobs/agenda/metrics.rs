use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Unit;

use crate::base::metrics::Metrics;

type Label<V = &'static str> = (&'static str, V);

/// Only the leader reports jobs, so that the values can be summed over the cluster.
#[derive(Debug)]
pub(crate) struct AgendaMetrics {
    pub(super) sagas: Family<[Label<String>; 2], Gauge>,
    pub(super) sends: Family<[Label; 1], Gauge>,
    pub(super) late: Histogram,
    steps: Family<[Label; 1], Counter>,
    send_attempts: Family<[Label; 1], Counter>,
}

impl AgendaMetrics {
    pub(super) fn register(node: &Metrics) -> Self {
        let metrics = Self {
            sagas: Family::default(),
            sends: Family::default(),
            // From 1 ms to 9 minutes.
            late: Histogram::new(exponential_buckets(1e-3, 2.0, 20)),
            steps: Family::default(),
            send_attempts: Family::default(),
        };
        let Self { sagas, sends, late, steps, send_attempts } = &metrics;
        node.register(|registry| {
            registry.register("sagas", "Open sagas, as reported by the leader", sagas.clone());
            registry.register(
                "sends",
                "Sends that have not run, as reported by the leader",
                sends.clone(),
            );
            registry.register("saga_steps", "Attempts at steps and compensations", steps.clone());
            registry.register("send_attempts", "Attempts at sends", send_attempts.clone());
            let help = "Time from when a timer or a delayed send was due until it started";
            registry.register_with_unit("agenda_late", help, Unit::Seconds, late.clone());
        });
        metrics
    }

    pub(crate) fn count_step(&self, outcome: &'static str) {
        self.steps.get_or_create(&[("outcome", outcome)]).inc();
    }

    pub(crate) fn count_send(&self, outcome: &'static str) {
        self.send_attempts.get_or_create(&[("outcome", outcome)]).inc();
    }
}
