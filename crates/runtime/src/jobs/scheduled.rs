//! Jobs as a kind of work: tells the scheduler how to run them, what runs beside them, and how to count them.
//!
//! Schedules are handled here too, although the scheduler does not dispatch them as it does jobs. Each schedule is a
//! background task that runs beside the workers of the jobs, and schedules are counted along with the jobs.

use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::Fault;
use futures_util::future::Either;

use super::backlog::BacklogCount;
use super::concurrency::LimitedJobs;
use super::schedules::{self, Occurrence, ScheduleRecord};
use super::stored::{FAILURES_PREFIX, StoredJob};
use super::{JobRecord, JobRuntime, PREFIX, kept_status, key, worker};
use crate::base::supervisor::WorkKind;
use crate::command::balance::Workload;
use crate::command::stored::read;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::limiter::Limiter;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::runner::Runner;
use crate::scheduler::scheduled_work::{Background, CommandOfItem, Queue, ScheduledWork};
use crate::scheduler::work_counts::{Problem, WorkCounts};
use crate::scheduler::workers::Mailbox;
use crate::{FindingCode, Pausable};

/// How the scheduler finds and dispatches jobs.
pub(super) const QUEUE: Queue = Queue {
    name: "send",
    records: &[PREFIX, FAILURES_PREFIX, schedules::PREFIX],
    work: WorkKind::Send,
    running_max: |limits| limits.sends_running,
    // No single node runs all jobs: the node is chosen for each command.
    workload: None,
    pausable: Some(Pausable::Sends),
    has_inner_timers: false,
    is_awaited: false,
};

/// While a job waits for its time, the jobs are counted at least this often, since the wall clock may be set.
const RECOUNT_WAIT_MAX: Duration = Duration::from_hours(24);

// The problems that the leader reports as findings when it counts the work items.
const DEAD: Problem =
    Problem { code: FindingCode::SendsDead, items: "sends that are dead letters" };
const FAILING: Problem =
    Problem { code: FindingCode::SendsFailing, items: "sends that keep failing" };
const UNKNOWN_SCHEDULE: Problem = Problem {
    code: FindingCode::SchedulesUnknown,
    items: "schedules that the leader does not have (see `schedules remove`)",
};

/// Runs the jobs and schedules that this node owns. The scheduler makes a new `ScheduledJobs` whenever the ownership of
/// scheduled work changes, as with a new leader.
pub(crate) struct ScheduledJobs {
    jobs: Arc<JobRuntime>,
    /// The due jobs that have a concurrency limit.
    limited: LimitedJobs,
}

/// How many jobs have not run yet.
#[derive(Default)]
struct OpenJobs {
    /// The jobs that are due now or later.
    waiting: usize,
    /// The dead letters.
    dead: usize,
    /// The waiting jobs that keep failing.
    failing: usize,
    backlogs: BacklogCount,
}

impl ScheduledJobs {
    pub(crate) fn new(jobs: &Arc<JobRuntime>) -> Self {
        let limited = LimitedJobs::new(jobs.scheduler.commands.clone());
        Self { jobs: Arc::clone(jobs), limited }
    }

    /// Counts the jobs and the schedules, and corrects the estimate against which `limits.sends` is checked.
    async fn count_open(&self, counts: &mut WorkCounts) -> Result<(), Fault> {
        let estimate = Arc::clone(&self.jobs.scheduler.commands.sends);
        let estimate_before = estimate.get();
        let open = self.count_jobs(counts).await?;
        self.count_schedules(counts).await?;
        self.tidy_statuses(counts).await;

        estimate.correct(estimate_before, open.waiting + open.dead);
        // Count again as soon as a job is rejected because of `limits.sends`. The estimate can drift too high, and
        // would otherwise keep rejecting jobs wrongly.
        counts.count_again_after(Box::pin(async move { estimate.limit_reached().await }));
        for (state, count) in [("waiting", open.waiting), ("dead-letter", open.dead)] {
            self.jobs.metrics.open.get_or_create(&[("state", state)]).set(count as i64);
        }
        self.jobs.metrics.failing.set(open.failing as i64);

        // A job that is paused, or waits for a slot, joins its backlog without a change of any record.
        let host = Arc::clone(&self.jobs.scheduler.node.host);
        if let Some(wait) = open.backlogs.until_next(host.wall_ms()) {
            let wait = wait.min(RECOUNT_WAIT_MAX);
            counts.count_again_after(Box::pin(async move { host.sleep(wait).await }));
        }
        self.jobs.metrics.backlogs.publish(open.backlogs);
        Ok(())
    }

    /// Adds each job to `counts`, and notes the dead letters and the jobs that keep failing.
    async fn count_jobs(&self, counts: &mut WorkCounts) -> Result<OpenJobs, Fault> {
        let journal = self.jobs.scheduler.journal();
        let downtimes = Downtimes::read(journal).await?;
        let now = self.jobs.scheduler.now();
        let mut open = OpenJobs::default();
        let mut scan = RecordScan::new(journal, PREFIX, "");
        while let Some(ScannedRecord { name, offset, record }) = scan.next::<JobRecord>().await? {
            let job = StoredJob::complete(journal, &name, offset, record).await?;
            if let Some(due) = job.due() {
                open.backlogs.add(&job.record, downtimes.apply(due), now);
            }
            let record = job.record;
            counts.add_item(&name, record.incarnation);
            let command = &record.command.name;
            let paused_since_ms = Occurrence::paused_since_ms(&self.jobs, command, &name).await?;

            let detail = || format!("`{command}`: {}", record.failures.last_error);
            if record.is_dead_letter() {
                open.dead += 1;
                counts.note_since(DEAD, &name, &detail(), record.dead_ms);
            } else {
                open.waiting += 1;
                if record.failures.are_many() && paused_since_ms.is_none() {
                    open.failing += 1;
                    counts.note(FAILING, &name, &detail());
                }
            }
        }
        Ok(open)
    }

    /// Tidies the kept statuses, and asks for another count when the time of the next one is over.
    ///
    /// A fault only asks for another count. It must not fail this one, whose findings matter most on a full disk.
    async fn tidy_statuses(&self, counts: &mut WorkCounts) {
        let scheduler = &self.jobs.scheduler;
        let tidied = Box::pin(kept_status::tidy(scheduler)).await;
        if let Some(wait) = tidied.unwrap_or(Some(Duration::ZERO)) {
            let host = Arc::clone(&scheduler.node.host);
            counts.count_again_after(Box::pin(async move { host.sleep(wait).await }));
        }
    }

    /// Adds each recorded schedule to `counts`, and notes those that this program does not have.
    async fn count_schedules(&self, counts: &mut WorkCounts) -> Result<(), Fault> {
        let mut scan = RecordScan::new(self.jobs.scheduler.journal(), schedules::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<ScheduleRecord>().await? {
            counts.add_item(&name, record.incarnation);
            if self.jobs.schedules.iter().any(|schedule| schedule.name == name) {
                for finding in record.into_findings(&name) {
                    counts.add_finding(finding);
                }
            } else {
                counts.note(UNKNOWN_SCHEDULE, &name, &record.cron);
            }
        }
        Ok(())
    }
}

impl ScheduledWork for ScheduledJobs {
    fn queue() -> &'static Queue {
        &QUEUE
    }

    fn start<'a>(&'a self, runner: &'a Arc<Runner>) -> Background<'a> {
        let jobs = &*self.jobs;
        let scheduler = &*jobs.scheduler;
        let mut background = Background::default();
        background.tasks.push(Box::pin(self.limited.run(runner)));
        for schedule in &jobs.schedules {
            if scheduler.commands.balancer.owns(Workload::Schedule(&schedule.name)) {
                let fire = || schedule.run(jobs);
                background.tasks.push(scheduler.supervise(
                    WorkKind::Schedule,
                    &schedule.name,
                    fire,
                ));
            }
        }
        background
    }

    /// Reads the command from the job's record. This is needed only if the job's pointer was stored with an empty
    /// value.
    ///
    /// The result is empty if the job is gone or cannot be read. Its worker then deals with that.
    fn command_of<'a>(&'a self, name: &'a str) -> CommandOfItem<'a> {
        Either::Right(Box::pin(async move {
            let journal = self.jobs.scheduler.journal();
            let job = read::<JobRecord>(journal, &key(name)).await.ok().flatten();
            job.map(|(_, job)| job.command.name).unwrap_or_default()
        }))
    }

    fn run<'a>(
        &'a self,
        runner: &'a Runner,
        mailbox: &'a Mailbox,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(worker::run(&self.jobs, runner, mailbox))
    }

    fn count<'a>(&'a self, counts: &'a mut WorkCounts) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(self.count_open(counts))
    }

    fn stop(&self) {
        let commands = &self.jobs.scheduler.commands;
        self.jobs.metrics.open.clear();
        self.jobs.metrics.failing.set(0);
        self.jobs.metrics.backlogs.clear();
        self.jobs.due_schedules.lock().clear();
        commands.node.findings.clear(FindingCode::ScheduleSkipped);
        // Resets the estimate of the number of jobs. If this node leads again, its first count restores it.
        commands.sends.correct(commands.sends.get(), 0);
    }

    fn limiter(&self) -> Option<&dyn Limiter> {
        Some(&self.limited)
    }
}
