//! Handles the end of a saga's local attempt, wait or timer. What is recorded depends on whether the saga's function
//! still awaits the step:
//!
//! | the end is | and the function | then |
//! |---|---|---|
//! | a result | awaits the step | [`Machine::record_result`] completes the step |
//! | a result | only holds the step | [`Machine::defer`] withholds the result |
//! | a refusal by a breaker or a rate limit | awaits or holds the step | [`Machine::wait_for_turn`] records nothing |
//! | another error | awaits or holds the step | [`Machine::schedule_retry`] records the failed attempt |
//! | either | has dropped the step | nothing is recorded |
//!
//! The function *only holds* a step if it keeps the step's future without polling it, as with the pinned loser of a
//! `select`. A result is a reply, a rejection, an event, or a fault that ends the step. A compensation runs without the
//! function, and counts as awaited. [`remote_answers`](super::remote_answers) handles the attempts in other
//! applications.

use catga_vocabulary::saga::StepResult;

use super::retry_policy::is_timeout;
use super::{Machine, streaks};
use crate::command::catalog::AttemptResult;
use crate::sagas::records::event::SagaChange;
use crate::sagas::replay::function::OpenRequest;

impl Machine {
    /// Records how the attempt, the wait or the timer of `step` has ended.
    pub(crate) fn finish_attempt(&mut self, step: u32, result: AttemptResult) {
        let result = self.clean_error_text(step, result);
        if let Some(attempt) = self.attempts.get(step) {
            attempt.export_span(&self.run.scheduler, &self.run.saga, step, &result);
        }

        if let Some(function) = &mut self.function {
            // Record nothing if the function has dropped the step, which is then missing from `function.open`.
            let Some(&OpenRequest { id: request_id, .. }) = function.open.get(&step) else {
                return;
            };
            if !function.probe(step)
                && let Ok(result) = result
            {
                return self.defer(step, result);
            }
            // Abort the step's `saga.run` call, if any. After a timeout, it is still running within the function.
            function.driver.abort_call(request_id);
        }

        let was_running = self.attempts.remove(step).is_some();
        if was_running && result.as_ref().is_ok_and(is_timeout) {
            streaks::note_timeout(&self.run, step);
        }

        let recorded = match result {
            Ok(result) => {
                self.record_result(step, result);
                Ok(())
            }
            Err(error) if self.wait_for_turn(step, &error) => return,
            Err(error) => self.schedule_retry(step, &error),
        };
        self.run.open.set_aside_until_retry(step, &self.run.saga);
        if let Err(blocker) = recorded {
            self.block(blocker);
        }
    }

    /// Makes the text of an error or a fault fit to be stored and logged. A text of the program may quote personal
    /// data.
    fn clean_error_text(&self, step: u32, result: AttemptResult) -> AttemptResult {
        let texts = &self.run.scheduler.node.error_texts;
        match result {
            Ok(StepResult::Fault(fault)) if self.attempts.get(step).is_some() => {
                Ok(StepResult::Fault(texts.clean_fault(self.error_watch, fault)))
            }
            // A fault of a step without a running attempt needs no cleaning. It was either read from the journal, or
            // cleaned where it arose.
            Ok(result) => Ok(result),
            Err(error) => Err(error.cleaned(texts, self.error_watch)),
        }
    }

    /// Records `result` for `step` or its compensation, and queues it for the function. Blocks the saga if the result
    /// cannot be recorded, or if a compensation has not succeeded.
    ///
    /// This does not check that the function still holds the step. The effect of a command with a `Tx` applies even if
    /// the function has dropped the step meanwhile, for example by panicking.
    pub(crate) fn record_result(&mut self, step: u32, result: StepResult) {
        streaks::note_result(&self.run, step, &result);
        match self.run.change_for(step, result) {
            Ok(change) => {
                self.run.complete(step, change, &mut self.attempts);
                if let Some(function) = &mut self.function {
                    function.queue_result(step, &self.run.saga.history);
                }
            }
            Err(blocker) => self.block_at_result(step, blocker),
        }
    }

    /// Withholds the result of a step that the function holds but does not await.
    ///
    /// The step must not count as completed, since the function may never see the result. If it never does, a
    /// successful step must be compensated, and an event must stay available for a later wait.
    fn defer(&mut self, step: u32, result: StepResult) {
        // An event, a child's answer and a timeout are not recorded, since they can be found again later. If the step
        // waits for an event or a child, ask for another read of the journal to find its result again.
        self.run.signals.is_unread |= self.run.step(step).plan.kind().is_wait();

        // The result of an attempt is recorded, so that the attempt is not repeated.
        if !is_timeout(&result) && self.attempts.remove(step).is_some() {
            let note = self.run.note_of(step);
            self.run.saga.failures.remove(step);
            match self.run.encode_result(self.run.step(step).plan.command(), result) {
                Ok(stored) => self.run.push_noted(step, SagaChange::Deferred(stored), note),
                Err(why) => self.block(self.run.unrecordable(step, &why)),
            }
        }
    }
}
