//! Counts the open jobs for health, metrics and `limits.sends`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{Fault, Timestamp};
use catga_journal::failpoints::Failpoint;

use super::Scheduler;
use super::held_time::HeldTime;
use super::listing::{RecordScan, ScannedRecord};
use super::restore::{HANDED_OVER, RESUMED};
use crate::base::race::unless;
use crate::command::balance::Workload;
use crate::sagas;
use crate::sagas::{SagaRecord, SagaState};
use crate::sends;
use crate::sends::SendRecord;
use crate::sends::schedules;
use crate::sends::schedules::ScheduleRecord;
use crate::sends::stored::{FAILURES_PREFIX, StoredSend};
use crate::{Finding, FindingCode};

/// The name of this check in the store of findings.
const CHECK: &str = "census";

const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The pause per counted record, so that counting takes a few percent of a core at most.
const PAUSE_PER_RECORD: Duration = Duration::from_micros(50);

const HELD: FindingCode = FindingCode::RestoredJobsHeld;

#[derive(Default)]
struct Census {
    records: u32,
    sagas: VecMap<(String, &'static str), i64>,
    waiting_sends: usize,
    dead_sends: usize,
    of_schedules: Vec<Finding>,
    /// The number of jobs with each problem, and the first of them.
    problems: VecMap<FindingCode, (usize, String)>,
    /// When the oldest job with each problem was blocked.
    since: VecMap<FindingCode, Timestamp>,
}

/// Recounts the jobs after each change, until a read fails.
pub(crate) async fn run(scheduler: &Scheduler) -> Result<(), Fault> {
    let commands = &scheduler.commands;
    let watched = [sagas::PREFIX, sends::PREFIX, FAILURES_PREFIX, schedules::PREFIX, RESUMED];
    let [sagas, sends, failures, schedules, resumed] =
        watched.map(|key| commands.node.journal.watch_records(key));
    commands.pauses.report_to(&resumed);
    if commands.balancer.owns(Workload::Sagas) && !commands.node.supervisor.is_held() {
        sagas::retry_blocked_by_code(scheduler).await?;
    }
    loop {
        let estimate = commands.sends.get();
        let census = Census::take(scheduler).await?;
        commands.sends.correct(estimate, census.waiting_sends + census.dead_sends);
        census.publish(scheduler);
        let is_held = commands.node.supervisor.is_held() || census.problems.contains_key(&HELD);
        HeldTime::record(commands, is_held).await?;
        let next = commands.node.host.now() + PAUSE_MIN.max(PAUSE_PER_RECORD * census.records);
        let sends = unless(sends.changed(), failures.changed());
        let jobs = unless(sagas.changed(), unless(sends, schedules.changed()));
        unless(jobs, unless(resumed.changed(), commands.sends.limit_reached())).await;
        commands.node.host.sleep(next.saturating_sub(commands.node.host.now())).await;
    }
}

/// Clears the metrics and warnings that this node reported as the leader.
pub(super) fn clear(scheduler: &Scheduler) {
    scheduler.metrics.sagas.clear();
    scheduler.metrics.sends.clear();
    scheduler.holds_no_jobs.store(false, Ordering::Release);
    scheduler.node.findings.replace(CHECK, Vec::new());
    scheduler.due_schedules.lock().clear();
    scheduler.node.findings.clear(FindingCode::ScheduleSkipped);
    scheduler.node.supervisor.streaks.clear();
    scheduler.commands.sends.correct(scheduler.commands.sends.get(), 0);
}

impl Census {
    async fn take(scheduler: &Scheduler) -> Result<Self, Fault> {
        let journal = scheduler.journal();
        let mut census = Self::default();
        let is_resumed = scheduler.is_resumed().await?;
        let is_held = |it| it == HANDED_OVER || (!is_resumed && it != journal.incarnation());
        let mut scan = RecordScan::new(journal, sagas::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<SagaRecord>().await? {
            census.add_job(&name, is_held(record.incarnation));
            census.add_saga(&name, &record);
        }
        let mut scan = RecordScan::new(journal, sends::PREFIX, "");
        while let Some(ScannedRecord { name, offset, record }) = scan.next::<SendRecord>().await? {
            let record = StoredSend::complete(journal, &name, offset, record).await?.record;
            census.add_job(&name, is_held(record.incarnation));
            let is_paused =
                schedules::Occurrence::paused_since_ms(scheduler, &record.command.name, &name)
                    .await?
                    .is_some();
            census.add_send(&name, &record, is_paused);
        }
        let mut scan = RecordScan::new(journal, schedules::PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<ScheduleRecord>().await? {
            census.add_job(&name, is_held(record.incarnation));
            if scheduler.schedules.iter().any(|schedule| schedule.name == name) {
                census.of_schedules.extend(record.into_findings(&name));
            } else {
                census.note(FindingCode::SchedulesUnknown, &name, &record.cron);
            }
        }
        Ok(census)
    }

    fn add_job(&mut self, name: &str, is_held: bool) {
        self.records = self.records.saturating_add(1);
        if is_held {
            self.note(HELD, name, "");
        }
    }

    fn add_saga(&mut self, name: &str, record: &SagaRecord) {
        let command = name.split('/').next().unwrap_or_default();
        *self.sagas.entry((command.to_owned(), record.state().as_str())).or_default() += 1;
        if let Some(block) = &record.block
            && !Failpoint::PausedSagaUnreported.is_active()
        {
            let code = if record.state() == SagaState::Stuck {
                FindingCode::SagasStuck
            } else {
                FindingCode::SagasPaused
            };
            self.note(code, name, &block.reason);
            self.date(code, record.blocked_ms());
        } else if let Some(step) = record.failures.iter().find(|it| it.failures.are_many()) {
            self.note(FindingCode::StepsFailing, name, &step.failures.last_error);
        } else if record.is_half_full {
            self.note(FindingCode::SagasLarge, name, "");
        }
    }

    fn add_send(&mut self, name: &str, record: &SendRecord, is_paused: bool) {
        let detail = || format!("`{}`: {}", record.command.name, record.failures.last_error);
        if record.is_dead_letter() {
            self.dead_sends += 1;
            self.date(FindingCode::SendsDead, record.dead_ms);
            return self.note(FindingCode::SendsDead, name, &detail());
        }
        self.waiting_sends += 1;
        if record.failures.are_many() && !is_paused {
            self.note(FindingCode::SendsFailing, name, &detail());
        }
    }

    fn note(&mut self, problem: FindingCode, job: &str, detail: &str) {
        let first = || if detail.is_empty() { job.to_owned() } else { format!("{job}: {detail}") };
        self.problems.entry(problem).or_insert_with(|| (0, first())).0 += 1;
    }

    fn date(&mut self, problem: FindingCode, at_ms: u64) {
        if at_ms > 0 && self.since.get(&problem).is_none_or(|it| at_ms < it.as_millis()) {
            self.since.insert(problem, Timestamp::from_millis(at_ms));
        }
    }

    fn publish(&self, scheduler: &Scheduler) {
        let metrics = &scheduler.metrics;
        metrics.sagas.clear();
        for ((command, state), count) in &self.sagas {
            let labels = [("command", command.clone()), ("state", (*state).to_owned())];
            metrics.sagas.get_or_create(&labels).set(*count);
        }
        for (state, count) in [("waiting", self.waiting_sends), ("dead-letter", self.dead_sends)] {
            metrics.sends.get_or_create(&[("state", state)]).set(count as i64);
        }
        let warnings = self.problems.iter().map(|(code, (count, first))| {
            code.counted(counted_jobs(*code), count, first).dated(self.since.get(code).copied())
        });
        let findings = warnings.chain(self.of_schedules.iter().cloned()).collect();
        scheduler.node.findings.replace(CHECK, findings);
        scheduler.holds_no_jobs.store(!self.problems.contains_key(&HELD), Ordering::Release);
    }
}

fn counted_jobs(problem: FindingCode) -> &'static str {
    match problem {
        FindingCode::SagasStuck => "stuck sagas",
        FindingCode::SagasPaused => "paused sagas",
        FindingCode::SchedulesUnknown => {
            "schedules that the leader does not have (see `schedules remove`)"
        }
        FindingCode::StepsFailing => "sagas with a step that keeps failing",
        FindingCode::SagasLarge => "sagas past half of the limits of a run (use `saga.again`)",
        FindingCode::SendsDead => "sends that are dead letters",
        FindingCode::SendsFailing => "sends that keep failing",
        _ => {
            "sends, schedules and sagas of a restored backup, or of an interrupted hand-over that must be \
             repeated, which are held until `resume`"
        }
    }
}
