//! Applies an event of a saga to the history of its run.
//!
//! The same code handles an event that is loaded and an event that was just pushed, so a saga that is loaded again has
//! the same history. The functions here return `None` for an event that does not fit, such as the result of a step that
//! was never planned.

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Timestamp, payload_hash};
use prost::Message;

use super::recorded_step::Completion;
use super::{LastCommand, RecordedStep, RunHistory, RunOutcome};
use crate::calls::RemoteWork;
use crate::command::stored::StoredCommand;
use crate::sagas::CompensationState;
use crate::sagas::records::event::{
    EventCursor, MissedEvents, Plan, SagaChange, SagaEvent, StepKind, StoredResult,
};

impl RunHistory {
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
}
