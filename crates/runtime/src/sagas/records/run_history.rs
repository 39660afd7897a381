//! The current run of a saga, as its events describe it: the start, the steps with their results, and the outcome.
//!
//! A node builds the history when it loads a saga, and keeps it up to date with each new event. The replay of the
//! function and the decisions of the machine read the history, and not the events.
//!
//! Loaded and pushed events pass through the same [`RunHistory::apply`], so a saga that is loaded again has the same
//! history. Its parts return `None` for an event that does not fit, such as the result of a step that was never
//! planned. [`recorded_step`] has what is known of one step.
//!
//! # Compensations
//!
//! Compensations run one at a time, from the last step to the first, once the run has its outcome (the function has
//! ended, or the saga was cancelled). `docs/guide/sagas.md` lists which steps need one. A compensation has
//! these states:
//!
//! | state | when | next state |
//! |---|---|---|
//! | `Recorded` | the run has its outcome, and the step must be reverted | `Due` |
//! | `Recorded` | `saga.keep()` covers the step, or the outcome leaves nothing to revert | `NotNeeded` |
//! | `Due` | the command succeeds | `Done` |
//! | `Due` | the command is rejected, or cannot be run | `Stuck` |
//! | `Stuck` | the saga is retried, or an operator replaces the command | `Due` |
//! | `Stuck` | an operator skips the compensation | `Skipped` |
//!
//! [`RecordedStep::compensation`] stores only `Done`, `Skipped`, and the `NotNeeded` that comes from a `saga.keep()`.
//! The other states are computed when an operator asks for the status.

mod recorded_step;

use std::collections::{BTreeMap, BTreeSet};

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Timestamp, payload_hash};
use prost::Message;

use self::recorded_step::Completion;
pub(crate) use self::recorded_step::RecordedStep;
use super::event::{
    EventCursor, MissedEvents, Plan, ResultKind, RunStart, SagaChange, SagaEvent, StepKind,
    StoredResult,
};
use super::remote_step::SettledSteps;
use crate::calls::RemoteWork;
use crate::command::stored::StoredCommand;
use crate::sagas::CompensationState;
use crate::sagas::waits::dropped_events::DroppedEvents;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::time::Time;

/// The current run of a saga, folded from its events.
#[derive(Debug, Default)]
pub(crate) struct RunHistory {
    /// The start of the run. Its `cursors` (the last received event of each name in each stream) are updated as the run
    /// receives events.
    pub(crate) began: RunStart,
    pub(crate) began_at: Timestamp,
    /// The steps, indexed by their numbers.
    pub(crate) steps: Vec<RecordedStep>,
    /// `Some` once the function has ended or the saga was cancelled.
    pub(crate) outcome: Option<RunOutcome>,
    /// `Some` once the saga has ended, which is after its children and its compensations.
    pub(crate) ended_at: Option<Timestamp>,
    /// The steps that have begun a child saga which has not ended yet.
    pub(crate) children: BTreeSet<u32>,
    /// True once a step has begun a child, even if that child has ended since.
    pub(crate) has_children: bool,
    /// The steps that were sent to another application, which has not said yet whether it has run them.
    pub(crate) unsettled: BTreeSet<u32>,
    /// What other applications have answered so far; `None` before the first `Settled` event.
    pub(crate) settled: Option<Box<SettledSteps>>,
    /// True once a step or a compensation was sent to another application.
    pub(crate) has_remote_steps: bool,
    /// True if a remote step is `detached`. The other compensations do not wait for such a step, so it may be
    /// compensated out of order.
    has_detached_steps: bool,
    /// The earliest time that the function has set with `saga.deadline`.
    pub(crate) deadline: Option<Time>,
    /// The total size of the run's events after `Began`.
    pub(crate) bytes: usize,
    /// True if retention has forgotten the input and the steps.
    pub(crate) is_forgotten: bool,
    /// True if earlier runs have stored [cursors](crate::sagas::waits::cursors) in separate records. Those cursors are
    /// missing from `began.cursors`.
    pub(crate) has_stored_cursors: bool,
    /// The names of the cursors that have changed since the run began its last child. When the run begins another
    /// child, they are stored as records, so that the child skips the events that this run has received.
    pub(crate) unshared_cursors: BTreeSet<String>,
    /// The highest offset among the events that the run has received.
    pub(crate) last_event: Option<u64>,
    /// True once a step other than a timer has a result.
    pub(crate) has_result_besides_timers: bool,
    /// The waits whose event may be lost: the wait has received it, but the function may then have dropped the future
    /// around the wait, as when a `join` loses a `select`.
    pub(crate) dropped_events: DroppedEvents,
    /// For each [cursor](super::event::Plan::cursor_name), the version up to which an operator has given the saga the
    /// events that it would have missed.
    pub(crate) accepted_events: BTreeMap<String, u64>,
    /// The [identities](RecordedStep::identity) of the requests that an operator has declared as separate steps.
    pub(crate) added_steps: BTreeSet<u64>,
    /// The number of steps with each [identity](RecordedStep::identity).
    steps_by_identity: BTreeMap<u64, u32>,
    /// The last step that has sent each command, by the hash of the command's name.
    last_commands: BTreeMap<u64, LastCommand>,
    /// The most recently completed step.
    last_completed: Option<u32>,
    /// The number of results so far.
    result_count: u32,
    /// The step whose compensation has most recently run or been skipped. Compensations run in reverse order, so only
    /// earlier steps can still need one. `None` if the run has detached steps, which break that order.
    last_compensated: Option<usize>,
}

/// How the function of a run has ended.
#[derive(Debug)]
pub(crate) enum RunOutcome {
    /// The function has returned, or the saga was cancelled. The caller gets this answer.
    Answered(StoredResult),
    /// The function has called `saga.again` with this input for the next run.
    Continued(StoredCommand),
}

/// The last step that has sent a given command. It is used to compute [`RecordedStep::is_next_round`] for the next step
/// with that command.
#[derive(Debug)]
struct LastCommand {
    step: u32,
    /// The run's [`last_event`](RunHistory::last_event) when the step was planned.
    last_event: Option<u64>,
}

impl RunHistory {
    /// Panics if the step does not exist.
    pub(crate) fn step(&self, number: u32) -> &RecordedStep {
        &self.steps[number as usize]
    }

    /// The answer of the saga; `None` while the function runs, or if it has called `saga.again`.
    pub(crate) fn answer(&self) -> Option<&StoredResult> {
        match &self.outcome {
            Some(RunOutcome::Answered(answer)) => Some(answer),
            _ => None,
        }
    }

    /// The number of steps before `number` that have this `identity`. `number` may refer to the next step, which is not
    /// planned yet.
    pub(crate) fn repetition(&self, number: u32, identity: u64) -> u32 {
        match self.steps.get(number as usize) {
            None => self.steps_by_identity.get(&identity).copied().unwrap_or_default(),
            Some(step) if step.identity == identity => step.repetition,
            // The step's name or input has changed since its first plan, so its stored count is for another identity.
            Some(_) => {
                let earlier = &self.steps[..number as usize];
                earlier.iter().filter(|step| step.identity == identity).count() as u32
            }
        }
    }

    /// True if a [downtime](crate::scheduler::downtime), a time in which no node ran, may make a pending timer, timeout
    /// or deadline due earlier.
    pub(super) fn counts_downtimes(&self) -> bool {
        let pending = self.steps.iter().filter(|step| step.completion.is_none());
        let mut due_times = pending.filter_map(|step| step.plan.due);
        self.outcome.is_none() && due_times.any(|due| due.set_after.is_some())
    }

    /// Makes the timers, timeouts and deadlines due earlier by the time in which no node ran.
    pub(super) fn apply_downtimes(&mut self, downtimes: &Downtimes) {
        for step in &mut self.steps {
            step.plan.due = step.plan.due.map(|due| downtimes.apply(due));
        }

        let deadlines = self.steps.iter().filter(|step| step.plan.kind() == StepKind::Deadline);
        self.deadline = deadlines.filter_map(|step| step.plan.due).min_by_key(|due| due.ms);
    }

    /// Applies `event`. `None` if this build does not know its change, or if its step does not exist.
    pub(crate) fn apply(&mut self, event: SagaEvent) -> Option<()> {
        self.apply_sized(event.encoded_len(), event)
    }

    /// Like [`apply`](Self::apply), for a caller that has just encoded the event and so knows its size in `bytes`.
    pub(crate) fn apply_sized(&mut self, bytes: usize, event: SagaEvent) -> Option<()> {
        self.bytes += bytes;
        let at = Timestamp::from_millis(event.at_ms);
        let number = event.step;

        match event.change? {
            SagaChange::Began(began) => {
                *self = Self { began: *began, began_at: at, ..Self::default() };
                self.unshared_cursors.extend(self.began.cursors.keys().cloned());
            }
            SagaChange::Planned(plan) => self.apply_plan(number, *plan, at)?,
            SagaChange::Completed(result) => {
                self.complete(number, result, at)?;
                // A failure may end a `try_join`, which then drops the events that it has received.
                if event.checks_drops {
                    self.note_drop(number);
                }
            }
            SagaChange::Deferred(result) => {
                self.step_mut(number)?.deferred = Some(Box::new(result))
            }
            SagaChange::Abandoned(()) => {
                self.step_mut(number)?.is_abandoned = true;
                self.note_drop(number);
                if !event.checks_drops {
                    self.dropped_events.excuse_all();
                }
            }
            SagaChange::ChildEnded(has_replied) => {
                self.step_mut(number)?.has_child_replied = has_replied;
                self.children.remove(&number);
            }
            SagaChange::Answered(answer) => self.outcome = Some(RunOutcome::Answered(answer)),
            SagaChange::Continued(input) => self.outcome = Some(RunOutcome::Continued(input)),
            SagaChange::Compensated(()) => {
                self.end_compensation(number, CompensationState::Done)?
            }
            SagaChange::Ended(_) => self.ended_at = Some(at),
            SagaChange::CursorsStored(()) => self.has_stored_cursors = true,
            SagaChange::Called(work) => self.bind_to_callee(number, *work)?,
            SagaChange::Settled(settlement) => {
                self.step_mut(number)?.remote.as_mut()?.settle(&settlement);
                self.settled.get_or_insert_default().add(&settlement, at);
                self.unsettled.remove(&number);
            }
            // An operator's retry changes only the saga's record, and not the history.
            SagaChange::Retried(()) => {}
            SagaChange::CompensationSkipped(()) => {
                self.end_compensation(number, CompensationState::Skipped)?;
            }
            SagaChange::CompensationReplaced(command) => {
                self.replace_compensation(number, command)?;
            }
            SagaChange::InputAccepted(digest) => {
                let step = self.step_mut(number)?;
                step.plan.digest = digest;
                step.is_input_accepted = true;
            }
            SagaChange::RenameAccepted(name) => self.step_mut(number)?.plan.name = Some(name),
            SagaChange::StepSkipped(skip) => {
                self.step_mut(number)?.is_skipped = true;
                self.added_steps.extend(skip.added);
            }
            SagaChange::EventsAccepted(missed) => self.accept_events(number, missed)?,
            SagaChange::EventsSkipped(missed) => _ = self.move_cursor(number, missed.last)?,
        }

        if Failpoint::ChildOutlivesParent.is_active() && self.outcome.is_some() {
            self.children.clear();
        }
        Some(())
    }

    /// Like [`apply`](Self::apply), for an ended saga whose early events were removed by retention. Applies only
    /// `Answered` and `Ended`, since the other remaining events are about forgotten steps. `Ended` has a `summary`,
    /// which repeats a few facts of the removed `Began`.
    pub(crate) fn apply_remaining(&mut self, event: SagaEvent) -> Option<()> {
        self.is_forgotten = true;
        if let Some(summary) = &event.summary {
            self.began.digest = summary.digest;
            self.began.run = summary.run;
            self.began.tuple_order = summary.tuple_order;
            self.began.request = summary.request;
            self.began_at = Timestamp::from_millis(summary.began_ms);
        }

        match event.change {
            Some(SagaChange::Answered(_) | SagaChange::Ended(_)) => self.apply(event),
            _ => Some(()),
        }
    }

    /// Adds the step `number` if it is the next one, and otherwise replaces its plan.
    fn apply_plan(&mut self, number: u32, plan: Plan, at: Timestamp) -> Option<()> {
        for kept in &plan.kept {
            self.step_mut(*kept)?.compensation = Some(CompensationState::NotNeeded);
        }
        if number as usize == self.steps.len() {
            self.add_step(number, &plan, at);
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
                let deadlines = self.deadline.into_iter().chain(plan.due);
                self.deadline = deadlines.min_by_key(|due| due.ms);
            }
            _ => {}
        }

        // An abandoned step is planned again if a new release awaits it. If another application runs such a step and
        // the saga has no result for it, mark it as unsettled (not known to have run). The saga then asks that
        // application for its recorded answer.
        if step.is_abandoned
            && step.deferred.is_none()
            && let Some(remote) = &mut step.remote
        {
            remote.is_unsettled = true;
            self.unsettled.insert(number);
        }

        step.plan = plan;
        step.is_abandoned = false;
        Some(())
    }

    /// Appends a step with the fields that only its first plan determines. The caller stores the plan itself.
    fn add_step(&mut self, number: u32, plan: &Plan, at: Timestamp) {
        let identity = plan.identity();
        let is_next_round = self.note_command(number, plan);

        let count = self.steps_by_identity.entry(identity).or_default();
        let repetition = *count;
        *count += 1;

        self.steps.push(RecordedStep {
            identity,
            repetition,
            is_next_round,
            planned_at: at,
            after: self.last_completed,
            ..RecordedStep::default()
        });
    }

    /// Notes the new step `number` as the last use of its command.
    ///
    /// Returns its [`RecordedStep::is_next_round`]: true if the step repeats the command, as the next turn of a loop
    /// does. That is so if the run has got a result, but no event, since it last sent the command.
    fn note_command(&mut self, number: u32, plan: &Plan) -> bool {
        let Some(command) = plan.command() else { return false };
        // Treat all commands without a `Tx` as one command: their handlers may call any saga, so two different commands
        // may begin sagas that wait for the same events.
        let command = if plan.kind() == StepKind::PlainCommand { "" } else { command };

        let current = LastCommand { step: number, last_event: self.last_event };
        let previous = self.last_commands.insert(payload_hash(command.as_bytes()), current);
        let Some(previous) = previous else { return false };

        let previous_step = self.step(previous.step);
        if previous_step.after == self.last_completed {
            // No result arrived between the two plans, so the steps run in parallel, in the same turn of a loop.
            previous_step.is_next_round
        } else {
            previous.last_event == self.last_event
        }
    }

    /// Gives the step `number` its result. If the result is an event, also advances the cursor, so that the next wait
    /// for such an event begins after this one.
    fn complete(&mut self, number: u32, result: StoredResult, at: Timestamp) -> Option<()> {
        let step = self.steps.get_mut(number as usize)?;
        let order = self.result_count;

        if let Some(cursor) = result.event {
            let name = step.plan.cursor_name(&step.plan.operation);
            self.unshared_cursors.insert(name.clone());
            self.began.cursors.insert(name, cursor);
            self.last_event = self.last_event.max(Some(cursor.offset));
            self.dropped_events.got(number, &step.plan, order);
        } else if step.has_child_replied {
            // The child may have received an event, which is lost if the function drops the child's reply.
            self.dropped_events.got(number, &step.plan, order);
        }

        self.has_result_besides_timers |= step.plan.kind() != StepKind::Timer;
        step.completion = Some(Completion { result, at, order });
        if self.dropped_events.awaits_ends() {
            self.dropped_events.ended(self.result_before(number), Some(order));
        }
        self.result_count += 1;
        self.last_completed = Some(number);
        Some(())
    }

    /// Notes that the function may have dropped futures after the latest result, which has ended the step `number`.
    fn note_drop(&mut self, number: u32) {
        let latest_result = self.result_count.checked_sub(1);
        self.dropped_events.dropped(self.result_before(number), latest_result);
    }

    /// Lets the next waits get the `missed` events, which have the type and the stream of the step `wait`.
    fn accept_events(&mut self, wait: u32, missed: MissedEvents) -> Option<()> {
        let first = missed.first?;
        let before_first = EventCursor { version: first.version.saturating_sub(1), ..first };
        let name = self.move_cursor(wait, before_first)?;
        self.accepted_events.insert(name, missed.last.version);
        Some(())
    }

    /// Sets the cursor of the step `wait` as an operator has decided, and returns the name of the cursor.
    fn move_cursor(&mut self, wait: u32, cursor: EventCursor) -> Option<String> {
        let plan = &self.steps.get(wait as usize)?.plan;
        let name = plan.cursor_name(&plan.operation);
        self.dropped_events.began(plan);
        self.unshared_cursors.insert(name.clone());
        self.began.cursors.insert(name.clone(), cursor);
        Some(name)
    }

    /// Notes that another application runs the step `number`. If the function has ended, `work` is the call for the
    /// step's compensation instead.
    fn bind_to_callee(&mut self, number: u32, work: RemoteWork) -> Option<()> {
        let remote = self.steps.get_mut(number as usize)?.remote.get_or_insert_default();
        self.has_remote_steps = true;
        self.has_detached_steps |= work.is_detached;

        if self.outcome.is_some() {
            remote.compensation = Some(work);
        } else {
            remote.work = Some(work);
            remote.is_unsettled = true;
            self.unsettled.insert(number);
        }
        Some(())
    }

    /// Notes that the compensation of the step `number` has run or was skipped.
    fn end_compensation(&mut self, number: u32, state: CompensationState) -> Option<()> {
        let index = number as usize;
        let step = self.steps.get_mut(index);
        self.last_compensated = (step.is_some() && !self.has_detached_steps).then_some(index);
        step?.compensation = Some(state);
        Some(())
    }

    fn replace_compensation(&mut self, number: u32, command: StoredCommand) -> Option<()> {
        let step = self.step_mut(number)?;
        let replaced = step.plan.compensation.replace(command);
        // Set this only at the first replacement, so that it keeps naming the command that the program had planned.
        if step.planned_compensation.is_none() {
            step.planned_compensation = replaced.map(|command| command.name);
        }

        if let Some(remote) = &mut step.remote {
            remote.is_compensation_replaced = remote.compensation.is_some();
        }
        Some(())
    }

    /// The [order](Completion::order) of the most recent result at the time when the step `number` was planned.
    fn result_before(&self, number: u32) -> Option<u32> {
        let predecessor = self.step(self.step(number).after?);
        Some(predecessor.completion.as_ref()?.order)
    }

    fn step_mut(&mut self, number: u32) -> Option<&mut RecordedStep> {
        self.steps.get_mut(number as usize)
    }

    /// The step to compensate next, and its compensation.
    ///
    /// `None` if no compensation is left. Also `None` while compensations must wait: until the function and all
    /// children have ended, and until it is known for each step in another application whether it has run. They do not
    /// wait for a step that is marked `detached`.
    pub(crate) fn next_compensation(&self) -> Option<(u32, &StoredCommand)> {
        let holds_up = |number: &u32| {
            self.step(*number).remote.as_ref().is_some_and(|remote| remote.holds_up())
        };
        if self.outcome.is_none()
            || !self.children.is_empty()
            || self.unsettled.iter().any(holds_up)
        {
            return None;
        }

        let is_due = |step| self.needs_compensation(step);
        let number = if Failpoint::CompensationInOrder.is_active() {
            self.steps.iter().position(is_due)?
        } else {
            let end = self.last_compensated.unwrap_or(self.steps.len());
            self.steps[..end].iter().rposition(is_due)?
        };
        Some((number as u32, self.steps[number].plan.compensation.as_ref()?))
    }

    /// True if the outcome of the run requires the compensation of `step`, and the compensation has not run yet.
    pub(crate) fn needs_compensation(&self, step: &RecordedStep) -> bool {
        let result = step.completion.as_ref().map(|completion| &completion.result);
        if Failpoint::RejectedStepStands.is_active()
            && result.is_some_and(|result| result.kind() == ResultKind::Rejection)
        {
            return false;
        }

        let kind = step.plan.kind();
        // A `saga.compensate` has no result. It counts as a step that has succeeded.
        let has_succeeded = step.has_succeeded()
            || kind == StepKind::Compensation
            || (Failpoint::TimedOutStepStands.is_active()
                && result.is_some_and(StoredResult::is_timeout));
        // The work may be done even though no success is recorded: by an external system, by a child that replied after
        // its step was dropped or timed out, or by another application.
        let may_have_effect = has_succeeded
            || kind.is_external()
            || step.has_child_replied
            || step.remote.as_ref().is_some_and(|remote| remote.has_run)
            || (Failpoint::UncountedTxCompensated.is_active() && kind == StepKind::Command);
        // A successful step is not reverted if the saga replies or calls `again`.
        let stays_in_effect = has_succeeded && self.answer().is_none_or(StoredResult::is_success);

        step.plan.compensation.is_some()
            && step.compensation.is_none()
            && may_have_effect
            && step.remote.as_ref().is_none_or(|remote| !remote.is_unsettled)
            && !stays_in_effect
    }
}
