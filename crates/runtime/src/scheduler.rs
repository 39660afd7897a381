//! The scheduler: runs the jobs that are due now or later, such as sends and sagas. It names no kind of job.
//!
//! Each job has one record with its state, and [pointers](pointer) that sort by time. Every effect of a job has the
//! condition that its record is unchanged, so two owners never both proceed. The owner of a job is the leader, or a
//! balanced node if the leader lacks the handler. `docs/internals/scheduler.md` describes the records.
//!
//! Read it in this order:
//!
//! 1. [`job`] has the trait that each kind of job implements.
//! 2. [`owner`] runs the tasks of all kinds while this node owns jobs.
//! 3. A [`scanner`] reads the due pointers, and has the [`runner`] of their kind start a worker for each job.
//! 4. [`job_counts`] reports the open jobs, and [`drain`] stops the scheduler.

mod backlogs;
pub(crate) mod conflicts;
pub(crate) mod downtime;
mod drain;
pub(crate) mod failures;
#[cfg(test)]
mod fuzz;
pub(crate) mod held_time;
pub(crate) mod inspection;
pub(crate) mod job;
pub(crate) mod job_counts;
pub(crate) mod limiter;
pub(crate) mod listing;
mod owner;
pub(crate) mod pointer;
pub(crate) mod restore;
pub(crate) mod runner;
mod scanner;
pub(crate) mod slots;
pub(crate) mod stored_command;
mod supervision;
pub(crate) mod time;
pub(crate) mod workers;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use catga_core::{Fault, NO_CONTEXT, Offset};
use catga_host::BoxFuture;
use catga_journal::Journal;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Unit;

use self::downtime::LastReading;
use self::drain::Drain;
use self::inspection::CrashedInspections;
pub(crate) use self::supervision::NO_TIME_LIMIT;
use self::time::Now;
use crate::base::context::NodeContext;
use crate::base::metrics::Metrics;
use crate::command::Commands;
use crate::command::catalog::{Catalog, Handlers, JoinedHandlers};
use crate::command::commit::Writes;

/// The value of a watermark that serves as a signal.
pub(crate) const SIGNALLED: Offset = Offset(1);

/// Futures that run side by side. They are boxed, since each further type compiles the whole set again.
pub(crate) type Tasks<'a> = FuturesUnordered<BoxFuture<'a, Result<(), Fault>>>;

/// What all kinds of job share on one node.
pub(crate) struct Scheduler {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) commands: Arc<Commands>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) joined_handlers: Arc<JoinedHandlers>,
    /// True while a stream is scheduled to be forgotten.
    pub(crate) waits_to_forget: AtomicBool,
    /// The reading of the clocks before this process, until its first owner has counted the downtime.
    pub(crate) last_reading: Mutex<Option<LastReading>>,
    /// True if this node leads, has counted the jobs, and has found none that is held.
    holds_no_jobs: AtomicBool,
    /// The time from when a timer was due until its worker started.
    lateness: Histogram,
    crashed_inspections: CrashedInspections,
    drain: Drain,
}

impl Scheduler {
    pub(crate) fn new(
        commands: Arc<Commands>,
        catalog: Catalog,
        joined_handlers: JoinedHandlers,
        metrics: &Metrics,
    ) -> Arc<Self> {
        // From 1 ms to 9 minutes.
        let lateness = Histogram::new(exponential_buckets(1e-3, 2.0, 20));
        let help = "Time from when a timer or a delayed send was due until it started";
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
            holds_no_jobs: AtomicBool::new(false),
            lateness,
            crashed_inspections: CrashedInspections::default(),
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
}

catga_core::debug_struct!(Scheduler, |it| node: it.node.name);
