//! Runs a step or a compensation whose handler takes a `Tx`. The command's writes and the step's result commit in one
//! effect, so the command takes effect exactly once.
//!
//! When the handler has answered, the command's `propose` calls back for the saga's part of that effect. The docs of
//! the [machine](crate::sagas::machine) have a diagram. The callback works in one of two ways:
//!
//! | | running ahead | with a draft |
//! |---|---|---|
//! | used | if no other attempt runs | otherwise, and after running ahead has failed |
//! | the function gets the answer | before the commit | after the commit |
//! | the saga's part of the effect | the result, and the next plans | only the result |
//! | if the commit fails | the saga is loaded again | the machine records a failed attempt |
//!
//! A *draft* is a set of writes that is built without changing the machine, so it can simply be dropped if the commit
//! fails.
//!
//! Running ahead saves one effect for each step. It is not used while other attempts run, since loading the saga again
//! would repeat them.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};

use catga_vocabulary::Failure;
use catga_vocabulary::saga::StepResult;
use parking_lot::Mutex;
use tracing::Instrument;

use super::{StopReason, Worker};
use crate::base::attempt_failure::AttemptFailure;
use crate::base::supervisor::Attempt;
use crate::command::catalog::{AttemptResult, JoinedError};
use crate::command::commit::{JoinedWork, changed_meanwhile};
use crate::command::stored::StoredCommand;
use crate::sagas::machine::Machine;
use crate::sagas::records::event::SagaEvent;

impl Worker<'_> {
    /// Makes one attempt at `command`, which is the command of `step` or its compensation.
    pub(super) async fn run_tx_command(
        &mut self,
        step: u32,
        command: &StoredCommand,
        supervised: &mut Attempt,
    ) -> Result<(), StopReason> {
        let scheduler = self.scheduler;
        let runs_ahead = self.may_run_ahead && self.machine().is_idle();
        let span = self.machine().run.span(step);
        let saga = &self.machine().run.saga;
        let origin = saga.origin(step, saga.history.step(step).identity);
        let cause = saga.cause_of_step(step);
        self.context.failed_attempts = saga.failures.attempts(step);

        // `propose` calls `saga_writes`. After a conflict, the handler runs again, and so does this callback.
        let last_answer = Mutex::new(None);
        let draft_has_event = AtomicBool::new(false);
        let saga_writes = |answer: StepResult| {
            let is_rerun = last_answer.lock().replace(answer.clone()).is_some();
            let mut machine = self.machine.lock();
            machine.run.now = scheduler.now();

            if !runs_ahead {
                let event = result_event(&machine, step, answer);
                draft_has_event.store(event.is_some(), Ordering::Relaxed);
                return Ok(machine.run.saga.draft(event.as_ref()));
            }
            // Fail a rerun: the saga's function has already seen the first answer, and cannot be given another one.
            if is_rerun {
                return Err(changed_meanwhile());
            }
            machine.record_result(step, answer);
            machine.advance();
            Ok(machine.run.saga.take_writes())
        };

        let handler = &scheduler.joined_handlers[command.name.as_str()];
        let joined = JoinedWork { origin: &origin, cause: Some(&cause), writes: &saga_writes };
        let running = handler.try_joined(&command.payload, &self.context, &joined, None);
        let committed = self.while_polling_attempts(pin!(running.instrument(span))).await;
        if committed.is_ok() {
            supervised.advanced();
        }

        match (committed, last_answer.into_inner()) {
            (Ok(offset), Some(_)) if runs_ahead => self.note_committed(offset),
            // The draft is committed. Now apply the same result to the machine.
            (Ok(offset), Some(answer)) => {
                let machine = self.machine();
                machine.record_result(step, answer);
                let has_event = draft_has_event.load(Ordering::Relaxed);
                machine.run.saga.draft_committed(offset, has_event)?;
            }
            (Err(_), Some(_)) if runs_ahead => return Err(StopReason::RanAhead),
            // Record the failure, although the command's effect may still be in flight. That is safe: both effects
            // require the saga's record to be unchanged, so at most one of them commits.
            (Err(error), _) => self.machine().finish_attempt(step, result_of_error(error)),
            // The command succeeded without calling `saga_writes`, so the committed effect has no writes from this
            // machine. The machine may be out of date, so load the saga again.
            (Ok(_), None) => return Err(changed_meanwhile().into()),
        }
        Ok(())
    }
}

/// The saga's event for the `answer` of `step`. It leaves the machine unchanged.
///
/// `None` if the answer will block the saga instead, for example because it is too large.
fn result_event(machine: &Machine, step: u32, answer: StepResult) -> Option<SagaEvent> {
    let run = &machine.run;
    let change = run.change_for(step, answer).ok()?;
    Some(SagaEvent { note: run.note_of(step), ..SagaEvent::new(run.now.wall, step, change) })
}

/// A permanent fault is the result of the step. Any other error is a failed attempt, which is retried.
fn result_of_error(error: JoinedError) -> AttemptResult {
    match error {
        Failure::Fault(fault) if fault.is_permanent() => Ok(StepResult::Fault(fault)),
        error => Err(AttemptFailure::transient(error)),
    }
}
