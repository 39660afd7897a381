//! Turns the result of a step into an event of its saga, and records that event.
//!
//! [`Run::change_for`] builds the event, and [`Run::complete`] records it. They are separate because a command with a
//! `Tx` may commit the event in its own effect, and the saga in memory must stay unchanged until that has succeeded.

use catga_vocabulary::Fault;
use catga_vocabulary::saga::StepResult;

use super::attempts::Attempts;
use super::run::Run;
use crate::base::attempt_failure::AttemptFailure;
use crate::base::error_texts::shortened;
use crate::base::stored_texts::{COMPENSATION, QUOTE};
use crate::command::catalog::AttemptResult;
use crate::sagas::operators::step_status::state_after;
use crate::sagas::records::event::{SagaChange, StoredResult};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::upcast::{current_result, stored_result};

impl Run {
    /// The event that records `result` for `step`. Once the run has an outcome (its function has ended or was
    /// cancelled), `result` comes from the step's compensation.
    ///
    /// Returns a blocker if the result is too large, or if a compensation has not succeeded.
    pub(crate) fn change_for(&self, step: u32, result: StepResult) -> Result<SagaChange, Blocker> {
        if self.saga.history.outcome.is_some() {
            return self.change_for_compensation(step, result);
        }

        let result = match result {
            // Shorten the message, since it may come from the program and have any length.
            StepResult::Fault(fault) if fault.is_permanent() => {
                StepResult::Fault(Fault::new(fault.code(), shortened(fault.message())))
            }
            result => result,
        };
        let stored = self.encode_result(self.step(step).plan.command(), result);
        stored.map(SagaChange::Completed).map_err(|why| self.unrecordable(step, &why))
    }

    /// Records a `change` from [`change_for`](Self::change_for), which ends `step` or its compensation.
    pub(super) fn complete(&mut self, step: u32, change: SagaChange, attempts: &mut Attempts) {
        // Make the note for operators first: it summarizes the step's failures, which are removed below.
        let note = self.note_of(step);

        let outcome = if let SagaChange::Completed(result) = &change {
            // The result of a child step is the child's answer, so the child has ended. After a timeout it is still
            // running, and `release` cancels it.
            if self.saga.history.children.contains(&step) && !result.is_timeout() {
                self.push(step, SagaChange::ChildEnded(result.is_success()));
            }
            self.release(step, attempts);
            state_after(result).as_str()
        } else {
            self.saga.failures.remove(step);
            self.repeat_compensation_later(step);
            "compensated"
        };

        self.sagas.metrics.count_step(outcome);
        let correlation_id = self.context.correlation.as_deref();
        tracing::debug!(
            saga = %self.saga.id,
            step = self.saga.history.step(step).plan.label(),
            outcome,
            correlation_id,
            "step ended"
        );
        self.push_noted(step, change, note);
    }

    /// Encodes `result` for the journal, or says why it is too large. `command` names the command that has returned the
    /// result, and is `None` if the step is not a command.
    pub(super) fn encode_result(
        &self,
        command: Option<&str>,
        result: StepResult,
    ) -> Result<StoredResult, String> {
        if let Some(command) = command {
            self.scheduler.commands.releases.catalog.admit_result(command, &result);
        }
        let stored = stored_result(&self.scheduler.catalog, command, result);
        let bytes = stored.payload.len();
        let limit = self.scheduler.node.limits.answer_bytes;
        if bytes <= limit {
            return Ok(stored);
        }
        Err(format!(
            "the answer has {bytes} bytes, and the limit is {limit} (`limits.answer_bytes`)"
        ))
    }

    /// Decodes a `deferred` result, one that arrived while the function did not await `step`. Upcasts it to the schema
    /// of this build.
    pub(super) fn upcast_result(&self, step: u32, deferred: &StoredResult) -> AttemptResult {
        current_result(&self.scheduler.catalog, &self.step(step).plan, deferred)
            .map_err(AttemptFailure::permanent_because)
    }

    /// The blocker for a result of `step` that this build cannot record.
    pub(super) fn unrecordable(&self, step: u32, why: &str) -> Blocker {
        Blocker::by_code(format!("cannot record {}{QUOTE}{why}", self.describe(step))).at(step)
    }

    /// Names `step` in an error or a log line. Once the run has an outcome, it names the step's compensation.
    pub(super) fn describe(&self, step: u32) -> String {
        let plan = &self.step(step).plan;
        match &plan.compensation {
            Some(command) if self.saga.history.outcome.is_some() => {
                format!("the {COMPENSATION}`{}` of step `{}`", command.name, plan.label())
            }
            _ => format!("step `{}`", plan.label()),
        }
    }
}
