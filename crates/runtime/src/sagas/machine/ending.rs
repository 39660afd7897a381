//! Ends a run of a saga, in two phases.
//!
//! | phase | begins when | records |
//! |---|---|---|
//! | [`Run::close`] | the function ends, or the saga is cancelled | the outcome: `Answered` or `Continued` |
//! | [`Run::end_if_compensated`] | no child, remote step or compensation is left | `Ended`, or the next `Began` |
//!
//! Between the two, the saga waits for its children and for other applications, and runs its
//! compensations.
//!
//! # Compensations
//!
//! A *compensation* is the command that undoes a step. Compensations begin once the run has an outcome: its function
//! has ended, or the saga was cancelled. They run one at a time, the last step first, and without the saga's function.
//! An attempt at a compensation starts and ends like an attempt at a step, under the number of that step.
//!
//! | the attempt | then | in |
//! |---|---|---|
//! | replies | the step is compensated | [`Run::change_for_compensation`] |
//! | fails, or times out | **it is retried like a step**, but without a retry policy | [`retries`](super::retries) |
//! | has failed for `limits.retry_period` | the saga is stuck | [`retries`](super::retries) |
//! | is rejected, or ends with a permanent fault | the saga is stuck | [`Run::change_for_compensation`] |
//!
//! A stuck saga goes on when an operator retries, skips or replaces the compensation. Independently of any retries, a
//! successful compensation may be [sent once more](Run::repeat_compensation_later) a day later.

use std::time::Duration;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Fault, FaultCode};

use super::attempts::Attempts;
use super::open_steps::OpenSteps;
use super::run::Run;
use super::signals::Signals;
use crate::base::error_texts::{ErrorWatch, shortened};
use crate::base::stored_texts::{QUOTE, cancel_reason};
use crate::command::stored::StoredCommand;
use crate::sagas::SagaId;
use crate::sagas::records::event::{RunStart, SagaChange, StepKind, StoredResult};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunOutcome;
use crate::sagas::replay::function::Function;
use crate::sagas::waits::cursors::CursorRecords;

/// How long to wait before a compensation is sent a second time; see [`Run::repeat_compensation_later`].
const REPEAT_AFTER: Duration = Duration::from_hours(24);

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

        // If there are children, read their state now: a child that has already ended sends no further wake-up.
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
        self.saga.end(&self.scheduler.node, self.now);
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

    /// The step whose compensation comes next. `None` if the saga is stuck, or if another application runs that
    /// compensation.
    pub(super) fn next_local_compensation(&self) -> Option<u32> {
        let (step, _) = self.saga.history.next_compensation()?;
        let is_stuck = self.saga.record.block.is_some();
        if is_stuck || self.step(step).has_remote_compensation() { None } else { Some(step) }
    }

    /// The compensation of `step`, upcast to the schema of this build.
    pub(super) fn compensation_of(&self, step: u32) -> Option<StoredCommand> {
        let stored = self.step(step).plan.compensation.clone()?;
        Some(match self.scheduler.catalog.entry_and_payload(&stored) {
            Ok((entry, payload)) => {
                StoredCommand { schema: entry.schemas.version, payload, ..stored }
            }
            // Return an unreadable compensation unchanged. It never runs, since `end_if_compensated` blocks the saga
            // first.
            Err(_) => stored,
        })
    }

    /// The event for a compensation of `step` that has ended with `result`. After a fault or a rejection, it returns
    /// the blocker that makes the saga stuck.
    pub(super) fn change_for_compensation(
        &self,
        step: u32,
        result: StepResult,
    ) -> Result<SagaChange, Blocker> {
        if let StepResult::Fault(fault) = &result {
            let reason = format!("{} has failed{QUOTE}{fault}", self.describe(step));
            return Err(Blocker::by_step(step, &reason).with_code(Some(fault.code().as_str())));
        }

        let compensation = self.compensation_of(step);
        if let StepResult::Rejection(rejection) = result
            && let Some(command) = compensation
        {
            let entry = self.scheduler.catalog.get(&command.name).ok();
            let text = entry.map(|entry| (entry.rejection)(&rejection)).unwrap_or_default();
            let reason = format!("{} was rejected{QUOTE}{text}", self.describe(step));
            let blocker = Blocker::by_step(step, &reason);
            let code = entry.and_then(|entry| (entry.rejection_code)(&rejection));
            return Err(blocker.with_code(code));
        }
        Ok(SagaChange::Compensated(()))
    }

    /// Sends the compensation of `step` once more after [`REPEAT_AFTER`], if the step did not succeed and is
    /// *external*. An external step acts outside of the journal, so it may take effect although no success is recorded.
    ///
    /// Suppose a request to charge a card times out, and reaches the bank only after the refund. The second refund then
    /// undoes the charge. It is an ordinary job, so the saga does not wait for it.
    pub(super) fn repeat_compensation_later(&mut self, step: u32) {
        let jobs = &self.sagas.jobs;
        let saga = self.saga.id.name();
        let history = &self.saga.history;
        let origin = self.saga.origin(step, history.step(step).identity);
        let step = history.step(step);

        if Failpoint::TxCompensatedTwice.is_active()
            && step.plan.kind() == StepKind::Command
            && let Some(command) = step.plan.compensation.clone()
        {
            let context = history.began.context.clone();
            jobs.send(saga, &origin, command, context, self.now.ready(), &mut self.saga.pending);
        }

        let remote = step.remote.as_deref();
        let is_external =
            step.plan.kind().is_external() || remote.is_some_and(|remote| remote.is_external);
        if !is_external || step.has_succeeded() {
            return;
        }
        let Some(command) = &step.plan.compensation else { return };

        // Do not repeat a compensation that an operator has substituted. Only the program's own is written to be safe
        // to repeat.
        if step.planned_compensation.as_ref().is_some_and(|planned| *planned != command.name) {
            return;
        }

        // A compensation with a `Tx` is not repeated, since it takes effect exactly once.
        let takes_no_tx = self.scheduler.catalog.is_plain(&command.name)
            || remote.is_some_and(|remote| remote.is_compensation_external);
        if takes_no_tx {
            let context = history.began.context.clone();
            let due = self.now.after(REPEAT_AFTER);
            jobs.send(saga, &origin, command.clone(), context, due, &mut self.saga.pending);
        }
    }
}
