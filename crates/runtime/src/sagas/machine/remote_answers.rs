//! Records what another application, the *callee*, has answered to an attempt of [`remote_calls`](super::remote_calls).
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
use super::retry_policy::is_timeout;
use super::{Machine, retry_policy, streaks};
use crate::base::attempt_failure::{AttemptFailure, FailureKind};
use crate::base::stored_texts;
use crate::calls::{RemoteWork, WorkAnswer};
use crate::sagas::records::event::SagaChange;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::remote_step::Settlement;

impl Machine {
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
        self.run.postpone_remote(step, purpose, &error, wait);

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

/// The blocker for a work item that is too old to be sent again, since the callee may have forgotten its key.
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
