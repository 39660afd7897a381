//! Lists the kinds of job that the scheduler runs, which are sends and sagas, and holds their state on a node.
//!
//! The scheduler itself names no kind of job. A new kind is registered in [`kinds`].

use std::sync::Arc;

use catga_host::Task;

use crate::SagaHook;
use crate::base::metrics::Metrics;
use crate::calls::{Calls, Links};
use crate::jobs::schedules::CheckedSchedule;
use crate::jobs::{SendJob, SendRuntime};
use crate::sagas::{SagaJob, SagaRuntime};
use crate::scheduler::Scheduler;
use crate::scheduler::job::{Queue, Registration};
use crate::subscribers::is_failure_wanted;

/// All kinds of job. A draining node waits for the workers of each kind in this order.
///
/// If jobs of one kind can wait for jobs of another, the waiting kind must come first, so that the other is still
/// running meanwhile. For example, a send may wait for a saga, so sends come before sagas.
fn kinds() -> [Registration<Jobs>; 2] {
    [
        Registration::of(|jobs: &Jobs| SendJob::new(&jobs.sends)),
        Registration::of(|jobs: &Jobs| SagaJob::new(&jobs.sagas)),
    ]
}

/// The scheduler of a node, and the features that are built on it.
#[derive(Clone)]
pub(crate) struct Jobs {
    pub(crate) scheduler: Arc<Scheduler>,
    /// The links to other applications, through which sends and the steps of sagas call imported commands.
    pub(crate) calls: Arc<Calls>,
    pub(crate) sends: Arc<SendRuntime>,
    pub(crate) sagas: Arc<SagaRuntime>,
}

impl Jobs {
    pub(super) fn new(
        scheduler: Arc<Scheduler>,
        links: Links,
        schedules: Vec<CheckedSchedule>,
        saga_hook: Option<Arc<dyn SagaHook>>,
        metrics: &Metrics,
    ) -> Self {
        let calls = Calls::new(scheduler.clone(), links);
        let sends = SendRuntime::new(calls.clone(), schedules, is_failure_wanted, metrics);
        let sagas = SagaRuntime::new(calls.clone(), sends.clone(), saga_hook, metrics);
        Self { scheduler, calls, sends, sagas }
    }

    /// The queues of all kinds of job.
    pub(super) fn queues() -> Vec<&'static Queue> {
        kinds().iter().map(|kind| kind.queue).collect()
    }

    /// Starts the scheduler's task. It runs jobs only while this node is the one in the cluster that is to run them.
    pub(super) fn spawn_scheduler(&self) -> Task {
        let jobs = self.clone();
        let run = async move { jobs.scheduler.run(&kinds(), &jobs).await };
        self.scheduler.node.host.spawn("agenda", Box::pin(run))
    }
}
