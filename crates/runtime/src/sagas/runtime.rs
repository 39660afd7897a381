//! What the callers, the workers and the operators of sagas share on one node, for as long as the node runs.

use std::sync::{Arc, OnceLock};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::hook::SagaHook;
use super::send_port::SendPort;
use super::start::local_start::LocalStarts;
use super::waits::dropped_children::LongChecks;
use crate::base::metrics::{Family, Metrics};
use crate::calls::Calls;
use crate::scheduler::Scheduler;

/// The state of a node's sagas that outlives a change of their owner. A [`SagaJob`](super::SagaJob) has the rest.
pub(crate) struct SagaRuntime {
    pub(crate) scheduler: Arc<Scheduler>,
    /// For the steps that other applications run.
    pub(crate) calls: Arc<Calls>,
    /// Set only in the test of a saga.
    pub(crate) hook: Option<Arc<dyn SagaHook>>,
    pub(super) sends: Arc<dyn SendPort>,
    pub(super) metrics: SagaMetrics,
    pub(super) local_starts: LocalStarts,
    pub(super) long_checks: LongChecks,
    /// Set when a wait for an event first needs it.
    pub(super) build_of_waits: OnceLock<u64>,
}

pub(super) struct SagaMetrics {
    /// Only the leader reports open sagas, so that the values can be summed over the cluster.
    pub(super) open: Family<Gauge>,
    steps: Family<Counter>,
}

impl SagaRuntime {
    pub(crate) fn new(
        calls: Arc<Calls>,
        sends: Arc<dyn SendPort>,
        hook: Option<Arc<dyn SagaHook>>,
        metrics: &Metrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            scheduler: calls.scheduler.clone(),
            calls,
            hook,
            sends,
            metrics: SagaMetrics {
                open: metrics.add("sagas", "Open sagas, as reported by the leader", None),
                steps: metrics.add("saga_steps", "Attempts at steps and compensations", None),
            },
            local_starts: LocalStarts::default(),
            long_checks: LongChecks::default(),
            build_of_waits: OnceLock::new(),
        })
    }
}

impl SagaMetrics {
    pub(super) fn count_step(&self, outcome: &'static str) {
        self.steps.get_or_create(&[("outcome", outcome)]).inc();
    }
}

catga_core::debug_struct!(SagaRuntime, |sagas| node: sagas.scheduler.node.name);
