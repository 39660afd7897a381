//! What the history of a run knows about one step.
//!
//! | state | event | next state |
//! |---|---|---|
//! | (none) | `Planned` | open |
//! | open | `Deferred` | open, with a result that the function has not got yet |
//! | open | `Completed` | completed |
//! | open | `Abandoned` | abandoned |
//! | abandoned | `Planned`, when a new release awaits the step again | open |
//!
//! A `saga.compensate`, `saga.keep` or `saga.deadline` has no result, and is never open. The
//! [compensation](super) of a step has separate states.

use catga_vocabulary::Timestamp;

use crate::sagas::CompensationState;
use crate::sagas::records::event::{Plan, StoredResult};
use crate::sagas::records::remote_step::RemoteStep;

/// A step of a run, folded from the events about it.
#[derive(Debug, Default)]
pub(crate) struct RecordedStep {
    /// The latest plan, with the changes that operators have made.
    pub(crate) plan: Plan,
    /// The [`Plan::identity`] of the first plan: a hash of the step's label and input. It stays the same even if an
    /// operator changes the plan, and so do the keys that are derived from it.
    pub(crate) identity: u64,
    /// The number of earlier steps with the same identity.
    pub(crate) repetition: u32,
    /// True if the step repeats a command, as the next turn of a loop does: the run has sent the command before, and
    /// since then has got a result but no event. If the command's handler begins a saga, that saga then counts as a new
    /// [round](crate::sagas::waits::receipts) of repeated work, and skips the events that earlier rounds have taken.
    pub(crate) is_next_round: bool,
    /// The time of the first plan.
    pub(crate) planned_at: Timestamp,
    /// The step that was completed last before this step was planned; `None` before the run's first result. Steps that
    /// the function asks for in parallel have the same value.
    pub(crate) after: Option<u32>,
    pub(crate) completion: Option<Completion>,
    /// A result that arrived while the function did not await the step. The step is completed with it once the function
    /// awaits the step. Boxed, since it is rare.
    pub(crate) deferred: Option<Box<StoredResult>>,
    /// True if the function has dropped the step before its result.
    pub(crate) is_abandoned: bool,
    /// True if an operator has skipped the step. If the function later asks for such a step with another input, a
    /// replay treats that request as a separate step.
    pub(crate) is_skipped: bool,
    /// True if an operator has accepted a changed input. `plan.digest` is then the accepted digest, and may not match
    /// `plan.input`.
    pub(crate) is_input_accepted: bool,
    /// If an operator has replaced the compensation, the name of the command that the program had planned.
    pub(crate) planned_compensation: Option<String>,
    /// How the compensation has ended, such as done or skipped; `None` while it may still run.
    pub(crate) compensation: Option<CompensationState>,
    /// True if the step's child has ended with a reply, even after the step was abandoned or had timed out.
    pub(super) has_child_replied: bool,
    /// `None` unless another application runs the step or its compensation.
    pub(crate) remote: Option<Box<RemoteStep>>,
}

/// The result with which a step has ended.
#[derive(Debug)]
pub(crate) struct Completion {
    pub(crate) result: StoredResult,
    pub(crate) at: Timestamp,
    /// The number of earlier results in the run. A replay delivers the results in this order.
    pub(crate) order: u32,
}

impl RecordedStep {
    /// The result of the step, even if it is only deferred.
    pub(crate) fn result(&self) -> Option<&StoredResult> {
        let completed = self.completion.as_ref().map(|completion| &completion.result);
        completed.or(self.deferred.as_deref())
    }

    /// True if the step is completed with a reply or an event.
    pub(crate) fn has_succeeded(&self) -> bool {
        self.completion.as_ref().is_some_and(|completion| completion.result.is_success())
    }

    /// True until the step is completed or abandoned. False for the kinds of step that have no result.
    pub(crate) fn is_open(&self) -> bool {
        self.plan.kind().has_result() && self.completion.is_none() && !self.is_abandoned
    }

    /// True if another application runs the step.
    pub(crate) fn is_remote(&self) -> bool {
        self.remote.as_ref().is_some_and(|remote| remote.work.is_some())
    }

    /// True if the compensation was sent to another application, which has not said yet whether it has run.
    pub(crate) fn has_remote_compensation(&self) -> bool {
        self.remote.as_ref().is_some_and(|remote| remote.compensation.is_some())
    }

    /// True if another application must still say whether the step or its compensation has run.
    pub(crate) fn awaits_callee(&self) -> bool {
        let Some(remote) = &self.remote else { return false };
        remote.is_unsettled || (remote.compensation.is_some() && self.compensation.is_none())
    }
}
