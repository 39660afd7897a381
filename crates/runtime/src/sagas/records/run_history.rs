//! Folds the events of a saga into the state of its current run.

use std::collections::BTreeSet;

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Timestamp, payload_hash};
use catga_journal::failpoints::Failpoint;
use prost::Message;
use serde::Serialize;

use super::event::{Plan, ResultKind, RunStart, SagaChange, SagaEvent, StepKind, StoredResult};
use super::remote_step::{RemoteStep, SettledSteps};
use crate::command::stored::StoredCommand;
use crate::sagas::waits::dropped_events::DroppedEvents;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::time::Time;

/// The current run of a saga, folded from its events.
#[derive(Debug, Default)]
pub(crate) struct RunHistory {
    /// The start of the run. Its cursors advance as the run receives events.
    pub(crate) began: RunStart,
    pub(crate) began_at: Timestamp,
    pub(crate) steps: Vec<RecordedStep>,
    /// Some once the function has ended or was cancelled.
    pub(crate) outcome: Option<RunOutcome>,
    pub(crate) ended_at: Option<Timestamp>,
    /// The steps whose children have not ended.
    pub(crate) children: VecSet<u32>,
    /// True once a step has begun a child.
    pub(crate) has_children: bool,
    /// The steps of which it is not known whether another application has run them, or will.
    pub(crate) unsettled: VecSet<u32>,
    /// None before the first of them is settled.
    pub(crate) settled: Option<Box<SettledSteps>>,
    /// True if another application runs a step or a compensation.
    pub(crate) has_remote_steps: bool,
    /// True if a step may be compensated out of order.
    has_detached_steps: bool,
    /// The earliest deadline.
    pub(crate) deadline: Option<Time>,
    /// The size of the events.
    pub(crate) bytes: usize,
    /// True if the input and the steps are forgotten.
    pub(crate) is_forgotten: bool,
    /// True if earlier runs have left cursors that the start of this run does not have.
    pub(crate) has_stored_cursors: bool,
    /// The names of the cursors that have changed since the run began its last child.
    pub(crate) unshared_cursors: BTreeSet<String>,
    /// The highest offset of the events that the run has got.
    pub(crate) last_event: Option<u64>,
    /// True if a step that is no timer has a result.
    pub(crate) has_result_besides_timers: bool,
    pub(crate) dropped_events: DroppedEvents,
    /// The number of steps with each identity.
    identities: VecMap<u64, u32>,
    /// The last step of each command, by the hash of its name, with the [`last_event`](Self::last_event) at its plan.
    last_commands: VecMap<u64, (u32, Option<u64>)>,
    /// The step that got a result last.
    last_result: Option<u32>,
    results: u32,
    /// The step that was compensated or skipped last. Compensations run in reverse order, so no later one is left.
    last_compensated: Option<usize>,
}

#[derive(Debug)]
pub(crate) enum RunOutcome {
    Answered(StoredResult),
    Continued(StoredCommand),
}

#[derive(Debug, Default)]
pub(crate) struct RecordedStep {
    pub(crate) plan: Plan,
    /// The [`Plan::identity`] of its first plan. Operator requests do not change it.
    pub(crate) identity: u64,
    /// The number of earlier steps with that identity.
    pub(crate) repetition: u32,
    /// True if the run has sent its command before, and has got a result and no event since.
    pub(crate) is_next_round: bool,
    pub(crate) planned_at: Timestamp,
    /// The step that had got a result last when this one was planned.
    pub(crate) after: Option<u32>,
    pub(crate) completion: Option<Completion>,
    /// The result that completes the step once the function awaits it. Boxed, since it is rare.
    pub(crate) deferred: Option<Box<StoredResult>>,
    pub(crate) is_abandoned: bool,
    /// True if an operator skipped this step; replay does not match it to changed input.
    pub(crate) is_skipped: bool,
    /// True if an operator accepted changed input, so the plan's digest no longer matches its stored input.
    pub(crate) is_input_accepted: bool,
    /// The command that the program named as its compensation, if an operator has replaced that.
    pub(crate) planned_compensation: Option<String>,
    /// None while the compensation may still run.
    pub(crate) compensation: Option<CompensationState>,
    has_child_replied: bool,
    /// None unless another application runs it or its compensation.
    pub(crate) remote: Option<Box<RemoteStep>>,
}

#[derive(Debug)]
pub(crate) struct Completion {
    pub(crate) result: StoredResult,
    pub(crate) at: Timestamp,
    /// The index among the results of the run.
    pub(crate) order: u32,
}

impl RunHistory {
    /// Folds an event. None if it is unknown, or about a step that does not exist.
    pub(crate) fn apply(&mut self, event: SagaEvent) -> Option<()> {
        self.apply_sized(event.encoded_len(), event)
    }

    /// As [`apply`](Self::apply), for an event whose encoding is known to have `bytes`.
    pub(super) fn apply_sized(&mut self, bytes: usize, event: SagaEvent) -> Option<()> {
        self.bytes += bytes;
        let at = Timestamp::from_millis(event.at_ms);
        let number = event.step;
        let step = self.steps.get_mut(number as usize);
        if let Some(SagaChange::Compensated(()) | SagaChange::CompensationSkipped(())) =
            event.change
        {
            self.last_compensated =
                Some(number as usize).filter(|_| step.is_some() && !self.has_detached_steps);
        }
        match event.change? {
            SagaChange::Began(began) => {
                *self = Self { began: *began, began_at: at, ..Self::default() };
                self.unshared_cursors.extend(self.began.cursors.keys().cloned());
            }
            SagaChange::Planned(plan) => self.plan(number, *plan, at)?,
            SagaChange::Completed(result) => {
                let step = step?;
                if let Some(cursor) = result.event {
                    let name = step.plan.cursor_name(&step.plan.operation);
                    self.unshared_cursors.insert(name.clone());
                    self.began.cursors.insert(name, cursor);
                    self.last_event = self.last_event.max(Some(cursor.offset));
                    self.dropped_events.got(number, &step.plan, self.results);
                } else if step.has_child_replied {
                    self.dropped_events.got(number, &step.plan, self.results);
                }
                self.has_result_besides_timers |= step.plan.kind() != StepKind::Timer;
                step.completion = Some(Completion { result, at, order: self.results });
                if self.dropped_events.awaits_ends() {
                    self.dropped_events.ended(self.order_before(number), Some(self.results));
                }
                (self.results, self.last_result) = (self.results + 1, Some(number));
            }
            SagaChange::Deferred(result) => step?.deferred = Some(Box::new(result)),
            SagaChange::Abandoned(()) => {
                step?.is_abandoned = true;
                self.dropped_events.dropped(self.order_before(number), self.results.checked_sub(1));
            }
            SagaChange::ChildEnded(has_replied) => {
                step?.has_child_replied = has_replied;
                self.children.remove(&number);
            }
            SagaChange::Answered(answer) => self.outcome = Some(RunOutcome::Answered(answer)),
            SagaChange::Continued(input) => self.outcome = Some(RunOutcome::Continued(input)),
            SagaChange::Compensated(()) => step?.compensation = Some(CompensationState::Done),
            SagaChange::Ended(_) => self.ended_at = Some(at),
            SagaChange::CursorsStored(()) => self.has_stored_cursors = true,
            SagaChange::Called(job) => {
                let remote = step?.remote.get_or_insert_default();
                self.has_remote_steps = true;
                self.has_detached_steps |= job.is_detached;
                if self.outcome.is_some() {
                    remote.undo = Some(*job);
                } else {
                    (remote.job, remote.is_unsettled) = (Some(*job), true);
                    self.unsettled.insert(number);
                }
            }
            SagaChange::Settled(settlement) => {
                step?.remote.as_mut()?.settle(&settlement);
                self.settled.get_or_insert_default().add(&settlement, at);
                self.unsettled.remove(&number);
            }
            SagaChange::Retried(()) => {}
            SagaChange::CompensationSkipped(()) => {
                step?.compensation = Some(CompensationState::Skipped)
            }
            SagaChange::CompensationReplaced(command) => {
                let step = step?;
                let former = step.plan.compensation.replace(command).map(|it| it.name);
                step.planned_compensation = step.planned_compensation.take().or(former);
                step.remote.iter_mut().for_each(|it| it.is_undo_replaced = it.undo.is_some());
            }
            SagaChange::InputAccepted(digest) => {
                let step = step?;
                (step.plan.digest, step.is_input_accepted) = (digest, true);
            }
            SagaChange::RenameAccepted(name) => step?.plan.name = Some(name),
            SagaChange::StepSkipped(()) => step?.is_skipped = true,
        }
        if Failpoint::ChildOutlivesParent.is_active() && self.outcome.is_some() {
            self.children.clear();
        }
        Some(())
    }

    /// Folds a remaining event of a forgotten saga. Only the answer and the end are applied.
    pub(crate) fn apply_remaining(&mut self, event: SagaEvent) -> Option<()> {
        self.is_forgotten = true;
        if let Some(summary) = &event.summary {
            (self.began.digest, self.began.run) = (summary.digest, summary.run);
            self.began.tuple_order = summary.tuple_order;
            self.began_at = Timestamp::from_millis(summary.began_ms);
        }
        match event.change {
            Some(SagaChange::Answered(_) | SagaChange::Ended(_)) => self.apply(event),
            _ => Some(()),
        }
    }

    fn plan(&mut self, number: u32, plan: Plan, at: Timestamp) -> Option<()> {
        for kept in &plan.kept {
            self.steps.get_mut(*kept as usize)?.compensation = Some(CompensationState::NotNeeded);
        }
        if number as usize == self.steps.len() {
            let identity = plan.identity();
            let is_next_round = self.add_round(number, &plan);
            let count = self.identities.entry(identity).or_default();
            self.steps.push(RecordedStep {
                identity,
                repetition: std::mem::replace(count, *count + 1),
                is_next_round,
                planned_at: at,
                after: self.last_result,
                ..RecordedStep::default()
            });
        }
        let step = self.steps.get_mut(number as usize)?;
        match plan.kind() {
            StepKind::Child if step.completion.is_none() => {
                self.children.insert(number);
                self.has_children = true;
                self.unshared_cursors.clear();
                self.dropped_events.began(&plan);
            }
            StepKind::Event if step.completion.is_none() => self.dropped_events.began(&plan),
            StepKind::Deadline => {
                self.deadline = self.deadline.into_iter().chain(plan.due).min_by_key(|due| due.ms)
            }
            _ => {}
        }
        // A new release awaits an abandoned step again, and gets the answer that the callee has recorded.
        if let Some(remote) =
            step.remote.as_mut().filter(|_| step.is_abandoned && step.deferred.is_none())
        {
            remote.is_unsettled = true;
            self.unsettled.insert(number);
        }
        (step.plan, step.is_abandoned) = (plan, false);
        Some(())
    }

    /// Notes the new step `number`, and returns its [`RecordedStep::is_next_round`].
    fn add_round(&mut self, number: u32, plan: &Plan) -> bool {
        let Some(command) = plan.command() else { return false };
        // Each handler without a `Tx` may call a saga that takes events, so they count as one command.
        let command = if plan.kind() == StepKind::PlainCommand { "" } else { command };
        let former =
            self.last_commands.insert(payload_hash(command.as_bytes()), (number, self.last_event));
        let Some((former, last_event)) = former else { return false };
        match self.step(former) {
            parallel if parallel.after == self.last_result => parallel.is_next_round,
            _ => last_event == self.last_event,
        }
    }

    /// The order of the result upon which the step `number` was planned.
    fn order_before(&self, number: u32) -> Option<u32> {
        Some(self.step(self.step(number).after?).completion.as_ref()?.order)
    }

    pub(crate) fn step(&self, number: u32) -> &RecordedStep {
        &self.steps[number as usize]
    }

    /// The number of steps before `number` that have this identity.
    pub(crate) fn repetition(&self, number: u32, identity: u64) -> u32 {
        match self.steps.get(number as usize) {
            None => self.identities.get(&identity).copied().unwrap_or_default(),
            Some(step) if step.identity == identity => step.repetition,
            Some(_) => {
                self.steps[..number as usize].iter().filter(|it| it.identity == identity).count()
                    as u32
            }
        }
    }

    /// True if a downtime may bring a timer of the run forward.
    pub(super) fn counts_downtimes(&self) -> bool {
        let is_pending = |step: &&RecordedStep| step.completion.is_none();
        let mut times = self.steps.iter().filter(is_pending).filter_map(|step| step.plan.due);
        self.outcome.is_none() && times.any(|due| due.set_after.is_some())
    }

    pub(super) fn apply_downtimes(&mut self, downtimes: &Downtimes) {
        for step in &mut self.steps {
            step.plan.due = step.plan.due.map(|due| downtimes.apply(due));
        }
        let deadlines = self.steps.iter().filter(|step| step.plan.kind() == StepKind::Deadline);
        self.deadline = deadlines.filter_map(|step| step.plan.due).min_by_key(|due| due.ms);
    }

    pub(crate) fn answer(&self) -> Option<&StoredResult> {
        match &self.outcome {
            Some(RunOutcome::Answered(answer)) => Some(answer),
            _ => None,
        }
    }

    /// The step to compensate next, once the function and all children have ended, and remote steps are settled.
    pub(crate) fn next_compensation(&self) -> Option<(u32, &StoredCommand)> {
        let holds_up =
            |step: &u32| self.step(*step).remote.as_ref().is_some_and(|it| it.holds_up());
        if self.outcome.is_none()
            || !self.children.is_empty()
            || self.unsettled.iter().any(holds_up)
        {
            return None;
        }
        let is_due = |step| self.needs_compensation(step);
        let number = match Failpoint::CompensationInOrder.is_active() {
            true => self.steps.iter().position(is_due)?,
            false => self.steps[..self.last_compensated.unwrap_or(self.steps.len())]
                .iter()
                .rposition(is_due)?,
        };
        Some((number as u32, self.steps[number].plan.compensation.as_ref()?))
    }

    /// True if the outcome of the run requires the compensation of `step`, and it has not run.
    pub(crate) fn needs_compensation(&self, step: &RecordedStep) -> bool {
        let result = step.completion.as_ref().map(|completion| &completion.result);
        if Failpoint::RejectedStepStands.is_active()
            && result.is_some_and(|result| result.kind() == ResultKind::Rejection)
        {
            return false;
        }
        let kind = step.plan.kind();
        let has_succeeded = step.has_succeeded()
            || kind == StepKind::Compensation
            || (Failpoint::TimedOutStepStands.is_active()
                && result.is_some_and(StoredResult::is_timeout));
        let may_have_effect = has_succeeded
            || kind.is_external()
            || step.has_child_replied
            || step.remote.as_ref().is_some_and(|it| it.has_run)
            || (Failpoint::UncountedTxCompensated.is_active() && kind == StepKind::Command);
        let is_wanted = has_succeeded && self.answer().is_none_or(StoredResult::is_success);
        step.plan.compensation.is_some()
            && step.compensation.is_none()
            && may_have_effect
            && step.remote.as_ref().is_none_or(|it| !it.is_unsettled)
            && !is_wanted
    }
}

impl RecordedStep {
    /// Its result, also if that is deferred.
    pub(crate) fn result(&self) -> Option<&StoredResult> {
        self.completion.as_ref().map(|it| &it.result).or(self.deferred.as_deref())
    }

    /// True if another application must still say whether the step or its compensation has run.
    pub(crate) fn awaits_callee(&self) -> bool {
        let Some(remote) = &self.remote else { return false };
        remote.is_unsettled || (remote.undo.is_some() && self.compensation.is_none())
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        self.completion.as_ref().is_some_and(|completion| completion.result.is_success())
    }

    /// True if another application runs the step.
    pub(crate) fn is_remote(&self) -> bool {
        self.remote.as_ref().is_some_and(|it| it.job.is_some())
    }

    /// True if its compensation is bound to another application.
    pub(crate) fn has_remote_compensation(&self) -> bool {
        self.remote.as_ref().is_some_and(|it| it.undo.is_some())
    }

    /// True until the step has a result or is abandoned.
    pub(crate) fn is_open(&self) -> bool {
        self.plan.kind().has_result() && self.completion.is_none() && !self.is_abandoned
    }
}

/// The state of the compensation of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum CompensationState {
    /// The outcome of the saga decides whether it runs.
    Recorded,
    /// It has to run.
    Due,
    /// It has run.
    Done,
    /// An operator has skipped it.
    Skipped,
    /// It never runs.
    NotNeeded,
    /// It has to run, and waits for an operator.
    Stuck,
}
