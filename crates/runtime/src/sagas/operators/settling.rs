//! Lets an operator answer a step or a compensation in place of the other application that runs it.
//!
//! Such a step ends only when the other application says whether the step has run. Suppose a saga has called a
//! warehouse, which is then shut down for good. An operator finds out whether the goods were reserved, and **settles**
//! the step with that fact.

use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Fault, FaultCode};

use crate::command::commit::Writes;
use crate::sagas::SagaHandle;
use crate::sagas::records::event::{SagaChange, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::remote_step::Settlement;
use crate::sagas::records::upcast::stored_result;

/// Identifies which call to another application is meant by a step index at a given moment.
///
/// The index alone is not enough: it may later refer to the step's compensation, to a repeated call of that
/// compensation, or to a step of the next run.
#[derive(Clone, Copy, PartialEq)]
struct RemoteCallId {
    /// The version of the saga's stream just before the current run began, which identifies the run.
    run_start: u64,
    /// True while the call is the step itself, rather than its compensation.
    is_step_unsettled: bool,
    /// How many calls of the compensation are already settled.
    settled_compensations: u32,
    is_compensation_replaced: bool,
}

impl RemoteCallId {
    /// `None` if there is no such `step`, or if no other application runs the step or its compensation.
    fn of(saga: &Instance, step: usize) -> Option<Self> {
        let remote = saga.history.steps.get(step)?.remote.as_ref()?;
        Some(Self {
            run_start: saga.record.run_start,
            is_step_unsettled: remote.is_unsettled,
            settled_compensations: remote.compensation_rounds,
            is_compensation_replaced: remote.is_compensation_replaced,
        })
    }
}

impl SagaHandle<'_> {
    /// Records whether a step, or its compensation, has run in another application.
    ///
    /// Use this if that application cannot answer any more, because it is gone for good or the call is too old for it
    /// to remember. `step` is an index into [`SagaStatus::steps`](crate::sagas::SagaStatus::steps).
    ///
    /// - If the command has run, `reply` is the JSON of its reply. The JSON is read only if the function still waits
    ///   for the step.
    /// - If the command has not run, `reply` is `None`. A step then times out, and a compensation is sent again.
    ///
    /// # Errors
    /// `wrong-state` if the step waits for no other application, and `invalid-message` if the reply does not fit.
    pub async fn settle(&self, step: usize, reply: Option<&str>) -> Result<(), Fault> {
        let mut first_call = None;
        let mut decide = |saga: &mut Instance| {
            // This closure runs again after a conflict. Give up if `step` refers to a different call by then.
            let call = RemoteCallId::of(saga, step);
            if *first_call.get_or_insert(call) != call {
                return Err(self.just_changed("settle"));
            }
            self.settlement(saga, step, reply)
        };
        self.change("settle", &mut decide).await?;
        tracing::info!(saga = %self.id, step, has_run = reply.is_some(), "an operator has settled a step");
        Ok(())
    }

    /// Returns the effect that settles `step` and lets the saga go on.
    fn settlement(
        &self,
        saga: &mut Instance,
        step: usize,
        reply: Option<&str>,
    ) -> Result<Writes, Fault> {
        let scheduler = &*self.sagas.scheduler;
        let now = scheduler.now();
        let history = &saga.history;
        let recorded = match history.steps.get(step) {
            Some(recorded) if !saga.has_ended() && recorded.awaits_callee() => recorded,
            _ => {
                let why = format!("step {step} waits for no other application");
                return Err(self.wrong_state("settle", &why));
            }
        };
        let number = step as u32;

        // If the step itself is already settled, the unanswered call must be its compensation.
        let is_compensation = !history.unsettled.contains(&number);
        let result = match reply {
            Some(_) if is_compensation => Some(SagaChange::Compensated(())),
            // The function does not wait for the step any more, so the step gets no result.
            _ if history.outcome.is_some() || !recorded.is_open() => None,
            Some(json) => {
                let name = &recorded.plan.operation;
                let Some(from_json) = scheduler.catalog.reply_from_json(name) else {
                    return Err(Fault::invalid(format!(
                        "this node does not import `{name}`, so it cannot read its reply"
                    )));
                };
                let reply = StepResult::Reply(from_json(json)?);
                Some(SagaChange::Completed(stored_result(&scheduler.catalog, Some(name), reply)))
            }
            None => {
                let why = "an operator has said that the step has not run";
                Some(SagaChange::Completed(StoredResult::of_fault(FaultCode::StepTimedOut, why)))
            }
        };

        let has_run = reply.is_some();
        let settled = SagaChange::Settled(Settlement::new(has_run, is_compensation));
        let note = self.note(saga, Some(number), now);
        saga.push_noted(now.wall, number, settled, Some(note));
        if let Some(result) = result {
            saga.push(now.wall, number, result);
        }
        saga.unblock(now);
        // Wake the saga's worker so that it notices the change. If the saga was not blocked, that worker may still be
        // calling the other application.
        saga.id.wake(&scheduler.commands, &mut saga.pending);
        Ok(saga.take_writes())
    }
}
