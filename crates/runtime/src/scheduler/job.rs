//! The trait that each kind of job implements, and the constants that describe a kind to the scheduler.
//!
//! A *pointer* is a small record whose key says when a job is due. For example, the [`Queue`] of sends has the name
//! `send`. When the pointer `catga.agenda/send/timer/…/reminder-17` is due, the scheduler starts a worker for
//! `reminder-17`, and that worker calls [`Job::run`].
//!
//! # Adding a kind of job
//!
//! Give the kind a folder of its own, implement [`Job`], and register it in `kinds` of `node/jobs.rs`. The scheduler
//! then finds the due jobs, limits how many run at once, repeats `run` after a fault, and waits for the workers at a
//! shutdown. Follow these rules:
//!
//! - Keep the records below `catga.agenda/`, where a follower may write without a handler.
//! - Write the record of a job and its pointer, from `Queue::pointer`, in one effect, on condition that the record is
//!   unchanged. `run` commits with `Scheduler::commit`. Any node can use `Commands::request_writes`.
//! - Run the program's code through the `Work` of the mailbox, so that the supervisor counts the attempt.
//!
//! | if the job | it also needs |
//! |---|---|
//! | has a handle for programs | an accessor in `node/features.rs` |
//! | is staged in a `Tx` | a rule in `command/effect.rs` that adds its records |
//! | has code that only some nodes have | a `Workload`, and a list in the node's announcement |

use std::future::Ready;
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::Fault;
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
/// Whenever the ownership of jobs changes (for example, with a new leader), the scheduler drops its `Job` and makes a
/// new one. So a `Job` may cache state that is valid only while no other node runs these jobs. The period in which one
/// `Job` lives is called an [owner](super::owner).
pub(crate) trait Job: Send + Sync + 'static {
    /// Says where the pointers of these jobs are stored, and by which rules they are dispatched.
    fn queue() -> &'static Queue
    where
        Self: Sized;

    /// Returns the tasks that run beside the workers. It is called only if this node owns jobs of this kind.
    fn start<'a>(&'a self, runner: &'a Arc<Runner>) -> Background<'a>;

    /// Finds the command of the job `name`. It is called only if the job's pointer does not name the command.
    ///
    /// The scheduler needs the command because the jobs of one command share their [slots](super::slots).
    fn command_of<'a>(&'a self, name: &'a str) -> CommandOfJob<'a>;

    /// Runs one job. `mailbox` has the job's name and its due pointers; this method takes out the pointers that it
    /// handles.
    ///
    /// The worker calls this again after a fault, and as long as the mailbox has pointers.
    fn run<'a>(
        &'a self,
        runner: &'a Runner,
        mailbox: &'a Mailbox,
    ) -> BoxFuture<'a, Result<(), Fault>>;

    /// Adds all open jobs to `counts`, and sets their metrics. Only the leader counts, whichever node owns the jobs.
    fn count<'a>(&'a self, counts: &'a mut JobCounts) -> BoxFuture<'a, Result<(), Fault>>;

    /// Resets the shared state, such as metrics, that `start` and `count` have changed.
    ///
    /// It is called whenever an owner ends, even if that owner has called neither `start` nor `count`.
    fn stop(&self);

    /// The queue for due jobs that have a concurrency limit, such as "two at once for each customer". With `None`, such
    /// limits are ignored.
    fn limiter(&self) -> Option<&dyn Limiter> {
        None
    }

    /// Drops the jobs that are cached in memory, since a [downtime](super::downtime) has changed their timers.
    fn clear_cache(&self) {}
}

/// Where the pointers of one kind of job are, and how the scheduler dispatches them.
pub(crate) struct Queue {
    /// The name of the kind, such as `send`. It is the `KIND` in [pointer](super::pointer) keys, and the name of each
    /// worker task.
    pub(crate) name: &'static str,
    /// The prefixes of the records that [`Job::count`] reads. When such a record changes, the jobs are counted again.
    pub(crate) records: &'static [&'static str],
    /// The kind under which the supervisor reports the workers.
    pub(crate) work: WorkKind,
    /// The most workers that run at once.
    pub(crate) running_max: fn(&Limits) -> usize,
    /// Set if one node runs all jobs of this kind: the node that owns this workload. With `None`, each node that owns
    /// any jobs scans all pointers of this kind, and [`Job::run`] must skip the jobs of other nodes.
    pub(crate) workload: Option<Workload<'static>>,
    /// The kind of pause with which an operator can stop one command's jobs; `None` if these jobs cannot be paused.
    pub(crate) pausable: Option<Pausable>,
    /// True if a job can have a pending timer without a pointer for it. Normally a timer has a pointer on
    /// `Clock::Journal`. But while a saga's steps run, its only pointer is on `Clock::Ready` (due at once), even if the
    /// saga has a timer too.
    pub(crate) has_inner_timers: bool,
    /// True if other background work, such as a subscriber's delivery, can call a job of this kind and wait for its
    /// answer, as with sagas. Such jobs keep running during a [drain](super::drain) at shutdown, as long as that work
    /// waits for one.
    pub(crate) is_awaited: bool,
}

/// The background tasks of one kind of job.
#[derive(Default)]
pub(crate) struct Background<'a> {
    /// The owner runs these tasks until the node drains. Wrap a task that can fail in
    /// [`supervise`](super::Scheduler::supervise).
    pub(crate) tasks: Vec<BoxFuture<'a, Option<()>>>,
    /// Makes the task that runs in place of `tasks` during a drain, so that [awaited](Queue::is_awaited) jobs can go
    /// on.
    pub(crate) in_drain: Option<Task<'a>>,
}

/// The future of [`Job::command_of`]. That method may be called for each due pointer, so an immediate answer is not
/// boxed.
pub(crate) type CommandOfJob<'a> = Either<Ready<String>, BoxFuture<'a, String>>;

/// Registers one kind of job with the scheduler. `State` is the node's long-lived state, from which each owner makes a
/// new [`Job`].
pub(crate) struct Registration<State> {
    /// The same as [`Job::queue`]. It is stored here because a starting node looks for pending timers before it has the
    /// `State` to make a [`Job`].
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
