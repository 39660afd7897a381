//! The tasks of the scheduler, which run while this node owns jobs.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_core::Fault;
use catga_host::BoxFuture;
use catga_journal::{Survives, Watermark};
use futures_util::StreamExt;
use futures_util::future::join;
use futures_util::stream::FuturesUnordered;

use super::downtime::{DOWNTIMES, Downtimes, record_clocks};
use super::pointer::JobKind;
use super::scanner::Scanner;
use super::time::Clock;
use super::workers::{Mailbox, Workers};
use super::{SIGNALLED, Scheduler, Tasks, job_counts};
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::base::supervisor::WorkKind::Task;
use crate::command::balance::Workload;
use crate::command::commit::Writes;
use crate::sagas::{EventWaits, RestingSagas};
use crate::sends::concurrency::LimitedSends;
use crate::{sagas, sends};

const LOG_TARGET: &str = "catga_runtime::jobs::agenda::owner";

/// How often the journal time is recorded while a timer waits. The effect has a reading of both
/// clocks, so that a step of the wall clock before it does not count as a downtime.
const RECORD_TIME_INTERVAL: Duration = Duration::from_secs(60);

/// Runs the jobs of this node. It is replaced when their ownership changes.
pub(crate) struct Owner {
    pub(crate) scheduler: Arc<Scheduler>,
    event_waits: EventWaits,
    resting: RestingSagas,
    pub(crate) limited: LimitedSends,
    sends: Workers,
    sagas: Workers,
    /// Ends the workers.
    ended: Watermark,
}

impl Scheduler {
    /// Runs an `Owner` whenever this node owns jobs, until the node drains or is outdated.
    pub(crate) async fn run(self: Arc<Self>) {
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
            unless(ended, Box::pin(Owner::new(&self).run())).await;
            job_counts::clear(&self);
        }
    }
}

impl Owner {
    fn new(scheduler: &Arc<Scheduler>) -> Arc<Self> {
        let limits = &scheduler.node.limits;
        let supervisor = &scheduler.node.supervisor;
        Arc::new(Self {
            scheduler: Arc::clone(scheduler),
            event_waits: EventWaits::default(),
            resting: RestingSagas::default(),
            limited: LimitedSends::default(),
            sends: Workers::new(supervisor, WorkKind::Send, limits.sends_running),
            sagas: Workers::new(supervisor, WorkKind::Saga, limits.sagas_running),
            ended: Watermark::default(),
        })
    }

    /// Runs until the node has drained.
    async fn run(self: Arc<Self>) {
        let _ended = SignalOnDrop(&self.ended);
        let owner = &self;
        let scheduler = &*self.scheduler;
        let commands = &scheduler.commands;
        if !commands.node.runs_here() {
            // Catch up first, so that jobs completed by the former owner do not run again.
            let catch_up = || async { scheduler.node.linearizable_head().await.map(drop) };
            scheduler.supervise((Task, "catching up"), catch_up).await;
        }
        // The entries just applied may make this node outdated. It must start no job then.
        scheduler.supervise((Task, "registrations"), || commands.releases.confirm_release()).await;
        scheduler.supervise((Task, "pauses"), || commands.pauses.refresh(&commands.node)).await;
        let last_reading = scheduler.last_reading.lock().take();
        if let Some(reading) = last_reading {
            scheduler.supervise((Task, "downtime"), || reading.count(commands)).await;
        }
        let runs_jobs = !commands.node.supervisor.is_held();
        let owns_sagas = runs_jobs && commands.balancer.owns(Workload::Sagas);
        let _handovers =
            owns_sagas.then(|| scheduler.handovers.open(commands.node.limits.sagas_running));
        let kinds = [runs_jobs.then_some(JobKind::Send), owns_sagas.then_some(JobKind::Saga)];
        let kinds: Vec<_> = kinds.into_iter().flatten().collect();
        let on_each_clock =
            |kind: &JobKind| Clock::ALL.map(|clock| Scanner::new(owner, *kind, clock));
        let scanners: Vec<_> = kinds.iter().flat_map(on_each_clock).collect();
        let tasks = FuturesUnordered::new();
        for scanner in &scanners {
            tasks.push(scheduler.supervise((Task, &scanner.name), || scanner.run()));
        }
        tasks.push(Box::pin(owner.limited.run(owner)));
        let run = || owner.scan_cohorts(&kinds);
        tasks.push(scheduler.supervise((Task, "timers after a downtime"), run));
        for schedule in &scheduler.schedules {
            if runs_jobs && commands.balancer.owns(Workload::Schedule(&schedule.name)) {
                let work = (WorkKind::Schedule, schedule.name.as_str());
                tasks.push(scheduler.supervise(work, || (schedule.run)(schedule, scheduler)));
            }
        }
        if owns_sagas {
            let run = || owner.event_waits.run(scheduler);
            tasks.push(scheduler.supervise((Task, "waits for events"), run));
        }
        if owns_sagas && scheduler.catalog.sagas().next().is_some() {
            let run = || sagas::wake_stranded(scheduler);
            tasks.push(scheduler.supervise((Task, "changed waits"), run));
        }
        if commands.node.runs_here() {
            tasks.push(scheduler.supervise((Task, "count of jobs"), || job_counts::run(scheduler)));
        } else if owns_sagas {
            let run = || sagas::retry_blocked_by_code(scheduler);
            tasks.push(scheduler.supervise((Task, "blocked sagas"), run));
        }
        let clock = async {
            while scheduler.node.journal.guarantees().survives != Survives::Nothing {
                scheduler.node.host.sleep(RECORD_TIME_INTERVAL).await;
                self.record_time(&scanners).await;
            }
        };
        unless(scheduler.draining(), join(tasks.count(), clock)).await;
        let idle = async {
            scheduler.drain.delivered.reach(SIGNALLED).await;
            self.sends.idle().await;
            self.sagas.idle().await;
        };
        unless(idle, self.run_awaited_sagas(owns_sagas)).await;
        self.record_time(&scanners).await;
    }

    /// Dispatches sagas while an attempt of the draining node waits for one. Never ends.
    async fn run_awaited_sagas(self: &Arc<Self>, owns_sagas: bool) {
        let scanners = Clock::ALL.map(|clock| Scanner::new(self, JobKind::Saga, clock));
        loop {
            let run = async {
                if owns_sagas && !self.scheduler.is_draining() {
                    // After a fault, the next owner goes on.
                    let scans = Tasks::new();
                    scanners.iter().for_each(|scanner| scans.push(Box::pin(scanner.run())));
                    let _ = join(scans.count(), self.event_waits.run(&self.scheduler)).await;
                }
                pending::<()>().await;
            };
            unless(self.scheduler.drain.calls_changed.notified(), run).await;
        }
    }

    /// Dispatches the timers that a downtime has brought forward, until a read fails.
    async fn scan_cohorts(self: &Arc<Self>, kinds: &[JobKind]) -> Result<(), Fault> {
        let journal = self.scheduler.journal();
        let watch = journal.watch_records(DOWNTIMES);
        loop {
            // Only a saga that is loaded counts a new downtime.
            self.resting.clear();
            let mut scans = Tasks::new();
            for cohort in Downtimes::read(journal).await?.cohorts() {
                for kind in kinds {
                    let scanner = Scanner::of_cohort(self, *kind, cohort.clone());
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

    /// Records the journal time with an effect if a timer may be pending, in the journal or in a running saga.
    /// Streams that are scheduled to be forgotten wait for weeks, so they trigger this only at shutdown.
    async fn record_time(&self, scanners: &[Scanner<'_>]) {
        let scheduler = &self.scheduler;
        let mut writes = Writes::default();
        if scanners.iter().any(Scanner::has_timers) || !self.sagas.are_idle() {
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

    pub(crate) fn spawn_worker(self: &Arc<Self>, kind: JobKind, mailbox: Arc<Mailbox>) {
        let owner = Arc::clone(self);
        let worker = async move {
            unless(owner.ended.reach(SIGNALLED), owner.work(kind, &mailbox)).await;
        };
        drop(self.scheduler.node.host.spawn(kind.name(), Box::pin(worker)));
    }

    async fn work(&self, kind: JobKind, mailbox: &Mailbox) {
        let run = || -> BoxFuture<'_, _> {
            match kind {
                JobKind::Send => Box::pin(sends::run(&self.scheduler, mailbox)),
                JobKind::Saga => {
                    Box::pin(sagas::run(&self.scheduler, &self.event_waits, &self.resting, mailbox))
                }
            }
        };
        while !self.workers(kind).release(mailbox) {
            let _turns = mailbox.take_turns();
            let is_stopped = match kind {
                JobKind::Send => self.scheduler.drain.has_begun(),
                JobKind::Saga => self.scheduler.is_draining(),
            };
            if is_stopped || self.scheduler.retrying(&mailbox.work, run).await.is_none() {
                // The pointers stay in the journal, for the next owner.
                mailbox.take();
            }
        }
    }

    pub(crate) fn workers(&self, kind: JobKind) -> &Workers {
        match kind {
            JobKind::Send => &self.sends,
            JobKind::Saga => &self.sagas,
        }
    }
}

struct SignalOnDrop<'a>(&'a Watermark);

impl Drop for SignalOnDrop<'_> {
    fn drop(&mut self) {
        self.0.advance(SIGNALLED);
    }
}
