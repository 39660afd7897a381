//! The state that a node's saga callers, workers and operator methods share, and the metrics of sagas.

use std::sync::{Arc, OnceLock};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::hook::SagaHook;
use super::job_port::JobPort;
use super::operators::words::add_words_of_effect;
use super::start::local_start::LocalStarts;
use crate::base::metrics::{Family, FixedFamily, Metrics};
use crate::calls::Calls;
use crate::scheduler::Scheduler;

/// The state of sagas that lasts as long as the node runs.
///
/// State that is valid only while this node is the one that runs the sagas is in
/// [`ScheduledSagas`](super::ScheduledSagas).
pub(crate) struct SagaRuntime {
    pub(crate) scheduler: Arc<Scheduler>,
    /// Calls other applications, for the steps that run there.
    pub(crate) calls: Arc<Calls>,
    /// Injects faults. Set only in the test of a saga.
    pub(crate) hook: Option<Arc<dyn SagaHook>>,
    pub(super) jobs: Arc<dyn JobPort>,
    pub(super) metrics: SagaMetrics,
    /// New sagas that callers on this node have left in memory for their workers, which then need not load them.
    pub(super) local_starts: LocalStarts,
    /// The id of this build, as it is written into the record of each wait for an event. It is computed by the first
    /// call of [`build_of_waits`](super::waits::event_waits::build_of_waits).
    pub(super) build_of_waits: OnceLock<u64>,
}

/// The metrics of a node's sagas.
pub(super) struct SagaMetrics {
    /// The open sagas by command and state. Only the leader reports them, so the values can be summed over the cluster.
    pub(super) open: Family<Gauge>,
    /// The attempts at steps and compensations, by outcome.
    steps: FixedFamily<Counter>,
    /// The series `done` of `steps`. A lookup would cost each step 500 instructions.
    done_steps: OnceLock<Counter>,
}

impl SagaRuntime {
    pub(crate) fn new(
        calls: Arc<Calls>,
        jobs: Arc<dyn JobPort>,
        hook: Option<Arc<dyn SagaHook>>,
        metrics: &Metrics,
    ) -> Arc<Self> {
        if calls.scheduler.catalog.sagas().next().is_some() {
            calls.scheduler.journal().summarize_words(add_words_of_effect);
        }
        Arc::new(Self {
            scheduler: calls.scheduler.clone(),
            calls,
            hook,
            jobs,
            metrics: SagaMetrics {
                open: metrics.add("sagas", "Open sagas, as reported by the leader", None),
                steps: metrics.add("saga_steps", "Attempts at steps and compensations", None),
                done_steps: OnceLock::new(),
            },
            local_starts: LocalStarts::default(),
            build_of_waits: OnceLock::new(),
        })
    }
}

impl SagaMetrics {
    /// Counts one attempt at a step or a compensation.
    pub(super) fn count_step(&self, outcome: &'static str) {
        let series = || self.steps.get_or_create_owned(&[("outcome", outcome)]);
        if outcome == "done" {
            self.done_steps.get_or_init(series).inc();
        } else {
            series().inc();
        }
    }
}

catga_vocabulary::debug_struct!(SagaRuntime, |sagas| node: sagas.scheduler.node.name);
