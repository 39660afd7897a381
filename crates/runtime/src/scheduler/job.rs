//! The trait that each kind of job implements, and the constants that describe a kind to the scheduler.
//!
//! For example, the [`Queue`] of sends has the name `send`. When the pointer `catga.agenda/send/timer/…/reminder-17` is
//! due, the scheduler starts a worker for `reminder-17`, and that worker calls [`Job::run`].

use std::future::Ready;
use std::sync::Arc;

use catga_core::Fault;
use catga_host::BoxFuture;
use futures_util::future::Either;

use super::job_counts::JobCounts;
use super::limiter::Limiter;
use super::runner::Runner;
use super::supervision::Task;
use super::workers::Mailbox;
use crate::base::supervisor::WorkKind;
use crate::command::balance::Workload;
use crate::{Limits, Pausable};

/// One kind of job.
///
/// The scheduler drops the implementing value and makes a new one whenever the ownership of jobs changes. So the value
/// may cache state that is valid only while no other node runs these jobs.
pub(crate) trait Job: Send + Sync + 'static {
    /// The prefix of the pointers of these jobs, and the rules by which they are dispatched.
    fn queue() -> &'static Queue
    where
        Self: Sized;

    /// Returns the tasks that run beside the workers. It is called only if this node owns jobs of this kind.
    fn start<'a>(&'a self, runner: &'a Arc<Runner>) -> Background<'a>;

    /// Finds the command of the job `name`. It is called only if the job's pointer does not name the command.
    ///
    /// The scheduler needs the command because the jobs of one command share their [slots](super::slots).
    fn command_of<'a>(&'a self, name: &'a str) -> CommandOfJob<'a>;

    /// Runs the job of `mailbox`, and takes the handled pointers out of the mailbox.
    ///
    /// The worker calls this again after a fault, and as long as the mailbox has pointers.
    fn run<'a>(&'a self, mailbox: &'a Mailbox) -> BoxFuture<'a, Result<(), Fault>>;

    /// Adds all open jobs to `counts`, and sets their metrics. Only the leader counts, whichever node owns the jobs.
    fn count<'a>(&'a self, counts: &'a mut JobCounts) -> BoxFuture<'a, Result<(), Fault>>;

    /// Resets the shared state, such as metrics, that `start` and `count` have changed.
    ///
    /// It is called whenever an owner ends, even if that owner has called neither `start` nor `count`.
    fn stop(&self);

    /// The queue for the due pointers that have a limit of concurrency. With `None`, such limits are ignored.
    fn limiter(&self) -> Option<&dyn Limiter> {
        None
    }

    /// Drops the jobs that are cached in memory, since a [downtime](super::downtime) has changed their timers.
    fn clear_cache(&self) {}
}

/// Where the pointers of one kind of job are, and how the scheduler dispatches them.
pub(crate) struct Queue {
    /// The `KIND` in the keys of the [pointers](super::pointer), and the name of the tasks of the workers.
    pub(crate) name: &'static str,
    /// The prefixes of the records that [`Job::count`] reads. A change below one of them causes a new count.
    pub(crate) records: &'static [&'static str],
    /// The kind under which the supervisor reports the workers.
    pub(crate) work: WorkKind,
    /// The most workers that run at once.
    pub(crate) running_max: fn(&Limits) -> usize,
    /// Set if one node runs all jobs of this kind: the node that owns this workload. With `None`, each node that owns
    /// any jobs scans all pointers of this kind, and [`Job::run`] must skip the jobs of other nodes.
    pub(crate) workload: Option<Workload<'static>>,
    /// Set if an operator can pause the jobs of a command: the kind of such a pause.
    pub(crate) pausable: Option<Pausable>,
    /// True if a job can have a pending timer although it has no pointer on the journal's clock. For example, a saga
    /// has only a ready pointer while its steps run.
    pub(crate) has_inner_timers: bool,
    /// True if a running attempt, such as a delivery, can wait for the answer of such a job. Jobs of this kind then go
    /// on during a [drain](super::drain), as long as an attempt waits.
    pub(crate) is_awaited: bool,
}

/// The background tasks of one kind of job.
#[derive(Default)]
pub(crate) struct Background<'a> {
    /// The owner runs these tasks until the node drains. Wrap a task that can fail in
    /// [`supervise`](super::Scheduler::supervise).
    pub(crate) tasks: Vec<BoxFuture<'a, Option<()>>>,
    /// Makes the task that [awaited](Queue::is_awaited) jobs need in order to go on during a drain.
    pub(crate) in_drain: Option<Task<'a>>,
}

/// The future of [`Job::command_of`]. That method may be called for each due pointer, so an immediate answer is not
/// boxed.
pub(crate) type CommandOfJob<'a> = Either<Ready<String>, BoxFuture<'a, String>>;

/// Registers one kind of job with the scheduler. `State` is the node's long-lived state, from which each owner makes a
/// new [`Job`].
pub(crate) struct Registration<State> {
    /// Available without a [`Job`], since a starting node looks for pending timers before it has a `State`.
    pub(crate) queue: &'static Queue,
    pub(super) new_job: NewJob<State>,
}

/// Makes the [`Job`] for a new owner.
type NewJob<State> = Box<dyn Fn(&State) -> Box<dyn Job> + Send + Sync>;

impl<State: 'static> Registration<State> {
    pub(crate) fn of<J: Job>(new_job: fn(&State) -> J) -> Self {
        Self { queue: J::queue(), new_job: Box::new(move |state| Box::new(new_job(state))) }
    }
}
