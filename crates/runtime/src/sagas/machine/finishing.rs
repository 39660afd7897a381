//! Passes the end of an attempt, on this node or in another application, to the run and to the function.

use std::time::Duration;

use bytes::Bytes;
use catga_core::saga::StepResult;
use catga_journal::failpoints::Failpoint;

use super::remote_calls::{Attempted, Purpose};
use super::retry_policy::is_timeout;
use super::{Machine, retry_policy, streaks};
use crate::base::job_error::{JobError, JobErrorKind};
use crate::base::retry_hints::Reason;
use crate::base::stored_texts;
use crate::calls::{JobAnswer, RemoteJob, pause_before_timeout};
use crate::command::catalog::AttemptResult;
use crate::sagas::records::event::SagaChange;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::remote_step::Settlement;

impl Machine {
    /// Records how an attempt has ended, unless the function has dropped its step.
    pub(crate) fn finish(&mut self, step: u32, attempted: AttemptResult) {
        let texts = &self.run.scheduler.node.error_texts;
        let watch = self.error_watch;
        let attempted = match attempted {
            // Other faults are recorded already, or have been cleaned.
            Ok(StepResult::Fault(fault)) if self.attempts.get(step).is_some() => {
                Ok(StepResult::Fault(texts.clean_fault(watch, fault)))
            }
            attempted => attempted.map_err(|error| error.cleaned(texts, watch)),
        };
        if let Some(attempt) = self.attempts.get(step) {
            attempt.export(&self.run.scheduler, (&self.run.saga, step), &attempted);
        }
        if let Some(function) = &mut self.function {
            let Some(&(id, _)) = function.open.get(&step) else { return };
            if !function.probe(step)
                && let Ok(result) = attempted
            {
                return self.defer(step, result);
            }
            function.driver.abort_call(id);
        }
        if self.attempts.remove(step).is_some() && attempted.as_ref().is_ok_and(is_timeout) {
            streaks::note_timeout(&self.run, step);
        }
        let finished = match attempted {
            Ok(result) => {
                self.finish_command(step, result);
                Ok(())
            }
            Err(error) => self.fail(step, &error),
        };
        self.run.open.set_aside(step, &self.run.saga);
        if let Err(block) = finished {
            self.block(block);
        }
    }

    #[cold]
    fn fail(&mut self, step: u32, error: &JobError) -> Result<(), Blocker> {
        let run = &mut self.run;
        let function = self.function.as_deref();
        run.dequeue(step, function);
        match error.kind {
            // No policy applies to an attempt that only waits for its turn at a guard.
            JobErrorKind::Postponed(wait) if error.hints().reason == Some(Reason::Queued) => {
                retry_policy::postpone(run, step, error, wait)
            }
            _ if retry_policy::record(run, function, step, error) => {}
            JobErrorKind::Postponed(wait) => retry_policy::postpone(run, step, error, wait),
            JobErrorKind::Transient => return run.fail(step, error, function),
            JobErrorKind::Permanent => return Err(run.unrecordable(step, &error.to_string())),
        }
        Ok(())
    }

    /// Records an answer. The effect of a command with a `Tx` applies even if the function has dropped the step
    /// meanwhile, for example by panicking.
    pub(crate) fn finish_command(&mut self, step: u32, answer: StepResult) {
        streaks::note_result(&self.run, step, &answer);
        match self.run.change_for(step, answer) {
            Ok(change) => {
                self.run.complete(step, change, &mut self.attempts);
                if let Some(function) = &mut self.function {
                    function.queue_result(step, &self.run.saga.history);
                }
            }
            Err(block) => self.block_at_answer(step, block),
        }
    }

    /// Blocks the saga, and counts the attempt if it was at a compensation.
    #[cold]
    fn block_at_answer(&mut self, step: u32, block: Blocker) {
        self.block(block);
        if let (Some(block), Some(_)) =
            (&self.run.saga.record.block, &self.run.saga.history.outcome)
        {
            let error = JobError::permanent_because(block.reason.clone());
            self.run.saga.failures.change(step, |it| it.add(&error, &self.run.scheduler.commands));
        }
    }

    /// Withholds the result of a step that the function does not await: an unseen success must be compensated, and an
    /// event must not be consumed. Only the answer of an attempt is recorded; other results are read again later.
    fn defer(&mut self, step: u32, result: StepResult) {
        self.run.signals.is_unread |= self.run.step(step).plan.kind().is_wait();
        if !is_timeout(&result) && self.attempts.remove(step).is_some() {
            let note = self.run.note_of(step);
            self.run.saga.failures.remove(step);
            match self.run.checked(self.run.step(step).plan.command(), result) {
                Ok(result) => self.run.push_noted(step, SagaChange::Deferred(result), note),
                Err(why) => self.block(self.run.unrecordable(step, &why)),
            }
        }
    }

    /// Records how an attempt in another application has ended.
    pub(super) fn finish_call(
        &mut self,
        step: u32,
        purpose: Purpose,
        attempted: Attempted,
    ) -> Result<(), Blocker> {
        let Some(job) = purpose.job(&self.run, step).cloned() else { return Ok(()) };
        let settlement = |has_run| Settlement::new(has_run, purpose.is_compensation);
        let (result, settlement) = match attempted {
            Ok(JobAnswer::Recorded { result, is_external, at, got }) => {
                let has_run = is_external || matches!(result, StepResult::Reply(_));
                (Some(result), settlement(has_run).answered_by(&job, at, is_external).with(got))
            }
            Ok(JobAnswer::Withdrawn(got)) => (None, settlement(false).with(got)),
            Ok(JobAnswer::Running { state, wait }) => {
                let why = JobError::new(JobErrorKind::Postponed(wait), state.clone().into());
                self.postpone_call(step, purpose, &why, wait);
                // Such a saga waits for the operator of the callee, so this side reports it too.
                match stored_texts::is_saga_blocked(state.message()) {
                    true => streaks::note_failure(&self.run, step, Some(wait)),
                    false => streaks::note_result(&self.run, step, &StepResult::Fault(state)),
                }
                return Ok(());
            }
            Ok(JobAnswer::Expired) => {
                let reason = format!(
                    "`{}` of step {step} has had no answer from `{}` for a week; check there whether it has run, and \
                     say so with `sagas settle`",
                    job.command, job.application
                );
                return Err(Blocker {
                    step: purpose.is_compensation.then_some(step),
                    ..Blocker::by_step(step, &reason)
                });
            }
            Err(error) => return self.fail_call(step, purpose, &error),
        };
        if purpose.is_compensation {
            self.settle_compensation(step, purpose, result, settlement);
            return Ok(());
        }
        self.settle_step(step, &job, result, settlement)
    }

    /// Records the answer to a call or to its withdrawal, and passes it on if the function still waits.
    fn settle_step(
        &mut self,
        step: u32,
        job: &RemoteJob,
        result: Option<StepResult>,
        settlement: Settlement,
    ) -> Result<(), Blocker> {
        let is_open = self.run.step(step).is_open() && self.function.is_some();
        // A cancel that has withdrawn the step gives the function no result.
        let times_out = self.run.cancel.is_none() || self.run.is_late(step);
        // The callee says so if a handler without a `Tx` had begun.
        let result = result.filter(|it| times_out || !is_timeout(it)).or_else(|| {
            let message = format!(
                "`{}` {}, and was withdrawn: `{}` never runs it, or has cancelled its saga",
                job.command,
                retry_policy::why_given_up(&self.run, self.function.as_deref(), step),
                job.application
            );
            times_out.then(|| retry_policy::timeout(&self.run, step, message))
        });
        let change = result
            .filter(|_| is_open)
            .map(|it| self.run.change_for(step, it.clone()).map(|change| (it, change)));
        let change = change.transpose()?;
        self.run.push_noted(step, SagaChange::Settled(settlement), self.run.note_of(step));
        self.run.saga.failures.remove(step);
        match change {
            Some((result, _)) if self.function.as_mut().is_some_and(|it| it.probe(step)) => {
                self.finish_command(step, result)
            }
            Some((_, SagaChange::Completed(result))) => {
                self.run.push(step, SagaChange::Deferred(result))
            }
            _ => streaks::note_result(&self.run, step, &StepResult::Reply(Bytes::new())),
        }
        Ok(())
    }

    /// A compensation that was rejected or withdrawn gets a new key at its next attempt.
    fn settle_compensation(
        &mut self,
        step: u32,
        purpose: Purpose,
        result: Option<StepResult>,
        settlement: Settlement,
    ) {
        let is_done = matches!(result, Some(StepResult::Reply(_)));
        if is_done || result.is_none() || !Failpoint::RejectedCompensationKeepsKey.is_active() {
            self.run.push(step, SagaChange::Settled(settlement));
        }
        match result.filter(|_| is_done || !purpose.is_withdrawal) {
            Some(result) => self.finish_command(step, result),
            None => drop(self.run.saga.failures.remove(step)),
        }
    }

    fn postpone_call(&mut self, step: u32, purpose: Purpose, why: &JobError, mut wait: Duration) {
        if Purpose::of(&self.run, step) != Some(purpose) {
            return;
        }
        if let Some(due) = self.run.step(step).plan.due
            && !(purpose.is_compensation || purpose.is_withdrawal)
        {
            let left =
                self.run.now.wall_at(due).as_millis().saturating_sub(self.run.now.wall.as_millis());
            wait = pause_before_timeout(wait, Duration::from_millis(left));
        }
        self.run.sagas.metrics.count_step("postponed");
        self.run
            .saga
            .failures
            .change(step, |it| it.postpone(why, wait, &self.run.scheduler.commands));
    }

    fn fail_call(&mut self, step: u32, purpose: Purpose, error: &JobError) -> Result<(), Blocker> {
        let run = &mut self.run;
        let function = self.function.as_deref();
        match error.kind {
            // The function has given the attempt up meanwhile.
            _ if Purpose::of(run, step) != Some(purpose) => {}
            _ if !purpose.is_withdrawal && retry_policy::record(run, function, step, error) => {}
            JobErrorKind::Postponed(wait) => {
                self.postpone_call(step, purpose, error, wait);
                streaks::note_failure(&self.run, step, Some(wait));
            }
            // No operator may skip a withdrawal, so it is repeated until it expires.
            _ if purpose.is_withdrawal => {
                run.saga.failures.change(step, |it| it.add(error, &run.scheduler.commands));
                streaks::note_failure(run, step, None);
            }
            _ => return run.fail(step, error, function),
        }
        Ok(())
    }
}
