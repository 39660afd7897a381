//! Ends a run of a saga, in two phases.
//!
//! | phase | begins when | records |
//! |---|---|---|
//! | [`Run::close`] | the function ends, or the saga is cancelled | the outcome: `Answered` or `Continued` |
//! | [`Run::end_if_compensated`] | no child, remote step or compensation is left | `Ended`, or the next `Began` |
//!
//! Between the two, the saga waits for its children and for other applications, and runs its
//! [compensations](super::compensation).

use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Fault, FaultCode};

use super::attempts::Attempts;
use super::open_steps::OpenSteps;
use super::run::Run;
use super::signals::Signals;
use crate::base::error_texts::{ErrorWatch, shortened};
use crate::base::stored_texts::cancel_reason;
use crate::sagas::SagaId;
use crate::sagas::records::event::{RunStart, SagaChange, StoredResult};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunOutcome;
use crate::sagas::replay::function::Function;
use crate::sagas::waits::cursors::CursorRecords;

impl Run {
    /// The event that records the `answer` of the function. If the answer is too large, returns a `Blocker`: the reason
    /// why the saga cannot go on.
    pub(super) fn answer_event(
        &self,
        mut answer: StepResult,
        watch: ErrorWatch,
    ) -> Result<SagaChange, Blocker> {
        // Replace the code of any fault with `saga-failed`. The original code could wrongly tell the caller that
        // nothing was executed, or that a retry helps.
        if let StepResult::Fault(fault) = &mut answer {
            let text = self.scheduler.node.error_texts.clean(watch, &*fault);
            let message = format!("saga {} has failed: {}", self.saga.id, shortened(&text));
            *fault = Fault::new(FaultCode::SagaFailed, message);
        }

        let command = &self.saga.history.began.input.name;
        let stored = self.encode_result(Some(command), answer).map_err(Blocker::by_code)?;
        Ok(SagaChange::Answered(stored))
    }

    /// The event that answers a cancelled saga with the fault `saga-cancelled`. `was_failing` is true if the saga was
    /// paused, or was retrying a step.
    pub(super) fn cancellation_event(&self, was_failing: bool) -> SagaChange {
        let reason = self.cancel_reason.as_deref().unwrap_or_default();
        let message = cancel_reason::message(&self.saga.id, reason, was_failing);
        SagaChange::Answered(StoredResult::of_fault(FaultCode::SagaCancelled, &message))
    }

    /// True if the function awaits a step whose attempts so far have failed or were postponed.
    pub(super) fn awaits_failing_step(&self, function: &Function) -> bool {
        let mut steps = function.open.keys().copied();
        steps.any(|step| function.awaits(step) && self.saga.failures.get(step).is_some())
    }

    /// Stops all open steps, and records the `outcome` of the run.
    pub(super) fn close(&mut self, outcome: SagaChange, attempts: &mut Attempts) {
        attempts.results.clear();
        attempts.refused.clear();
        self.signals.times.clear();
        // Clear the steps' failures. A compensation's failures are stored under its step's number, and must start at
        // zero.
        self.saga.failures.clear();

        for step in 0..self.saga.history.steps.len() as u32 {
            if self.step(step).is_open() {
                self.release(step, attempts);
            }
        }

        // If there are children, read their state now: a child that has already ended jobs no further wake-up.
        self.signals.is_unread = !self.saga.history.children.is_empty();
        self.push(0, outcome);
    }

    /// Ends the saga or begins its next run, if no child, no remote step and no compensation is left.
    ///
    /// If a compensation is next, this only prepares it; the worker starts its attempt. Returns true if an event was
    /// recorded.
    pub(super) fn end_if_compensated(&mut self) -> Result<bool, Blocker> {
        let history = &self.saga.history;

        if let Some((step, command)) = history.next_compensation() {
            let checked = self.scheduler.catalog.check_compensation(command);
            checked.map_err(|why| Blocker::by_code(why).at(step))?;

            // If another application runs the compensation, record which one (the `Called` event) before the first
            // attempt.
            let may_need_callee = self.has_links() && !history.step(step).has_remote_compensation();
            let is_detached = false;
            return Ok(may_need_callee && self.bind_if_imported(step, command.clone(), is_detached));
        }

        if !history.children.is_empty() || !history.unsettled.is_empty() {
            return Ok(false);
        }

        if let Some(RunOutcome::Continued(input)) = &history.outcome {
            let start = RunStart {
                input: input.clone(),
                run: history.began.run + 1,
                ..history.began.clone()
            };
            self.begin_next_run(start);
            return Ok(true);
        }

        // Do not end while there may be cursor records, which say what events the saga and its children have received.
        // Ask for another read of the saga's *signals* (awaited events and ends of children), which removes such
        // records.
        if self.saga.cursor_records != CursorRecords::Absent {
            self.signals.is_unread = true;
            return Ok(false);
        }

        if let Some(parent) = &history.began.parent {
            SagaId::named(parent).wake(&self.scheduler.commands, &mut self.saga.pending);
        }
        if self.cancel_reason.is_some() {
            self.saga.pending.delete(self.saga.id.cancel_key());
        }
        self.saga.end(&self.scheduler.commands, self.now);
        Ok(true)
    }

    fn begin_next_run(&mut self, start: RunStart) {
        self.saga.begin_run(self.now, start);
        self.open = OpenSteps::default();
        self.signals = Signals::of(&self.saga.history, self.now);
        // Let the worker commit before the next run starts. Otherwise `advance` would loop forever for a function that
        // only calls `again`.
        self.must_advance_again = true;
    }
}
