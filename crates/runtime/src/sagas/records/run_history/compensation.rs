//! Decides which steps of a run are compensated, and in which order.
//!
//! Compensations run one at a time, from the last step to the first, once the run has its outcome (the function has
//! ended, or the saga was cancelled). `docs/reference/saga-rules.md` lists which steps need one. A compensation has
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

use catga_journal::failpoints::Failpoint;

use super::{RecordedStep, RunHistory};
use crate::command::stored::StoredCommand;
use crate::sagas::records::event::{ResultKind, StepKind, StoredResult};

impl RunHistory {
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
