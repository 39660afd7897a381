//! Lists the kinds of work that the scheduler runs, which are jobs and sagas, and holds their state on a node.
//!
//! The scheduler itself names no kind of work. A new kind is registered in [`kinds`].

use std::sync::Arc;

use catga_host::Task;

use crate::SagaHook;
use crate::base::metrics::Metrics;
use crate::calls::{Calls, Links};
use crate::jobs::schedules::CheckedSchedule;
use crate::jobs::{JobRuntime, ScheduledJobs};
use crate::sagas::{SagaRuntime, ScheduledSagas};
use crate::scheduler::scheduled_work::{Queue, Registration};
use crate::scheduler::{Scheduler, owner};
use crate::subscribers::{is_failure_wanted, watch_taken_events};

/// All kinds of work. A draining node waits for the workers of each kind in this order.
///
/// If work items of one kind can wait for items of another, the waiting kind must come first, so that the other is
/// still running meanwhile. For example, a job may wait for a saga, so jobs come before sagas.
fn kinds() -> [Registration<Scheduling>; 2] {
    [
        Registration::of(|scheduling: &Scheduling| ScheduledJobs::new(&scheduling.jobs)),
        Registration::of(|scheduling: &Scheduling| ScheduledSagas::new(&scheduling.sagas)),
    ]
}

/// The scheduler of a node, and the features that are built on it.
#[derive(Clone)]
pub(crate) struct Scheduling {
    pub(crate) scheduler: Arc<Scheduler>,
    /// The links to other applications, through which jobs and the steps of sagas call imported commands.
    pub(crate) calls: Arc<Calls>,
    pub(crate) jobs: Arc<JobRuntime>,
    pub(crate) sagas: Arc<SagaRuntime>,
}

impl Scheduling {
    pub(super) fn new(
        scheduler: Arc<Scheduler>,
        links: Links,
        schedules: Vec<CheckedSchedule>,
        saga_hook: Option<Arc<dyn SagaHook>>,
        metrics: &Metrics,
    ) -> Self {
        let calls = Calls::new(scheduler.clone(), links);
        let taken_events = watch_taken_events(&*scheduler.node.journal);
        let jobs =
            JobRuntime::new(calls.clone(), schedules, is_failure_wanted, taken_events, metrics);
        let sagas = SagaRuntime::new(calls.clone(), jobs.clone(), saga_hook, metrics);
        Self { scheduler, calls, jobs, sagas }
    }

    /// The queues of all kinds of work.
    pub(super) fn queues() -> Vec<&'static Queue> {
        kinds().iter().map(|kind| kind.queue).collect()
    }

    /// Starts the scheduler's task. It runs work items only while this node is the one in the cluster that is to run
    /// them.
    pub(super) fn spawn_scheduler(&self) -> Task {
        let scheduling = self.clone();
        let run = async move { owner::run(&scheduling.scheduler, &kinds(), &scheduling).await };
        self.scheduler.node.host.spawn("agenda", Box::pin(run))
    }
}
