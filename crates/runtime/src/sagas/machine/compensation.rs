//! Records what the compensation of a step has done, and sends a second compensation where one is needed.
//!
//! A *compensation* is the command that undoes a step. Compensations begin once the run has an outcome: its function
//! has ended, or the saga was cancelled. They run one at a time, the last step first, and without the saga's function.
//! An attempt at a compensation starts and ends like an attempt at a step, under the number of that step.
//!
//! | the attempt | then | in |
//! |---|---|---|
//! | replies | the step is compensated | [`Run::change_for_compensation`] |
//! | fails, or times out | **it is retried like a step**, but without a retry policy | [`retries`](super::retries) |
//! | has failed for `limits.retry_period` | the saga is stuck | [`retries`](super::retries) |
//! | is rejected, or ends with a permanent fault | the saga is stuck | [`Run::change_for_compensation`] |
//!
//! A stuck saga goes on when an operator retries, skips or replaces the compensation. Independently of any retries, a
//! successful compensation may be [sent once more](Run::repeat_compensation_later) a day later.

use std::time::Duration;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::saga::StepResult;

use super::Machine;
use super::run::Run;
use crate::base::attempt_failure::AttemptFailure;
use crate::base::stored_texts::QUOTE;
use crate::command::stored::StoredCommand;
use crate::retry::{Policy, WorkClass};
use crate::sagas::records::event::{SagaChange, StepKind};
use crate::sagas::records::record::Blocker;

/// How long to wait before a compensation is sent a second time; see [`Run::repeat_compensation_later`].
const REPEAT_AFTER: Duration = Duration::from_hours(24);

impl Run {
    /// The step whose compensation comes next. `None` if the saga is stuck, or if another application runs that
    /// compensation.
    pub(super) fn next_local_compensation(&self) -> Option<u32> {
        let (step, _) = self.saga.history.next_compensation()?;
        let is_stuck = self.saga.record.block.is_some();
        if is_stuck || self.step(step).has_remote_compensation() { None } else { Some(step) }
    }

    /// The compensation of `step`, upcast to the schema of this build.
    pub(super) fn compensation_of(&self, step: u32) -> Option<StoredCommand> {
        let stored = self.step(step).plan.compensation.clone()?;
        Some(match self.scheduler.catalog.entry_and_payload(&stored) {
            Ok((entry, payload)) => {
                StoredCommand { schema: entry.schemas.version, payload, ..stored }
            }
            // Return an unreadable compensation unchanged. It never runs, since `end_if_compensated` blocks the saga
            // first.
            Err(_) => stored,
        })
    }

    /// The event for a compensation of `step` that has ended with `result`. After a fault or a rejection, it returns
    /// the blocker that makes the saga stuck.
    pub(super) fn change_for_compensation(
        &self,
        step: u32,
        result: StepResult,
    ) -> Result<SagaChange, Blocker> {
        if let StepResult::Fault(fault) = &result {
            let reason = format!("{} has failed{QUOTE}{fault}", self.describe(step));
            return Err(Blocker::by_step(step, &reason).with_code(Some(fault.code().as_str())));
        }

        let compensation = self.compensation_of(step);
        if let StepResult::Rejection(rejection) = result
            && let Some(command) = compensation
        {
            let entry = self.scheduler.catalog.get(&command.name).ok();
            let text = entry.map(|entry| (entry.rejection)(&rejection)).unwrap_or_default();
            let reason = format!("{} was rejected{QUOTE}{text}", self.describe(step));
            let blocker = Blocker::by_step(step, &reason);
            let code = entry.and_then(|entry| (entry.rejection_code)(&rejection));
            return Err(blocker.with_code(code));
        }
        Ok(SagaChange::Compensated(()))
    }

    /// Sends the compensation of `step` once more after [`REPEAT_AFTER`], if the step did not succeed and is
    /// *external*. An external step acts outside of the journal, so it may take effect although no success is recorded.
    ///
    /// Suppose a request to charge a card times out, and reaches the bank only after the refund. The second refund then
    /// undoes the charge. It is an ordinary job, so the saga does not wait for it.
    pub(super) fn repeat_compensation_later(&mut self, step: u32) {
        let jobs = &self.sagas.jobs;
        let saga = self.saga.id.name();
        let history = &self.saga.history;
        let origin = self.saga.origin(step, history.step(step).identity);
        let step = history.step(step);

        if Failpoint::TxCompensatedTwice.is_active()
            && step.plan.kind() == StepKind::Command
            && let Some(command) = step.plan.compensation.clone()
        {
            let context = history.began.context.clone();
            jobs.send(saga, &origin, command, context, self.now.ready(), &mut self.saga.pending);
        }

        let remote = step.remote.as_deref();
        let is_external =
            step.plan.kind().is_external() || remote.is_some_and(|remote| remote.is_external);
        if !is_external || step.has_succeeded() {
            return;
        }
        let Some(command) = &step.plan.compensation else { return };

        // Do not repeat a compensation that an operator has substituted. Only the program's own is written to be safe
        // to repeat.
        if step.planned_compensation.as_ref().is_some_and(|planned| *planned != command.name) {
            return;
        }

        // A compensation with a `Tx` is not repeated, since it takes effect exactly once.
        let takes_no_tx = self.scheduler.catalog.is_plain(&command.name)
            || remote.is_some_and(|remote| remote.is_compensation_external);
        if takes_no_tx {
            let context = history.began.context.clone();
            let due = self.now.after(REPEAT_AFTER);
            jobs.send(saga, &origin, command.clone(), context, due, &mut self.saga.pending);
        }
    }
}

impl Machine {
    /// Blocks the saga because of the result of `step`. If that is the result of a compensation, the attempt is also
    /// counted as failed.
    #[cold]
    pub(super) fn block_at_result(&mut self, step: u32, blocker: Blocker) {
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
}
