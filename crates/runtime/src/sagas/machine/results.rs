//! Records the result or the failure of a step.

use catga_core::saga::StepResult;
use catga_core::{Fault, FaultCode};

use super::attempts::Attempts;
use super::run::Run;
use super::streaks;
use crate::base::error_texts::shortened;
use crate::base::job_error::JobError;
use crate::base::stored_texts::{COMPENSATION, QUOTE};
use crate::command::catalog::AttemptResult;
use crate::sagas::StepState;
use crate::sagas::records::event::{SagaChange, StoredResult};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::upcast::{current_result, stored_result};
use crate::sagas::replay::function::Function;

const LOG_TARGET: &str = "catga_runtime::jobs::saga::machine::results";

impl Run {
    /// The event that records `result`.
    pub(crate) fn change_for(&self, step: u32, result: StepResult) -> Result<SagaChange, Blocker> {
        let result = match result {
            StepResult::Fault(fault) if self.saga.history.outcome.is_some() => {
                let reason = format!("{} has failed{QUOTE}{fault}", self.describe(step));
                return Err(Blocker::by_step(step, &reason).with_code(Some(fault.code().as_str())));
            }
            StepResult::Fault(fault) if fault.is_permanent() => {
                StepResult::Fault(Fault::new(fault.code(), shortened(fault.message())))
            }
            result => result,
        };
        if self.saga.history.outcome.is_none() {
            let result = self.checked(self.saga.history.step(step).plan.command(), result);
            return result.map(SagaChange::Completed).map_err(|why| self.unrecordable(step, &why));
        }
        let (StepResult::Rejection(error), Some(command)) = (result, self.command_of(step, None))
        else {
            return Ok(SagaChange::Compensated(()));
        };
        let entry = self.scheduler.catalog.get(&command.name).ok();
        let text = entry.map(|entry| (entry.rejection)(&error)).unwrap_or_default();
        let reason = format!("{} was rejected{QUOTE}{text}", self.describe(step));
        Err(Blocker::by_step(step, &reason)
            .with_code(entry.and_then(|it| (it.rejection_code)(&error))))
    }

    /// Upcasts the deferred result of `step`.
    pub(super) fn recorded(&self, step: u32, result: &StoredResult) -> AttemptResult {
        current_result(&self.scheduler.catalog, &self.saga.history.step(step).plan, result)
            .map_err(JobError::permanent_because)
    }

    /// Encodes the result of a `command` or of another step, unless it is too large.
    pub(super) fn checked(
        &self,
        command: Option<&str>,
        result: StepResult,
    ) -> Result<StoredResult, String> {
        let result = stored_result(&self.scheduler.catalog, command, result);
        let bytes = result.payload.len();
        let limit = self.scheduler.node.limits.answer_bytes;
        if bytes <= limit {
            return Ok(result);
        }
        Err(format!(
            "the answer has {bytes} bytes, and the limit is {limit} (`limits.answer_bytes`)"
        ))
    }

    pub(super) fn complete(&mut self, step: u32, change: SagaChange, attempts: &mut Attempts) {
        let note = self.note_of(step);
        let outcome = match &change {
            SagaChange::Completed(result) => {
                // Except for a timeout, the result of a child is its answer.
                if self.saga.history.children.contains(&step) && !result.is_timeout() {
                    self.push(step, SagaChange::ChildEnded(result.is_success()));
                }
                self.release(step, attempts);
                StepState::of(result).as_str()
            }
            _ => {
                self.saga.failures.remove(step);
                self.repeat_compensation_later(step);
                "compensated"
            }
        };
        self.sagas.metrics.count_step(outcome);
        let correlation_id = self.context.correlation.as_deref();
        tracing::debug!(target: LOG_TARGET, saga = %self.saga.id, step = self.saga.history.step(step).plan.label(), outcome, correlation_id, "step ended");
        self.push_noted(step, change, note);
    }

    pub(super) fn fail(
        &mut self,
        step: u32,
        error: &JobError,
        function: Option<&Function>,
    ) -> Result<(), Blocker> {
        self.sagas.metrics.count_step("failed");
        let what = self.describe(step);
        let (is_retried, attempts) = self
            .saga
            .failures
            .change(step, |it| (it.add(error, &self.scheduler.commands), it.attempts));
        streaks::note_failure(self, step, None);
        if !is_retried && !self.has_own_time(step, function) {
            let reason = format!("{what} has failed {attempts} times{QUOTE}{error}");
            return Err(Blocker::by_step(step, &reason)
                .with_code(error.hints().code.map(FaultCode::as_str)));
        }
        let correlation_id = self.context.correlation.as_deref();
        tracing::warn!(target: LOG_TARGET, saga = %self.saga.id, what, attempts, error = error.to_string(), correlation_id, "a step of a saga failed; trying again");
        Ok(())
    }

    pub(super) fn unrecordable(&self, step: u32, why: &str) -> Blocker {
        Blocker::by_code(format!("cannot record {}{QUOTE}{why}", self.describe(step))).at(step)
    }

    fn describe(&self, step: u32) -> String {
        let plan = &self.saga.history.step(step).plan;
        match plan.compensation.as_ref().filter(|_| self.saga.history.outcome.is_some()) {
            Some(command) => {
                format!("the {COMPENSATION}`{}` of step `{}`", command.name, plan.label())
            }
            None => format!("step `{}`", plan.label()),
        }
    }
}
