//! Handles the end of a saga's attempt, wait or timer. On this node, what is recorded depends on whether the saga's
//! function still awaits the step:
//!
//! | the end is | and the function | then |
//! |---|---|---|
//! | a result | awaits the step | [`Machine::record_result`] completes the step |
//! | a result | only retains the step | [`Machine::defer`] withholds the result |
//! | a refusal by a breaker or a rate limit | awaits or retains the step | [`Machine::wait_for_turn`] records nothing |
//! | another error | awaits or retains the step | [`Machine::schedule_retry`] records the failed attempt |
//! | either | has dropped the step | nothing is recorded |
//!
//! The function *only retains* a step if it keeps the step's future without polling it, as with the pinned loser of a
//! `select`. A result is a reply, a rejection, an event, or a fault that ends the step. A compensation runs without the
//! function, and counts as awaited.
//!
//! # Answers of other applications
//!
//! Another application, the *callee*, answers the attempts of [`remote_calls`](super::remote_calls).
//!
//! | the callee | the saga |
//! |---|---|
//! | has recorded a result | records `Settled`, and uses the result |
//! | has withdrawn the command | records `Settled`; the step times out, unless it was dropped or cancelled |
//! | has begun a saga that is still open | asks again later |
//! | may have forgotten the idempotency key | is blocked until an operator settles the step |
//! | gives no answer, or an error | [retries](super::retries) the attempt |
//!
//! The event `Settled` says whether the command has run, and so whether it may need a compensation. A step is
//! *unsettled* until it has that event. A command is *withdrawn* if the callee has promised, at the saga's request,
//! never to run it.

use std::time::Duration;

use bytes::Bytes;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::Fault;
use catga_vocabulary::saga::StepResult;

use super::remote_calls::{Purpose, RemoteResult};
use super::retry_policy::{self, is_timeout};
use super::{Machine, retries, streaks};
use crate::base::attempt_failure::{AttemptFailure, FailureKind};
use crate::base::stored_texts;
use crate::calls::{RemoteWork, WorkAnswer};
use crate::command::catalog::AttemptResult;
use crate::retry::{Policy, WorkClass};
use crate::sagas::records::event::SagaChange;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::remote_step::Settlement;
use crate::sagas::replay::function::OpenRequest;
use crate::scheduler::refusals;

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
    /// This does not check that the function still retains the step. The effect of a command with a `Tx` applies even
    /// if the function has dropped the step meanwhile, for example by panicking.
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

    /// Withholds the result of a step that the function retains but does not await.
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

    /// Returns true if a circuit breaker or a rate limit has refused the attempt at `step`, and the attempt does not
    /// count. The step then waits for its turn, and records nothing.
    #[cold]
    fn wait_for_turn(&mut self, step: u32, error: &AttemptFailure) -> bool {
        let run = &self.run;
        let Some(callee) = refusals::guard_of(error) else { return false };
        let retry = retry_policy::policy_of(run, self.function.as_deref(), step);
        let policy = Policy::new(WorkClass::Job, retry, &run.scheduler.node.limits);
        if policy.counts_postponed(error.hints()) {
            return false;
        }
        run.sagas.metrics.count_step("postponed");
        self.attempts.refused.insert(step, callee);
        self.run.attempted_below = self.run.attempted_below.max(step + 1);
        true
    }

    /// Records a failed attempt on this node, at `step` or at its compensation, with the time of the next attempt.
    ///
    /// Returns a blocker if only an operator or another release can help.
    #[cold]
    pub(super) fn schedule_retry(
        &mut self,
        step: u32,
        error: &AttemptFailure,
    ) -> Result<(), Blocker> {
        let run = &mut self.run;
        let function = self.function.as_deref();
        // Start the step's time limit if it has not begun, or the step would never time out. The limit of a queued step
        // normally begins with its first attempt, but an attempt at a command with a `Tx` does not start it.
        run.dequeue(step, function);

        if error.kind == FailureKind::Permanent {
            return Err(run.unrecordable(step, &error.to_string()));
        }
        retries::add_failure(run, step, None, error, function)
    }

    /// As [`schedule_retry`](Self::schedule_retry), for an attempt in another application: a step's call, a
    /// compensation, or a *withdrawal* (a request never to run a command that was sent earlier).
    pub(super) fn schedule_remote_retry(
        &mut self,
        step: u32,
        purpose: Purpose,
        error: &AttemptFailure,
    ) -> Result<(), Blocker> {
        // The saga no longer needs this attempt, for example because the function has dropped the step meanwhile.
        if Purpose::of(&self.run, step) != Some(purpose) {
            return Ok(());
        }
        retries::add_failure(&mut self.run, step, Some(purpose), error, self.function.as_deref())
    }

    /// Blocks the saga because of the result of `step`. If that is the result of a compensation, the attempt is also
    /// counted as failed.
    #[cold]
    fn block_at_result(&mut self, step: u32, blocker: Blocker) {
        self.block(blocker);

        // Read the reason back from the record, where `block` has stored it with any personal data protected.
        let saga = &mut self.run.saga;
        if saga.history.outcome.is_some()
            && let Some(blocker) = &saga.record.block
        {
            let error = AttemptFailure::permanent_because(blocker.reason.clone());
            let commands = &self.run.scheduler.commands;
            let policy = Policy::new(WorkClass::Job, None, &commands.node.limits);
            saga.failures.change(step, |failures| failures.add(&policy, &error, commands));
        }
    }

    /// Records how an attempt in another application has ended.
    pub(super) fn finish_remote_attempt(
        &mut self,
        step: u32,
        purpose: Purpose,
        answer: RemoteResult,
    ) -> Result<(), Blocker> {
        // Ignore the answer if the call was settled meanwhile.
        let Some(work) = purpose.work(&self.run, step).cloned() else { return Ok(()) };

        let (result, settlement) = match answer {
            Ok(WorkAnswer::Recorded { result, is_external, at, saga_begun, got }) => {
                // A handler without a `Tx` may have had an effect, whatever its result is.
                let has_run = is_external || matches!(result, StepResult::Reply(_));
                let mut settlement = Settlement::new(has_run, purpose.is_compensation);
                settlement.saga_begun = saga_begun;
                (Some(result), settlement.answered_by(&work, at, is_external).with(got))
            }
            Ok(WorkAnswer::Withdrawn(got)) => {
                let has_run = false;
                (None, Settlement::new(has_run, purpose.is_compensation).with(got))
            }
            Ok(WorkAnswer::Running { state, wait }) => {
                self.ask_again_later(step, purpose, state, wait);
                return Ok(());
            }
            Ok(WorkAnswer::Expired) => return Err(expiry_blocker(step, purpose, &work)),
            Err(error) => return self.schedule_remote_retry(step, purpose, &error),
        };

        if purpose.is_compensation {
            self.settle_compensation(step, purpose, result, settlement);
            return Ok(());
        }
        self.settle_step(step, &work, result, settlement)
    }

    /// Schedules the next question about a saga that is still open in the callee. `state` describes that saga.
    fn ask_again_later(&mut self, step: u32, purpose: Purpose, state: Fault, wait: Duration) {
        let error = AttemptFailure::new(FailureKind::Postponed(wait), state.clone().into());
        retries::postpone_remote(&mut self.run, step, purpose, &error, wait);

        if stored_texts::is_saga_blocked(state.message()) {
            // The called saga waits for an operator of the callee. The step hangs until then, so this side reports it
            // too.
            streaks::note_failure(&self.run, step, Some(wait));
        } else {
            streaks::note_result(&self.run, step, &StepResult::Fault(state));
        }
    }

    /// Records the answer to the call of `step`, or to the withdrawal of that call. The saga's function gets the
    /// result, unless it has dropped the step.
    ///
    /// `result` is `None` if the callee has withdrawn the command.
    fn settle_step(
        &mut self,
        step: u32,
        work: &RemoteWork,
        result: Option<StepResult>,
        settlement: Settlement,
    ) -> Result<(), Blocker> {
        let is_held = self.run.step(step).is_open() && self.function.is_some();

        // A withdrawn step normally ends with a timeout. But if it was withdrawn only because the saga was cancelled,
        // the function gets no result. In that case a timeout from the callee is discarded too: it is how the callee
        // answers a withdrawal when a handler without a `Tx` has already begun.
        let may_time_out = self.run.cancel_reason.is_none() || self.run.is_late(step);
        let result = match result {
            Some(result) if may_time_out || !is_timeout(&result) => Some(result),
            None if may_time_out => Some(self.timeout_after_withdrawal(step, work)),
            _ => None,
        };

        // The result is encoded first. If it cannot be recorded, the saga is blocked and the step stays unsettled.
        let completion = match result {
            Some(result) if is_held => {
                let change = self.run.change_for(step, result.clone())?;
                Some((result, change))
            }
            _ => None,
        };
        self.run.push_noted(step, SagaChange::Settled(settlement), self.run.note_of(step));
        self.run.saga.failures.remove(step);

        let is_awaited = completion.is_some()
            && self.function.as_mut().is_some_and(|function| function.probe(step));
        match completion {
            Some((result, _)) if is_awaited => self.record_result(step, result),
            Some((_, SagaChange::Completed(stored))) => {
                self.run.push(step, SagaChange::Deferred(stored))
            }
            // The function gets no result. The callee has answered, though, so tell the supervisor that the step is no
            // longer failing.
            _ => streaks::note_result(&self.run, step, &StepResult::Reply(Bytes::new())),
        }
        Ok(())
    }

    /// The result of a step whose command the callee has withdrawn.
    fn timeout_after_withdrawal(&self, step: u32, work: &RemoteWork) -> StepResult {
        let message = format!(
            "`{}` {}, and was withdrawn: `{}` never runs it, or has cancelled its saga",
            work.command,
            retry_policy::why_given_up(&self.run, self.function.as_deref(), step),
            work.application
        );
        retry_policy::timeout(&self.run, step, message)
    }

    /// Records the answer to the compensation of `step`, or to the withdrawal of that compensation.
    ///
    /// `result` is `None` if the callee has withdrawn the compensation.
    fn settle_compensation(
        &mut self,
        step: u32,
        purpose: Purpose,
        result: Option<StepResult>,
        settlement: Settlement,
    ) {
        // `Settled` gives the next attempt a new idempotency key. Under the old key, the callee would only repeat its
        // rejection or its withdrawal.
        let has_succeeded = matches!(result, Some(StepResult::Reply(_)));
        let is_rejected = !has_succeeded && result.is_some();
        if !(is_rejected && Failpoint::RejectedCompensationKeepsKey.is_active()) {
            self.run.push(step, SagaChange::Settled(settlement));
        }

        match result {
            Some(result) if has_succeeded || !purpose.is_withdrawal => {
                self.record_result(step, result)
            }
            // The compensation was withdrawn, or it was rejected but an operator has already replaced it. Clear its
            // failures, so that the next compensation starts without any.
            _ => drop(self.run.saga.failures.remove(step)),
        }
    }
}

/// The blocker for a remote step or compensation that is too old to be sent again, since the callee may have forgotten
/// its key.
fn expiry_blocker(step: u32, purpose: Purpose, work: &RemoteWork) -> Blocker {
    let reason = format!(
        "`{}` of step {step} has had no answer from `{}` for a week; check there whether it has run, and \
         say so with `sagas settle`",
        work.command, work.application
    );
    // Let an operator skip only a compensation. For a step, the operator must say whether it has run instead.
    let skippable_step = purpose.is_compensation.then_some(step);
    Blocker { step: skippable_step, ..Blocker::by_step(step, &reason) }
}
