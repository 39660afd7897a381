//! Holds the state that the callers, the workers and the operators of sagas share on one node, and the sagas' metrics.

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

/// The state of sagas that lasts as long as the node runs.
///
/// What is valid only while this node owns the sagas is in [`SagaJob`](super::SagaJob).
pub(crate) struct SagaRuntime {
    pub(crate) scheduler: Arc<Scheduler>,
    /// Calls other applications, for the steps that run there.
    pub(crate) calls: Arc<Calls>,
    /// Injects faults. Set only in the test of a saga.
    pub(crate) hook: Option<Arc<dyn SagaHook>>,
    pub(super) sends: Arc<dyn SendPort>,
    pub(super) metrics: SagaMetrics,
    /// The new sagas that callers on this node have offered to their workers.
    pub(super) local_starts: LocalStarts,
    /// Keeps several child sagas from repeating the same costly check for a dropped event.
    pub(super) long_checks: LongChecks,
    /// The id of this build in the records of waits. It is computed at the first call of
    /// [`build_of_waits`](super::waits::event_waits::build_of_waits).
    pub(super) build_of_waits: OnceLock<u64>,
}

/// The metrics of a node's sagas.
pub(super) struct SagaMetrics {
    /// The open sagas by command and state. Only the leader reports them, so the values can be summed over the cluster.
    pub(super) open: Family<Gauge>,
    /// The attempts at steps and compensations, by outcome.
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
    /// Counts one attempt at a step or a compensation.
    pub(super) fn count_step(&self, outcome: &'static str) {
        self.steps.get_or_create(&[("outcome", outcome)]).inc();
    }
}

catga_core::debug_struct!(SagaRuntime, |sagas| node: sagas.scheduler.node.name);
