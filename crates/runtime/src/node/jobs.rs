//! Registers the kinds of job with the scheduler, and holds the state that their features keep on a node.

use std::sync::Arc;

use catga_host::Task;

use crate::SagaHook;
use crate::base::metrics::Metrics;
use crate::calls::{Calls, Links};
use crate::sagas::{SagaJob, SagaRuntime};
use crate::scheduler::Scheduler;
use crate::scheduler::job::{Queue, Registration};
use crate::sends::schedules::CheckedSchedule;
use crate::sends::{SendJob, SendRuntime};

/// All kinds of job. A draining node waits for their workers in this order, so a kind precedes those that it awaits.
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
        let sends = SendRuntime::new(calls.clone(), schedules, metrics);
        let sagas = SagaRuntime::new(calls.clone(), sends.clone(), saga_hook, metrics);
        Self { scheduler, calls, sends, sagas }
    }

    /// The queues of all kinds of job.
    pub(super) fn queues() -> Vec<&'static Queue> {
        kinds().iter().map(|kind| kind.queue).collect()
    }

    /// Starts the task that runs jobs whenever this node owns them.
    pub(super) fn spawn_scheduler(&self) -> Task {
        let jobs = self.clone();
        let run = async move { jobs.scheduler.run(&kinds(), &jobs).await };
        self.scheduler.node.host.spawn("agenda", Box::pin(run))
    }
}
