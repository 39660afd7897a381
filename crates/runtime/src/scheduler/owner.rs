//! The tasks of the scheduler, which run while this node owns jobs.
//!
//! | phase | what runs | ends when |
//! |---|---|---|
//! | prepare | catching up with the journal, and recording a downtime | both are done |
//! | dispatch | the scanners, the background tasks of the jobs, and the count | the node drains |
//! | drain | the workers that have begun, and the jobs that attempts wait for | no worker is left |
//!
//! A change of the ownership ends any phase at once. A new [`Owner`] then begins with the first phase.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_core::Fault;
use catga_journal::{Survives, Watermark};
use futures_util::StreamExt;
use futures_util::future::join;
use futures_util::stream::FuturesUnordered;

use super::downtime::{DOWNTIMES, Downtimes, record_clocks};
use super::job::Registration;
use super::runner::Runner;
use super::scanner::Scanner;
use super::supervision::Task;
use super::time::Clock;
use super::{SIGNALLED, Scheduler, Tasks, job_counts};
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::commit::Writes;

const LOG_TARGET: &str = "catga_runtime::jobs::agenda::owner";

/// How often the journal time is recorded while a timer waits. The effect has a reading of both
/// clocks, so that a step of the wall clock before it does not count as a downtime.
const RECORD_TIME_INTERVAL: Duration = Duration::from_secs(60);

/// Runs the jobs of this node. It is replaced when their ownership changes, and dropping it ends its workers.
struct Owner<'s> {
    scheduler: &'s Scheduler,
    /// One for each kind of job, in the order of their registration.
    runners: Vec<Arc<Runner>>,
    ended: Arc<Watermark>,
}

impl Scheduler {
    /// Runs an `Owner` of the `kinds` of job whenever this node owns jobs, until the node drains or is outdated.
    pub(crate) async fn run<State>(self: &Arc<Self>, kinds: &[Registration<State>], state: &State) {
        let _stopped = SignalOnDrop(&self.drain.stopped);
        let commands = &self.commands;
        let journal = &self.commands.node.journal;
        let changes = commands.balancer.ownership_changes();
        while journal.time_ms().is_some() && !self.drain.has_begun() && !changes.is_closed() {
            if commands.releases.outdated().is_some() {
                break;
            }
            // Read before the role, so that no change in between is missed.
            let mut seen = changes.get();
            let epoch = commands.balancer.scheduler_epoch();
            if epoch.is_none() {
                unless(self.draining(), changes.reach(seen.next())).await;
                continue;
            }
            let deposed = async {
                while changes.reach(seen.next()).await {
                    seen = changes.get();
                    if commands.balancer.scheduler_epoch() != epoch {
                        break;
                    }
                }
            };
            let ended = unless(commands.releases.until_outdated(), deposed);

            let owner = Owner::new(self, kinds, state);
            unless(ended, Box::pin(owner.run())).await;
            drop(owner);
            job_counts::clear(self);
        }
    }
}

impl<'s> Owner<'s> {
    fn new<State>(
        scheduler: &'s Arc<Scheduler>,
        kinds: &[Registration<State>],
        state: &State,
    ) -> Self {
        let ended = Arc::<Watermark>::default();
        let mut runners = Vec::new();
        for kind in kinds {
            let job = (kind.new_job)(state);
            runners.push(Runner::new(scheduler, kind.queue, job, Arc::clone(&ended)));
        }
        Self { scheduler, runners, ended }
    }

    /// Runs until the node has drained.
    async fn run(&self) {
        let scheduler = self.scheduler;
        self.prepare().await;

        let owned: Vec<_> = self.runners.iter().filter(|runner| runner.is_owned()).collect();
        let scanners = scanners_of(&owned);
        let tasks = FuturesUnordered::new();
        for scanner in &scanners {
            tasks.push(scheduler.supervise((WorkKind::Task, &scanner.name), || scanner.run()));
        }
        let scan_cohorts = || self.scan_cohorts(&owned);
        tasks.push(scheduler.supervise((WorkKind::Task, "timers after a downtime"), scan_cohorts));
        let mut tasks_in_drain = Vec::new();
        for runner in &owned {
            let background = runner.job.start(runner);
            for task in background.tasks {
                tasks.push(task);
            }
            if let Some(task) = background.in_drain {
                tasks_in_drain.push(task);
            }
        }
        if scheduler.node.runs_here() {
            let count = || job_counts::run(scheduler, &self.runners);
            tasks.push(scheduler.supervise((WorkKind::Task, "count of jobs"), count));
        }
        let clock = async {
            while scheduler.node.journal.guarantees().survives != Survives::Nothing {
                scheduler.node.host.sleep(RECORD_TIME_INTERVAL).await;
                self.record_time(&scanners).await;
            }
        };
        unless(scheduler.draining(), join(tasks.count(), clock)).await;

        unless(self.idle(), self.run_awaited_jobs(&owned, &tasks_in_drain)).await;
        self.record_time(&scanners).await;
    }

    /// Does what must precede the first job.
    async fn prepare(&self) {
        let scheduler = self.scheduler;
        let commands = &scheduler.commands;
        if !commands.node.runs_here() {
            // Catch up first, so that jobs completed by the former owner do not run again.
            let catch_up = || async { scheduler.node.linearizable_head().await.map(drop) };
            scheduler.supervise((WorkKind::Task, "catching up"), catch_up).await;
        }
        // The entries just applied may make this node outdated. It must start no job then.
        let confirm_release = || commands.releases.confirm_release();
        scheduler.supervise((WorkKind::Task, "registrations"), confirm_release).await;
        let read_pauses = || commands.pauses.refresh(&commands.node);
        scheduler.supervise((WorkKind::Task, "pauses"), read_pauses).await;

        let last_reading = scheduler.last_reading.lock().take();
        if let Some(reading) = last_reading {
            let queues: Vec<_> = self.runners.iter().map(|runner| runner.queue).collect();
            let count_downtime = || reading.count(commands, &queues);
            scheduler.supervise((WorkKind::Task, "downtime"), count_downtime).await;
        }
    }

    /// Ready once the deliveries of a draining node have ended, and then its workers, one kind after the other.
    async fn idle(&self) {
        self.scheduler.drain.delivered.reach(SIGNALLED).await;
        for runner in &self.runners {
            runner.workers.idle().await;
        }
    }

    /// Dispatches the awaited kinds of job while an attempt of the draining node waits for such a job. Never ends.
    async fn run_awaited_jobs(&self, owned: &[&Arc<Runner>], background: &[Task<'_>]) {
        let mut awaited = owned.to_vec();
        awaited.retain(|runner| runner.queue.is_awaited);
        let scanners = scanners_of(&awaited);
        loop {
            let run = async {
                if !self.scheduler.is_draining() {
                    let tasks = Tasks::new();
                    for scanner in &scanners {
                        tasks.push(Box::pin(scanner.run()));
                    }
                    for task in background {
                        tasks.push(task());
                    }
                    // After a fault, the next owner goes on.
                    tasks.count().await;
                }
                pending::<()>().await;
            };
            unless(self.scheduler.drain.calls_changed.notified(), run).await;
        }
    }

    /// Dispatches the timers that a downtime has brought forward, until a read fails.
    async fn scan_cohorts(&self, owned: &[&Arc<Runner>]) -> Result<(), Fault> {
        let journal = self.scheduler.journal();
        let watch = journal.watch_records(DOWNTIMES);
        loop {
            // A job counts a new downtime only when it is loaded.
            for runner in owned {
                runner.job.clear_cache();
            }
            let mut scans = Tasks::new();
            for cohort in Downtimes::read(journal).await?.cohorts() {
                for runner in owned {
                    let scanner = Scanner::of_cohort(runner, cohort.clone());
                    scans.push(Box::pin(async move { scanner.run().await }));
                }
            }
            // A scan ends only with a fault.
            if let Some(ended) = unless(watch.changed(), scans.next()).await {
                ended.transpose()?;
                watch.changed().await;
            }
        }
    }

    /// Records the journal time with an effect if a timer may be pending, in the journal or in a running job.
    /// Streams that are scheduled to be forgotten wait for weeks, so they trigger this only at shutdown.
    async fn record_time(&self, scanners: &[Scanner<'_>]) {
        let scheduler = self.scheduler;
        let may_have_timers =
            |runner: &Arc<Runner>| runner.queue.has_inner_timers && !runner.workers.are_idle();
        let mut writes = Writes::default();
        if scanners.iter().any(Scanner::has_timers) || self.runners.iter().any(may_have_timers) {
            record_clocks(scheduler.now(), &mut writes);
        } else if !(scheduler.drain.has_begun()
            && scheduler.waits_to_forget.load(Ordering::Relaxed))
        {
            return;
        }
        if let Err(fault) = scheduler.commit(writes).await {
            tracing::debug!(target: LOG_TARGET, %fault, "cannot record the journal time");
        }
    }
}

impl Drop for Owner<'_> {
    fn drop(&mut self) {
        for runner in &self.runners {
            runner.job.stop();
        }
        self.ended.advance(SIGNALLED);
    }
}

/// One scanner for each of the `runners` and each clock.
fn scanners_of<'r>(runners: &[&'r Arc<Runner>]) -> Vec<Scanner<'r>> {
    let mut scanners = Vec::new();
    for runner in runners {
        for clock in Clock::ALL {
            scanners.push(Scanner::new(runner, clock));
        }
    }
    scanners
}

struct SignalOnDrop<'a>(&'a Watermark);

impl Drop for SignalOnDrop<'_> {
    fn drop(&mut self) {
        self.0.advance(SIGNALLED);
    }
}
