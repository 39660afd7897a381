//! Runs the tasks of the scheduler for as long as this node owns scheduled work, for example while it is the leader.
//!
//! An [`Owner`] stands for one such period. It passes through three phases:
//!
//! | phase | what runs | ends when |
//! |---|---|---|
//! | prepare | catching up with the journal, reading releases and pauses, recording a downtime | these are done |
//! | dispatch | the scanners, the background tasks of the work items, and the work counts | the node begins to shut down |
//! | drain | the workers that have begun, and any item that running work waits for | no worker is left |
//!
//! A change of the ownership ends any phase at once. If the node still owns scheduled work, a new [`Owner`] then begins
//! with the first phase.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_journal::{Survives, Watermark};
use catga_vocabulary::Fault;
use futures_util::StreamExt;
use futures_util::future::join;
use futures_util::stream::FuturesUnordered;

use super::downtime::{DOWNTIMES, Downtimes, record_clocks};
use super::runner::Runner;
use super::scanner::Scanner;
use super::scheduled_work::Registration;
use super::time::Clock;
use super::{SIGNALLED, Scheduler, Task, Tasks, work_counts};
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::commit::Writes;

/// How often the owner records a reading of the journal time and the wall clock while a timer is pending.
///
/// A [downtime](super::downtime), a period in which no node ran, is measured from the last reading. A wall clock that
/// is set forward after that reading looks like a downtime too. Frequent readings leave little time for this mistake.
const RECORD_TIME_INTERVAL: Duration = Duration::from_secs(60);

/// Runs the work items of this node until their ownership changes. Dropping it ends all workers that it has started.
struct Owner<'s> {
    scheduler: &'s Scheduler,
    /// One for each kind of work, in the order of their registration.
    runners: Vec<Arc<Runner>>,
    /// Signalled on drop. The workers are tasks of their own, and end at this signal.
    ended: Arc<Watermark>,
}

/// Runs an `Owner` of the `kinds` of work whenever this node owns scheduled work.
///
/// Returns once the node has drained at shutdown, or once its release is outdated: the journal has a schema that
/// this release cannot read. Returns at once if the journal has no clock.
pub(crate) async fn run<State>(
    scheduler: &Arc<Scheduler>,
    kinds: &[Registration<State>],
    state: &State,
) {
    let _stopped = SignalOnDrop(&scheduler.drain.stopped);
    let commands = &scheduler.commands;
    let journal = &scheduler.node.journal;
    let changes = commands.balancer.ownership_changes();
    while journal.time_ms().is_some() && !scheduler.drain.has_begun() && !changes.is_closed() {
        if commands.releases.outdated().is_some() {
            break;
        }

        // The epoch is a number that stays the same while this node owns the same work items. Read `changes` first,
        // so that a change between the two reads is not missed.
        let mut seen = changes.get();
        let epoch = commands.balancer.scheduler_epoch();
        if epoch.is_none() {
            // This node owns no work items until the ownership changes.
            unless(scheduler.draining(), changes.reach(seen.next())).await;
            continue;
        }

        let ownership_changed = async {
            // `reach` returns false once `changes` is closed, which ends the owner too.
            while changes.reach(seen.next()).await {
                seen = changes.get();
                if commands.balancer.scheduler_epoch() != epoch {
                    break;
                }
            }
        };
        let ended = unless(commands.releases.until_outdated(), ownership_changed);

        let owner = Owner::new(scheduler, kinds, state);
        unless(ended, Box::pin(owner.run())).await;
        drop(owner);
        work_counts::clear(scheduler);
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
            let scheduled = (kind.new_work)(state);
            runners.push(Runner::new(scheduler, kind.queue, scheduled, Arc::clone(&ended)));
        }
        Self { scheduler, runners, ended }
    }

    /// Runs the three phases, and returns once the node has drained.
    async fn run(&self) {
        let scheduler = self.scheduler;
        self.prepare().await;

        // The dispatch phase.
        let owned: Vec<_> = self.runners.iter().filter(|runner| runner.is_owned()).collect();
        let scanners = scanners_of(&owned);
        let tasks = FuturesUnordered::new();
        for scanner in &scanners {
            tasks.push(scheduler.supervise(WorkKind::Task, &scanner.name, || scanner.run()));
        }
        let scan_cohorts = || self.scan_cohorts(&owned);
        tasks.push(scheduler.supervise(WorkKind::Task, "timers after a downtime", scan_cohorts));

        let mut tasks_in_drain = Vec::new();
        for runner in &owned {
            let background = runner.scheduled.start(runner);
            for task in background.tasks {
                tasks.push(task);
            }
            if let Some(task) = background.in_drain {
                tasks_in_drain.push(task);
            }
        }

        // The leader counts the work items of all kinds, also those that other nodes own.
        if scheduler.node.runs_here() {
            let count = || work_counts::run(scheduler, &self.runners);
            tasks.push(scheduler.supervise(WorkKind::Task, "count of jobs", count));
        }

        let record_times = async {
            // A journal that survives no restart cannot have a downtime.
            while scheduler.node.journal.guarantees().survives != Survives::Nothing {
                scheduler.node.host.sleep(RECORD_TIME_INTERVAL).await;
                self.record_time(&scanners).await;
            }
        };
        unless(scheduler.draining(), join(tasks.count(), record_times)).await;

        // The drain phase.
        unless(self.until_idle(), self.run_awaited_work(&owned, &tasks_in_drain)).await;
        self.record_time(&scanners).await;
    }

    /// The prepare phase: brings this node up to date before it starts its first work item.
    async fn prepare(&self) {
        let scheduler = self.scheduler;
        let commands = &scheduler.commands;
        if !commands.node.runs_here() {
            // Catch up first, so that work items completed by the former owner do not run again.
            let catch_up = || async { scheduler.node.linearizable_head().await.map(drop) };
            scheduler.supervise(WorkKind::Task, "catching up", catch_up).await;
        }

        // The entries just applied may show that the release of this node is outdated. It must then start no work item.
        let confirm_release = || commands.releases.confirm_release();
        scheduler.supervise(WorkKind::Task, "registrations", confirm_release).await;
        let read_pauses = || commands.pauses.refresh(&commands.node);
        scheduler.supervise(WorkKind::Task, "pauses", read_pauses).await;

        // `last_reading` has the journal time and the wall time as last recorded before this process started. Take it
        // out, so that only the first `Owner` in this process looks for a downtime.
        let last_reading = scheduler.last_reading.lock().take();
        if let Some(reading) = last_reading {
            let queues: Vec<_> = self.runners.iter().map(|runner| runner.queue).collect();
            let record_downtime = || reading.record_downtime(commands, &queues);
            scheduler.supervise(WorkKind::Task, "downtime", record_downtime).await;
        }
    }

    /// Waits until the subscribers of the draining node have ended their deliveries, and then until each kind of work
    /// has no worker.
    ///
    /// The kinds are awaited in the order of their registration, jobs before sagas. The order matters, since a
    /// delivery or a job may still start a saga.
    async fn until_idle(&self) {
        self.scheduler.drain.delivered.reach(SIGNALLED).await;
        for runner in &self.runners {
            runner.workers.idle().await;
        }
    }

    /// Keeps the [awaited](super::scheduled_work::Queue::is_awaited) kinds of work, such as sagas, going during a
    /// drain. Their scanners and `background` tasks run only while an attempt, such as a subscriber's delivery, waits
    /// for the answer of such a work item. Never returns.
    async fn run_awaited_work(&self, owned: &[&Arc<Runner>], background: &[Task<'_>]) {
        let mut awaited = owned.to_vec();
        awaited.retain(|runner| runner.queue.is_awaited);
        let scanners = scanners_of(&awaited);

        // The loop starts over whenever the number of waiting attempts leaves zero or returns to zero. That starts or
        // drops the tasks.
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
                    // A task that fails is not repeated. The next owner continues its work items.
                    tasks.count().await;
                }
                pending::<()>().await;
            };
            unless(self.scheduler.drain.calls_changed.notified(), run).await;
        }
    }

    /// Dispatches the timers that a downtime has made due earlier. Runs until a read fails.
    ///
    /// Scanners find due timers by *pointers*, records whose keys contain the due time. These keys still have the
    /// original times, so the ordinary scanners would find the timers too late. The timers that were set between the
    /// same two downtimes form a [cohort](super::downtime::Cohort), and each cohort gets scanners of its own. These
    /// scanners are replaced whenever a downtime is recorded.
    async fn scan_cohorts(&self, owned: &[&Arc<Runner>]) -> Result<(), Fault> {
        let journal = self.scheduler.journal();
        let watch = journal.watch_records(DOWNTIMES);
        loop {
            // Drop the cached work items. An item's timers are corrected for downtimes only when the item is loaded, so
            // a cached item would miss a new downtime.
            for runner in owned {
                runner.scheduled.clear_cache();
            }

            let mut scans = Tasks::new();
            for cohort in Downtimes::read(journal).await?.cohorts() {
                for runner in owned {
                    let scanner = Scanner::of_cohort(runner, cohort.clone());
                    scans.push(Box::pin(async move { scanner.run().await }));
                }
            }

            if let Some(ended) = unless(watch.changed(), scans.next()).await {
                // A scan ends only with a fault, which is returned here. Otherwise `scans` was empty, because no
                // downtime is recorded yet. In that case, wait for the first downtime.
                ended.transpose()?;
                watch.changed().await;
            }
        }
    }

    /// Commits an effect whose purpose is to store the current journal time, so that a restart continues from that
    /// time. Does nothing if nothing waits for a journal time.
    ///
    /// If a timer may be pending, in the journal or in a running work item, the effect also records a reading of both
    /// clocks.
    ///
    /// Retention also waits for a journal time, before it forgets a stream. If nothing else waits, an empty effect is
    /// committed, and only at shutdown. Retention's wait takes weeks, so it is not worth an effect each minute.
    async fn record_time(&self, scanners: &[Scanner<'_>]) {
        let scheduler = self.scheduler;
        let may_have_timers =
            |runner: &Arc<Runner>| runner.queue.has_inner_timers && !runner.workers.are_idle();
        let mut writes = Writes::default();
        if scanners.iter().any(Scanner::has_timers) || self.runners.iter().any(may_have_timers) {
            record_clocks(scheduler.now(), &mut writes);
        } else {
            let is_needed_by_retention =
                scheduler.drain.has_begun() && scheduler.waits_to_forget.load(Ordering::Relaxed);
            if !is_needed_by_retention {
                return;
            }
        }

        if let Err(fault) = scheduler.commit(writes).await {
            tracing::debug!(%fault, "cannot record the journal time");
        }
    }
}

impl Drop for Owner<'_> {
    fn drop(&mut self) {
        for runner in &self.runners {
            runner.scheduled.stop();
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

/// Signals a watermark on drop, so that the signal is given even if the function that holds this guard is cancelled.
struct SignalOnDrop<'a>(&'a Watermark);

impl Drop for SignalOnDrop<'_> {
    fn drop(&mut self) {
        self.0.advance(SIGNALLED);
    }
}
