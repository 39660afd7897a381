//! The scheduler runs *scheduled work* when it is due. There are two kinds, jobs and sagas, and its code names neither.
//! One job or one saga is a *work item*.
//!
//! An item has one record in the journal, with its state. While it has pending work, it also has a *pointer*: a second
//! record, whose key says when the item is due. The scheduler reads the pointers in the order of their times, and
//! starts a *worker* task for each item that is due.
//!
//! The node that runs an item is its *owner*. Usually that is the leader. With balanced execution, it is another node
//! if the leader lacks the item's handler. Each effect of an item has the condition that the item's record is
//! unchanged. So if two nodes both believe that they own an item, only one of them proceeds.
//! `docs/internals/scheduler.md` describes the records.
//!
//! The path of an item, in reading order:
//!
//! - [`scheduled_work`] has the trait that each kind of work implements.
//! - [`time`] has the due times and their three clocks, and [`pointer`](mod@pointer) has the format of pointers.
//! - [`owner`] runs the tasks of all kinds of work while this node owns scheduled work.
//! - A [`scanner`] reads the due pointers, and asks the [`runner`] for that kind of work to start the workers.
//! - [`workers`] keeps track of the running workers, and [`slots`] limits their number: each worker needs a *slot*.
//! - [`backlogs`] remembers the due items for which no slot was free.
//! - [`limiter`] takes over the due items that have a concurrency limit, such as "two at once for each customer".
//! - [`waiting_room`] keeps the due items that wait for another application, and a [`gate`] says when they may call it.
//!   It also keeps those that a circuit breaker or a rate limit has [refused](refusals), until their [`turnstile`]
//!   turn.
//! - [`Scheduler::supervise`] repeats a task of the scheduler after a fault or a panic, with a backoff.
//! - [`work_counts`] counts the open items, and reports their problems.
//! - [`drain`] stops the scheduler.
//!
//! Periods in which items cannot run:
//!
//! - [`downtime`] makes up for the time in which no node ran, so that timers do not fire late.
//! - [`restore`] *holds* the items of a restored backup: they do not run until an operator resumes them. [`held_time`]
//!   records how long items were held.
//!
//! Tools for the kinds of work, and for other features:
//!
//! - [`failures`] records the failed attempts of an item, and decides when to retry.
//! - [`stored_command`] checks a command before an item stores it.
//! - [`listing`] reads all records below a prefix.
//! - [`conflicts`] limits how often an operator's request is repeated after a conflict.
//! - [`inspection`] prevents a crash loop when a check of an item, such as the replay of a saga, crashes the process.

mod backlogs;
pub(crate) mod conflicts;
pub(crate) mod downtime;
mod drain;
pub(crate) mod failures;
#[cfg(test)]
mod fuzz;
pub(crate) mod gate;
pub(crate) mod held_time;
pub(crate) mod inspection;
pub(crate) mod limiter;
pub(crate) mod listing;
pub(crate) mod owner;
pub(crate) mod pointer;
pub(crate) mod refusals;
pub(crate) mod restore;
pub(crate) mod runner;
mod scanner;
pub(crate) mod scheduled_work;
pub(crate) mod slots;
pub(crate) mod stored_command;
pub(crate) mod time;
pub(crate) mod turnstile;
pub(crate) mod waiting_room;
pub(crate) mod work_counts;
pub(crate) mod workers;

use std::future::pending;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{CatchPanic, Fault, NO_CONTEXT, Offset, StreamName};
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Unit;

use self::downtime::LastReading;
use self::drain::Drain;
use self::inspection::CrashedInspections;
use self::runner::Runner;
use self::time::Now;
use crate::base::context::NodeContext;
use crate::base::metrics::Metrics;
use crate::base::race::unless;
use crate::base::supervisor::{BACKOFF, Work, WorkKind};
use crate::command::Commands;
use crate::command::catalog::{Catalog, Handlers, JoinedHandlers};
use crate::command::commit::Writes;

/// A `Watermark` is an offset that tasks can wait for. The scheduler also uses watermarks as one-time signals, and
/// gives such a signal by advancing the watermark to this value.
pub(crate) const SIGNALLED: Offset = Offset(1);

/// A time limit so long that it does not matter, for an attempt whose parts have time limits of their own.
pub(crate) const NO_TIME_LIMIT: Duration = Duration::from_hours(365 * 24);

/// The outage of a task is over once the task has run for this long without a fault.
const RECOVERY_TIME: Duration = Duration::from_secs(5);

/// Futures that run concurrently within one task. They are boxed, since the code of `FuturesUnordered` would be
/// compiled again for each type of future.
pub(crate) type Tasks<'a> = FuturesUnordered<BoxFuture<'a, Result<(), Fault>>>;

/// The state that all kinds of work share on one node. It lives as long as the node, whichever node owns the work
/// items.
pub(crate) struct Scheduler {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) commands: Arc<Commands>,
    pub(crate) catalog: Arc<Catalog>,
    /// The handlers that take a `Tx`. They commit the writes of a work item in the same effect as their own events.
    pub(crate) joined_handlers: Arc<JoinedHandlers>,
    /// Set by retention while a stream is scheduled to be forgotten. The owner then commits an effect at shutdown, so
    /// that the journal time that has passed since the last effect still counts after the restart.
    pub(crate) waits_to_forget: AtomicBool,
    /// The last pair of journal time and wall time that was recorded before this process started. When this node first
    /// owns scheduled work, it takes the value out and computes the [downtime] from it.
    pub(crate) last_reading: Mutex<Option<LastReading>>,
    /// True if this node leads, has counted the work items, and has found no item that is [held](restore).
    holds_no_work: AtomicBool,
    /// The time from when a timer was due until its worker started.
    lateness: Histogram,
    crashed_inspections: CrashedInspections,
    drain: Drain,
    /// The runners of this node, for the fill levels of their waiting rooms.
    runners: Mutex<Vec<Weak<Runner>>>,
}

/// Makes the future of a task. It is called again for each retry.
type Task<'a> = Box<dyn Fn() -> BoxFuture<'a, Result<(), Fault>> + Send + Sync + 'a>;

impl Scheduler {
    pub(crate) fn new(
        commands: Arc<Commands>,
        catalog: Catalog,
        joined_handlers: JoinedHandlers,
        metrics: &Metrics,
    ) -> Arc<Self> {
        // From 1 ms to 9 minutes.
        let lateness = Histogram::new(exponential_buckets(1e-3, 2.0, 20));
        let help = "Time from when a timer or a delayed job was due until it started";
        metrics.register(|registry| {
            registry.register_with_unit("agenda_late", help, Unit::Seconds, lateness.clone());
        });
        Arc::new(Self {
            node: commands.node.clone(),
            commands,
            catalog: Arc::new(catalog),
            joined_handlers: Arc::new(joined_handlers),
            waits_to_forget: AtomicBool::new(false),
            last_reading: Mutex::default(),
            holds_no_work: AtomicBool::new(false),
            lateness,
            crashed_inspections: CrashedInspections::default(),
            drain: Drain::default(),
            runners: Mutex::default(),
        })
    }

    pub(crate) fn journal(&self) -> &dyn Journal {
        &*self.node.journal
    }

    /// The number of pointers in the [waiting room](waiting_room) for the work items of this `kind`.
    pub(crate) fn parked(&self, kind: WorkKind) -> usize {
        self.runners_of(kind).map(|runner| runner.waiting_room.count()).sum()
    }

    /// The place of `pointer` in this node's waiting room, if it is parked and its work item has no worker. The place
    /// changes when the item has had a turn.
    pub(crate) fn parked_place(&self, kind: WorkKind, pointer: &StreamName) -> Option<u64> {
        let name = pointer::parse(pointer.as_str())?.name;
        self.runners_of(kind)
            .filter(|runner| !runner.workers.has_worker(name))
            .find_map(|runner| runner.waiting_room.place_of(pointer))
    }

    /// Makes the parked `pointer` the first of its lines.
    pub(crate) fn move_to_front(&self, kind: WorkKind, pointer: &StreamName) {
        for runner in self.runners_of(kind) {
            runner.waiting_room.move_to_front(pointer);
        }
    }

    fn runners_of(&self, kind: WorkKind) -> impl Iterator<Item = Arc<Runner>> + use<> {
        let runners = self.runners.lock().clone();
        let alive = runners.into_iter().filter_map(|runner| runner.upgrade());
        alive.filter(move |runner| runner.queue.work == kind)
    }

    /// Reads the journal time and the wall clock.
    pub(crate) fn now(&self) -> Now {
        Now::of(&self.commands)
    }

    /// Commits `writes` for the scheduler or a work item. Returns the effect's offset, or `None` after a conflict.
    pub(crate) fn commit(&self, writes: Writes) -> BoxFuture<'_, Result<Option<Offset>, Fault>> {
        Box::pin(self.commands.committer.commit_writes(writes, &NO_CONTEXT))
    }

    /// Bundles the handlers of this node, for other features that run commands by their names.
    pub(crate) fn handlers(&self) -> Arc<Handlers> {
        let catalog = self.catalog.clone();
        let joined = self.joined_handlers.clone();
        Arc::new(Handlers { commands: self.commands.clone(), catalog, joined })
    }

    /// Repeats `operation` until it succeeds, and returns its output. Returns `None` if the node drains first.
    ///
    /// From the second failure on, faults and panics are reported as an outage of `work`.
    pub(crate) async fn retrying<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        work: &Work,
        mut operation: impl FnMut() -> F,
    ) -> Option<T> {
        let host = &self.node.host;
        let mut has_failed = false;
        loop {
            let error = match CatchPanic::new(operation()).await {
                Ok(Ok(output)) => {
                    if has_failed {
                        work.recovered();
                    }
                    return Some(output);
                }
                Ok(Err(fault)) => fault.to_string(),
                Err(panic) => format!("panicked: {panic}"),
            };

            // A single failure is no outage, since each change of the leader fails all effects that are in flight.
            let wait =
                if has_failed { work.failed(&error) } else { BACKOFF.delay(0, host.random()) };
            has_failed = true;
            unless(self.draining(), host.sleep(wait)).await?;
        }
    }

    /// As [`retrying`](Self::retrying), for a task that may run for ever. The supervisor reports the task under `kind`
    /// and `name`.
    pub(crate) fn supervise<'a, F: Future<Output = Result<(), Fault>> + Send + 'a>(
        &'a self,
        kind: WorkKind,
        name: &'a str,
        task: impl Fn() -> F + Send + Sync + 'a,
    ) -> BoxFuture<'a, Option<()>> {
        Box::pin(self.supervise_boxed(kind, name, Box::new(move || Box::pin(task()))))
    }

    /// The body of [`supervise`](Self::supervise). It is not generic, so that it is compiled only once.
    async fn supervise_boxed(&self, kind: WorkKind, name: &str, task: Task<'_>) -> Option<()> {
        let work = &self.node.supervisor.work(kind, name);
        let run_once = || {
            // An outage normally ends when the operation returns `Ok`, but this task may never return. So a timer
            // beside it ends the outage once the task has run for `RECOVERY_TIME`.
            let recovery = async move {
                if work.outage().is_some() {
                    self.node.host.sleep(RECOVERY_TIME).await;
                    work.recovered();
                }
                pending::<()>().await;
            };
            let task = unless(recovery, task());
            async move { task.await.expect("the recovery never ends") }
        };
        self.retrying(work, run_once).await
    }
}

catga_vocabulary::debug_struct!(Scheduler, |scheduler| node: scheduler.node.name);
