//! The trait that each kind of work implements, and the constants that describe a kind to the scheduler.
//!
//! A *pointer* is a small record whose key says when a work item is due. For example, the [`Queue`] of jobs has the
//! name `send`. When the pointer `catga.agenda/send/timer/…/reminder-17` is due, the scheduler starts a worker for
//! `reminder-17`, and that worker calls [`ScheduledWork::run`].
//!
//! # Adding a kind of work
//!
//! Give the kind a folder of its own, implement [`ScheduledWork`], and register it in `kinds` of `node/scheduling.rs`.
//! The scheduler then finds the due items, limits how many run at once, repeats `run` after a fault, and waits for the
//! workers at a shutdown. Follow these rules:
//!
//! - Keep the records below `catga.agenda/`, where a follower may write without a handler.
//! - Write the record of an item and its pointer, from `Queue::pointer`, in one effect, on condition that the record is
//!   unchanged. `run` commits with `Scheduler::commit`. Any node can use `Commands::request_writes`.
//! - Run the program's code through the `Work` of the mailbox, so that the supervisor counts the attempt.
//!
//! | if the item | it also needs |
//! |---|---|
//! | has a handle for programs | an accessor in `node/features.rs` |
//! | is staged in a `Tx` | a rule in `command/effect.rs` that adds its records |
//! | has code that only some nodes have | a `Workload`, and a list in the node's announcement |

use std::future::Ready;
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::Fault;
use futures_util::future::Either;

use super::Task;
use super::limiter::Limiter;
use super::runner::Runner;
use super::work_counts::WorkCounts;
use super::workers::Mailbox;
use crate::base::supervisor::WorkKind;
use crate::command::balance::Workload;
use crate::{Limits, Pausable};

/// One kind of work.
///
/// Whenever the ownership of scheduled work changes (for example, with a new leader), the scheduler drops its
/// `ScheduledWork` and makes a new one. So a `ScheduledWork` may cache state that is valid only while no other node
/// runs these work items. The period in which one `ScheduledWork` lives is called an [owner](super::owner).
pub(crate) trait ScheduledWork: Send + Sync + 'static {
    /// Says where the pointers of these work items are stored, and by which rules they are dispatched.
    fn queue() -> &'static Queue
    where
        Self: Sized;

    /// Returns the tasks that run beside the workers. It is called only if this node owns scheduled work of this kind.
    fn start<'a>(&'a self, runner: &'a Arc<Runner>) -> Background<'a>;

    /// Finds the command of the work item `name`. It is called only if the item's pointer does not name the command.
    ///
    /// The scheduler needs the command because the items of one command share their [slots](super::slots).
    fn command_of<'a>(&'a self, name: &'a str) -> CommandOfItem<'a>;

    /// Runs one work item. `mailbox` has the item's name and its due pointers; this method takes out the pointers that
    /// it handles.
    ///
    /// The worker calls this again after a fault, and as long as the mailbox has pointers.
    fn run<'a>(
        &'a self,
        runner: &'a Runner,
        mailbox: &'a Mailbox,
    ) -> BoxFuture<'a, Result<(), Fault>>;

    /// Adds all open work items to `counts`, and sets their metrics. Only the leader counts, whichever node owns the
    /// items.
    fn count<'a>(&'a self, counts: &'a mut WorkCounts) -> BoxFuture<'a, Result<(), Fault>>;

    /// Resets the shared state, such as metrics, that `start` and `count` have changed.
    ///
    /// It is called whenever an owner ends, even if that owner has called neither `start` nor `count`.
    fn stop(&self);

    /// The queue for due work items that have a concurrency limit, such as "two at once for each customer". With
    /// `None`, such limits are ignored.
    fn limiter(&self) -> Option<&dyn Limiter> {
        None
    }

    /// Drops the work items that are cached in memory, since a [downtime](super::downtime) has changed their timers.
    fn clear_cache(&self) {}
}

/// Where the pointers of one kind of work are, and how the scheduler dispatches them.
pub(crate) struct Queue {
    /// The name of the kind, such as `send`. It is the `KIND` in [pointer](super::pointer) keys, and the name of each
    /// worker task.
    pub(crate) name: &'static str,
    /// The prefixes of the records that [`ScheduledWork::count`] reads. When such a record changes, the work items are
    /// counted again.
    pub(crate) records: &'static [&'static str],
    /// The kind under which the supervisor reports the workers.
    pub(crate) work: WorkKind,
    /// The most workers that run at once.
    pub(crate) running_max: fn(&Limits) -> usize,
    /// Set if one node runs all work items of this kind: the node that owns this workload. With `None`, each node that
    /// owns any scheduled work scans all pointers of this kind, and [`ScheduledWork::run`] must skip the items of other
    /// nodes.
    pub(crate) workload: Option<Workload<'static>>,
    /// The kind of pause with which an operator can stop one command's work items; `None` if these items cannot be
    /// paused.
    pub(crate) pausable: Option<Pausable>,
    /// True if a work item can have a pending timer without a pointer for it. Normally a timer has a pointer on
    /// `Clock::Journal`. But while a saga's steps run, its only pointer is on `Clock::Ready` (due at once), even if the
    /// saga has a timer too.
    pub(crate) has_inner_timers: bool,
    /// True if other background work, such as a subscriber's delivery, can call a work item of this kind and wait for
    /// its answer, as with sagas. Such items keep running during a [drain](super::drain) at shutdown, as long as that
    /// work waits for one.
    pub(crate) is_awaited: bool,
}

/// The background tasks of one kind of work.
#[derive(Default)]
pub(crate) struct Background<'a> {
    /// The owner runs these tasks until the node drains. Wrap a task that can fail in
    /// [`supervise`](super::Scheduler::supervise).
    pub(crate) tasks: Vec<BoxFuture<'a, Option<()>>>,
    /// Makes the task that runs in place of `tasks` during a drain, so that [awaited](Queue::is_awaited) work items can
    /// go on.
    pub(crate) in_drain: Option<Task<'a>>,
}

/// The future of [`ScheduledWork::command_of`]. That method may be called for each due pointer, so an immediate answer
/// is not boxed.
pub(crate) type CommandOfItem<'a> = Either<Ready<String>, BoxFuture<'a, String>>;

/// Registers one kind of work with the scheduler. `State` is the node's long-lived state, from which each owner makes a
/// new [`ScheduledWork`].
pub(crate) struct Registration<State> {
    /// The same as [`ScheduledWork::queue`]. It is stored here because a starting node looks for pending timers before
    /// it has the `State` to make a [`ScheduledWork`].
    pub(crate) queue: &'static Queue,
    pub(super) new_work: NewWork<State>,
}

/// Makes the [`ScheduledWork`] for a new owner.
type NewWork<State> = Box<dyn Fn(&State) -> Box<dyn ScheduledWork> + Send + Sync>;

impl<State: 'static> Registration<State> {
    pub(crate) fn of<J: ScheduledWork>(new_work: fn(&State) -> J) -> Self {
        Self { queue: J::queue(), new_work: Box::new(move |state| Box::new(new_work(state))) }
    }
}
