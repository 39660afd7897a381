//! Makes sagas a kind of [`ScheduledWork`] for the scheduler.
//!
//! When a saga is due, the scheduler calls [`ScheduledWork::run`], which starts a [`worker`]. This file also lists the background
//! tasks that wake sagas, and counts the open sagas for metrics and health findings.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::Fault;
use futures_util::future::Either;

use super::operators::repair::retry_blocked_by_code;
use super::resting::RestingSagas;
use super::step_slots::StepSlots;
use super::waits::stranded::wake_stranded;
use super::{EventWaits, PREFIX, SagaRecord, SagaRuntime, SagaState, worker};
use crate::FindingCode;
use crate::base::supervisor::WorkKind;
use crate::command::balance::Workload;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::runner::Runner;
use crate::scheduler::scheduled_work::{Background, CommandOfItem, Queue, ScheduledWork};
use crate::scheduler::work_counts::{Problem, WorkCounts};
use crate::scheduler::workers::Mailbox;

/// The scheduler's queue for sagas. Its entries, `catga.agenda/saga/…`, are *pointers*: records that say when a saga is
/// due.
pub(crate) const QUEUE: Queue = Queue {
    name: "saga",
    records: &[PREFIX],
    work: WorkKind::Saga,
    running_max: |limits| limits.sagas_running,
    workload: Some(Workload::Sagas),
    pausable: None,
    has_inner_timers: true,
    is_awaited: true,
};

// The problems that are reported as findings when the open sagas are counted, most serious first.
const STUCK: Problem = Problem { code: FindingCode::SagasStuck, items: "stuck sagas" };
const PAUSED: Problem = Problem { code: FindingCode::SagasPaused, items: "paused sagas" };
const FAILING: Problem =
    Problem { code: FindingCode::StepsFailing, items: "sagas with a step that keeps failing" };
const LARGE: Problem = Problem {
    code: FindingCode::SagasLarge,
    items: "sagas past half of the limits of a run (use `saga.again`)",
};

/// The state that is valid only while this node is the one that runs the sagas. It is created anew each time the node
/// takes over that role.
pub(crate) struct ScheduledSagas {
    sagas: Arc<SagaRuntime>,
    event_waits: EventWaits,
    resting: RestingSagas,
    step_slots: StepSlots,
}

impl ScheduledSagas {
    pub(crate) fn new(sagas: &Arc<SagaRuntime>) -> Self {
        Self {
            sagas: Arc::clone(sagas),
            event_waits: EventWaits::default(),
            resting: RestingSagas::default(),
            step_slots: StepSlots::new(sagas.scheduler.node.limits.steps_running),
        }
    }

    /// Adds the open sagas and their problems to `counts`, and sets the gauge of open sagas.
    async fn count_open(&self, counts: &mut WorkCounts) -> Result<(), Fault> {
        let scheduler = &*self.sagas.scheduler;
        // Before its first count, a new leader retries the sagas that are blocked because the code could not continue
        // them. The leader's release may have fixed the code, and they should then not be reported as blocked.
        if counts.is_first
            && scheduler.commands.balancer.owns(Workload::Sagas)
            && !scheduler.node.supervisor.is_in_safe_mode()
        {
            retry_blocked_by_code(scheduler).await?;
        }

        let mut by_command_and_state = BTreeMap::<(String, &'static str), i64>::new();
        let mut scan = RecordScan::new(scheduler.journal(), PREFIX, "");
        while let Some(ScannedRecord { name, record, .. }) = scan.next::<SagaRecord>().await? {
            counts.add_item(&name, record.incarnation);
            note_problem(counts, &name, &record);
            let group = (command_in(&name).to_owned(), record.state().as_str());
            *by_command_and_state.entry(group).or_default() += 1;
        }

        // Clear first, to remove the gauges of commands and states that no longer have any sagas.
        let gauges = &self.sagas.metrics.open;
        gauges.clear();
        for ((command, state), count) in &by_command_and_state {
            let labels = vec![("command", command.clone()), ("state", (*state).to_owned())];
            gauges.get_or_create(&labels).set(*count);
        }
        Ok(())
    }
}

impl ScheduledWork for ScheduledSagas {
    fn queue() -> &'static Queue {
        &QUEUE
    }

    fn start<'a>(&'a self, _: &'a Arc<Runner>) -> Background<'a> {
        let sagas = &*self.sagas;
        let scheduler = &*sagas.scheduler;
        sagas.local_starts.open(scheduler.node.limits.sagas_running);

        let follow_events = || self.event_waits.run(sagas);
        let mut tasks =
            vec![scheduler.supervise(WorkKind::Task, "waits for events", follow_events)];
        if scheduler.catalog.sagas().next().is_some() {
            let wake = || wake_stranded(scheduler);
            tasks.push(scheduler.supervise(WorkKind::Task, "changed waits", wake));
        }
        // A leader retries blocked sagas in `count_open`. A follower that runs sagas never counts them, so it needs a
        // separate task for the retry.
        if !scheduler.node.runs_here() {
            let retry = || retry_blocked_by_code(scheduler);
            tasks.push(scheduler.supervise(WorkKind::Task, "blocked sagas", retry));
        }

        // While the node drains for a shutdown, sagas keep running as long as a delivery, a job or a step awaits the
        // answer of one. So the task that wakes sagas for events must run then too.
        Background { tasks, in_drain: Some(Box::new(move || Box::pin(follow_events()))) }
    }

    fn command_of<'a>(&'a self, name: &'a str) -> CommandOfItem<'a> {
        Either::Left(ready(command_in(name).to_owned()))
    }

    fn run<'a>(
        &'a self,
        runner: &'a Runner,
        mailbox: &'a Mailbox,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        let worker = worker::run(&self.sagas, &self.event_waits, &self.resting, runner, mailbox);
        Box::pin(self.step_slots.scope(command_in(&mailbox.name), &mailbox.work, worker))
    }

    fn count<'a>(&'a self, counts: &'a mut WorkCounts) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(self.count_open(counts))
    }

    fn stop(&self) {
        self.sagas.local_starts.close();
        self.sagas.metrics.open.clear();
    }

    fn clear_cache(&self) {
        self.resting.clear();
    }
}

/// The command of the saga `name`, which is `COMMAND/KEY[/PRINCIPAL]`.
pub(super) fn command_in(name: &str) -> &str {
    name.split('/').next().unwrap_or_default()
}

/// Notes the most serious problem of the saga `name`, if it has any.
fn note_problem(counts: &mut WorkCounts, name: &str, record: &SagaRecord) {
    if let Some(block) = &record.block
        && !Failpoint::PausedSagaUnreported.is_active()
    {
        let problem = if record.state() == SagaState::Stuck { STUCK } else { PAUSED };
        counts.note_since(problem, name, &block.reason, record.blocked_ms());
    } else if let Some(step) = record.failures.iter().find(|step| step.failures.are_many()) {
        counts.note(FAILING, name, &step.failures.last_error);
    } else if record.is_half_full {
        counts.note(LARGE, name, "");
    }
}
