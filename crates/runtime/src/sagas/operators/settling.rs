//! Lets an operator answer for another application.

use catga_core::saga::StepResult;
use catga_core::{Fault, FaultCode};

use crate::command::commit::Writes;
use crate::sagas::SagaHandle;
use crate::sagas::records::event::{SagaChange, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::remote_step::Settlement;
use crate::sagas::records::upcast::stored_result;

const LOG_TARGET: &str = "catga_runtime::jobs::saga::settling";

impl SagaHandle<'_> {
    /// Says whether a step or its compensation has run in another application that cannot say it: the job has expired,
    /// or the application is gone for good. `step` is an index into [`SagaStatus::steps`](crate::sagas::SagaStatus::steps).
    ///
    /// `reply` is none if it has not run. A step then times out, and a compensation is sent again. Otherwise it is the
    /// JSON of the reply, which is read only if the function still waits for it.
    ///
    /// # Errors
    /// `wrong-state` if the step waits for no other application, and `invalid-message` if the reply does not fit.
    pub async fn settle(&self, step: usize, reply: Option<&str>) -> Result<(), Fault> {
        let mut meant = None;
        let mut decide = |saga: &mut Instance| {
            // The number of the step may come to mean its compensation, or a step of the next run.
            let remote = saga.history.steps.get(step).and_then(|it| it.remote.as_ref());
            let job = remote.map(|it| {
                (saga.record.run_start, it.is_unsettled, it.undo_rounds, it.is_undo_replaced)
            });
            if *meant.get_or_insert(job) != job {
                return Err(self.just_changed("settle"));
            }
            self.settlement(saga, step, reply)
        };
        self.change("settle", &mut decide).await?;
        tracing::info!(target: LOG_TARGET, saga = %self.id, step, has_run = reply.is_some(), "an operator has settled a step");
        Ok(())
    }

    fn settlement(
        &self,
        saga: &mut Instance,
        step: usize,
        reply: Option<&str>,
    ) -> Result<Writes, Fault> {
        let scheduler = &*self.sagas.scheduler;
        let now = scheduler.now();
        let history = &saga.history;
        let recorded = history.steps.get(step).filter(|_| !saga.has_ended());

        let Some(recorded) = recorded.filter(|it| it.awaits_callee()) else {
            return Err(
                self.wrong_state("settle", &format!("step {step} waits for no other application"))
            );
        };
        let is_compensation = !history.unsettled.contains(&(step as u32));
        let result = match reply {
            Some(_) if is_compensation => Some(SagaChange::Compensated(())),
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
        let settled = SagaChange::Settled(Settlement::new(reply.is_some(), is_compensation));
        let note = self.note(saga, Some(step as u32), now);
        saga.push_noted(now.wall, step as u32, settled, Some(note));
        result.into_iter().for_each(|change| saga.push(now.wall, step as u32, change));
        saga.unblock(now);
        // A worker may be calling.
        saga.id.wake(&scheduler.commands, &mut saga.pending);
        Ok(saga.take_writes())
    }
}
