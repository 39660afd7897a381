//! The scheduler: the sends and sagas that are due now or later. Their owner runs them. The owner is the leader, or a
//! balanced node if the leader lacks the handler.
//!
//! Each such job has one record with its state, and [pointers](pointer) that sort by time. Every effect of a job has
//! the condition that its record is unchanged, so two owners never both proceed. `docs/internals/scheduler.md` describes
//! the records.

mod backlogs;
pub(crate) mod conflicts;
pub(crate) mod downtime;
mod drain;
pub(crate) mod failures;
#[cfg(test)]
mod fuzz;
pub(crate) mod held_time;
pub(crate) mod job_counts;
pub(crate) mod listing;
mod metrics;
pub(crate) mod owner;
pub(crate) mod pointer;
pub(crate) mod restore;
mod scanner;
pub(crate) mod slots;
mod supervision;
pub(crate) mod time;
pub(crate) mod workers;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use catga_core::sorted::VecMap;
use catga_core::{Fault, NO_CONTEXT, Offset, Timestamp};
use catga_host::BoxFuture;
use catga_journal::Journal;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;

use self::downtime::LastReading;
use self::drain::Drain;
use self::metrics::SchedulerMetrics;
pub(crate) use self::supervision::NO_TIME_LIMIT;
use self::time::Now;
use crate::base::context::NodeContext;
use crate::base::metrics::Metrics;
use crate::calls::Links;
use crate::command::Commands;
use crate::command::catalog::{Catalog, Handlers, JoinedHandlers};
use crate::command::commit::Writes;
use crate::sagas::{CrashedReplays, Handovers, LongChecks};
use crate::sends::schedules::{CheckedSchedule, LATE_MAX_MS};
use crate::{Finding, FindingCode, SagaHook};

/// The value of a watermark that serves as a signal.
pub(crate) const SIGNALLED: Offset = Offset(1);

/// Futures that run side by side. They are boxed, since each further type compiles the whole set again.
pub(crate) type Tasks<'a> = FuturesUnordered<BoxFuture<'a, Result<(), Fault>>>;

/// The shared state with which a node runs sends, schedules and sagas.
pub(crate) struct Scheduler {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) commands: Arc<Commands>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) joined_handlers: Arc<JoinedHandlers>,
    pub(crate) schedules: Vec<CheckedSchedule>,
    pub(crate) links: Links,
    pub(crate) metrics: SchedulerMetrics,
    pub(crate) hook: Option<Arc<dyn SagaHook>>,
    pub(crate) handovers: Handovers,
    pub(crate) crashed_replays: CrashedReplays,
    pub(crate) long_checks: LongChecks,
    /// Set when a wait for an event first needs it.
    pub(crate) build_of_waits: OnceLock<u64>,
    /// True while a stream is scheduled to be forgotten.
    pub(crate) waits_to_forget: AtomicBool,
    /// The reading of the clocks before this process, until its first owner has counted the downtime.
    pub(crate) last_reading: Mutex<Option<LastReading>>,
    /// The schedules that are due and not sent yet, with the wall time of the occurrence.
    pub(crate) due_schedules: Mutex<VecMap<String, u64>>,
    /// True if this node leads, has counted the jobs, and has found none that is held.
    holds_no_jobs: AtomicBool,
    drain: Drain,
}

impl Scheduler {
    pub(crate) fn new(
        commands: Arc<Commands>,
        catalog: Catalog,
        joined_handlers: JoinedHandlers,
        (schedules, links): (Vec<CheckedSchedule>, Links),
        hook: Option<Arc<dyn SagaHook>>,
        metrics: &Metrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: commands.node.clone(),
            commands,
            catalog: Arc::new(catalog),
            joined_handlers: Arc::new(joined_handlers),
            schedules,
            links,
            hook,
            metrics: SchedulerMetrics::register(metrics),
            handovers: Handovers::default(),
            long_checks: LongChecks::default(),
            crashed_replays: CrashedReplays::default(),
            build_of_waits: OnceLock::new(),
            waits_to_forget: AtomicBool::new(false),
            last_reading: Mutex::default(),
            due_schedules: Mutex::default(),
            holds_no_jobs: AtomicBool::new(false),
            drain: Drain::default(),
        })
    }

    pub(crate) fn journal(&self) -> &dyn Journal {
        &*self.node.journal
    }

    pub(crate) fn now(&self) -> Now {
        Now::of(&self.commands)
    }

    /// Commits `writes` as the owner of jobs. Returns the offset; none if a condition does not hold.
    pub(crate) fn commit(&self, writes: Writes) -> BoxFuture<'_, Result<Option<Offset>, Fault>> {
        Box::pin(self.commands.committer.commit_writes(writes, &NO_CONTEXT))
    }

    /// The handlers, for others that run commands by their names.
    pub(crate) fn handlers(&self) -> Arc<Handlers> {
        let catalog = self.catalog.clone();
        let joined = self.joined_handlers.clone();
        Arc::new(Handlers { commands: self.commands.clone(), catalog, joined })
    }

    pub(crate) fn health_warnings(&self) -> Vec<Finding> {
        let due = self.due_schedules.lock();
        let now_ms = self.node.host.wall_ms();
        let overdue = due.iter().filter(|(_, due_ms)| now_ms > **due_ms + LATE_MAX_MS);
        let overdue = overdue.map(|(name, due_ms)| {
            let message = format!(
                "schedule {name} is due since {}: its former occurrence has not ended, or its command cannot be \
                 sent; see `sagas list`, `sends list` and the log",
                Timestamp::from_millis(*due_ms)
            );
            FindingCode::ScheduleOverdue.finding(message).with("schedule", name)
        });
        overdue.collect()
    }
}

catga_core::debug_struct!(Scheduler, |it| node: it.node.name);
