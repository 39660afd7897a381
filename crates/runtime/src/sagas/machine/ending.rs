//! The answer of a saga, its compensation and its end.

use std::time::Duration;

use catga_core::saga::StepResult;
use catga_core::{Fault, FaultCode};
use catga_journal::failpoints::Failpoint;

use super::attempts::Attempts;
use super::open_steps::OpenSteps;
use super::run::Run;
use super::signals::Signals;
use crate::base::error_texts::{ErrorWatch, shortened};
use crate::base::stored_texts::cancel_reason;
use crate::sagas::SagaId;
use crate::sagas::records::event::{RunStart, SagaChange, StepKind, StoredResult};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunOutcome;
use crate::sagas::replay::function::Function;
use crate::sagas::waits::cursors::CursorRecords;

/// The delay before the compensation of an external step that did not succeed is sent once more.
const REPEAT_AFTER: Duration = Duration::from_hours(24);

impl Run {
    /// The event that records the answer of the function.
    pub(super) fn answered(
        &self,
        mut answer: StepResult,
        watch: ErrorWatch,
    ) -> Result<SagaChange, Blocker> {
        if let StepResult::Fault(fault) = &mut answer {
            let text = self.scheduler.node.error_texts.clean(watch, &*fault);
            // The original code could wrongly claim that nothing was executed, or that a retry helps.
            *fault = Fault::new(
                FaultCode::SagaFailed,
                format!("saga {} has failed: {}", self.saga.id, shortened(&text)),
            );
        }
        let answer = self
            .checked(Some(&self.saga.history.began.input.name), answer)
            .map_err(Blocker::by_code)?;
        Ok(SagaChange::Answered(answer))
    }

    /// The event that answers a cancelled saga.
    pub(super) fn cancelled(&self, is_failing: bool) -> SagaChange {
        let reason = self.cancel.as_deref().unwrap_or_default();
        let message = cancel_reason::message(&self.saga.id, reason, is_failing);
        SagaChange::Answered(StoredResult::of_fault(FaultCode::SagaCancelled, &message))
    }

    /// True if the function awaits a step whose attempts have had no result.
    pub(super) fn is_failing(&self, function: &Function) -> bool {
        let mut steps = function.open.keys().copied();
        steps.any(|step| function.awaits(step) && self.saga.failures.get(step).is_some())
    }

    /// Releases the open steps, and records the `outcome` of the run.
    pub(super) fn close(&mut self, outcome: SagaChange, attempts: &mut Attempts) {
        attempts.results.clear();
        self.signals.stream_ends.clear();
        self.saga.failures.clear();
        for step in 0..self.saga.history.steps.len() as u32 {
            if self.saga.history.step(step).is_open() {
                self.release(step, attempts);
            }
        }
        self.signals.is_unread = !self.saga.history.children.is_empty();
        self.push(0, outcome);
    }

    /// Ends the saga or begins its next run, if no child, no remote step and no compensation is left.
    pub(super) fn end_if_compensated(&mut self) -> Result<bool, Blocker> {
        let history = &self.saga.history;
        if let Some((step, command)) = history.next_compensation() {
            let checked = self.scheduler.catalog.check_compensation(command);
            checked.map_err(|why| Blocker::by_code(why).at(step))?;
            let is_bound =
                self.sagas.calls.links.0.is_empty() || history.step(step).has_remote_compensation();
            return Ok(!is_bound && self.bind_if_imported(step, command.clone(), false));
        }
        if !history.children.is_empty() || !history.unsettled.is_empty() {
            return Ok(false);
        }
        if let Some(RunOutcome::Continued(input)) = &history.outcome {
            let began = RunStart {
                input: input.clone(),
                run: history.began.run + 1,
                ..history.began.clone()
            };
            self.saga.begin_run(self.now, began);
            (self.open, self.signals) =
                (OpenSteps::default(), Signals::of(&self.saga.history, self.now));
            // Otherwise `advance` would loop forever for a function without steps.
            self.has_more = true;
            return Ok(true);
        }
        if self.saga.cursor_records != CursorRecords::Absent {
            // The next read of signals removes them.
            self.signals.is_unread = true;
            return Ok(false);
        }
        if let Some(parent) = &history.began.parent {
            SagaId::of_job(parent).wake(&self.scheduler.commands, &mut self.saga.pending);
        }
        if self.cancel.is_some() {
            self.saga.pending.delete(self.saga.id.cancel_key());
        }
        self.saga.end(&self.scheduler.commands, self.now);
        Ok(true)
    }

    /// Schedules a second compensation for an external step that did not succeed, since its request may arrive after
    /// the first. A compensation with a `Tx` is not repeated, since it takes effect exactly once. Neither is another
    /// command that an operator has put in its place: only the program's own is written to be repeated.
    pub(super) fn repeat_compensation_later(&mut self, step: u32) {
        let sends = &self.sagas.sends;
        let history = &self.saga.history;
        let origin = self.saga.origin(step, history.step(step).identity);
        let step = history.step(step);
        if Failpoint::TxCompensatedTwice.is_active()
            && step.plan.kind() == StepKind::Command
            && let Some(command) = step.plan.compensation.clone()
        {
            let context = history.began.context.clone();
            sends.send(&origin, command, context, self.now.ready(), &mut self.saga.pending);
        }

        let remote = step.remote.as_deref();
        if (step.plan.kind().is_external() || remote.is_some_and(|it| it.is_external))
            && !step.has_succeeded()
            && let Some(command) = &step.plan.compensation
            && step.planned_compensation.as_ref().is_none_or(|name| *name == command.name)
            && (self.scheduler.catalog.is_plain(&command.name)
                || remote.is_some_and(|it| it.is_undo_external))
        {
            let context = history.began.context.clone();
            let due = self.now.after(REPEAT_AFTER);
            sends.send(&origin, command.clone(), context, due, &mut self.saga.pending);
        }
    }
}
