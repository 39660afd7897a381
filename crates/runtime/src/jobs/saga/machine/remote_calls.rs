//! The calls, withdrawals and compensations that other applications answer.
//!
//! A step is bound to its callee in the effect of its plan, and is unsettled until the callee has recorded an answer.
//! Once the function no longer waits for it, each attempt is a withdrawal.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use catga_core::saga::{AttemptError, StepResult};
use catga_core::{Fault, FaultCode, Position};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;

use super::runnable::PARALLEL_MAX;
use super::{Machine, retry_policy, streaks};
use crate::command::catalog::Handler;
use crate::command::sends::GotEvents;
use crate::command::stored::StoredCommand;
use crate::jobs::calls::{JobAnswer, JobCall, RemoteJob, pause_before_timeout};
use crate::jobs::saga::SagaState;
use crate::jobs::saga::event::SagaChange;
use crate::jobs::saga::record::Blocker;
use crate::jobs::saga::remote_step::Settlement;

type Attempted = Result<JobAnswer, AttemptError>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Purpose {
    is_compensation: bool,
    is_withdrawal: bool,
}

/// The attempts whose answers are not recorded yet, by step.
#[derive(Default)]
pub(super) struct RemoteCalls {
    running: BTreeMap<u32, (Purpose, BoxFuture<'static, Attempted>)>,
    ended: BTreeMap<u32, (Purpose, Attempted)>,
    /// The steps whose withdrawal this machine has tried. Until then, a recorded pause may be that of the call.
    withdrawn: BTreeSet<u32>,
}

impl RemoteCalls {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.ended.is_empty()
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.running.retain(|step, (purpose, attempt)| {
            let Poll::Ready(attempted) = attempt.as_mut().poll(cx) else { return true };
            self.ended.insert(*step, (*purpose, attempted));
            false
        });
        if self.ended.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }
}

impl Machine {
    /// Binds `step`, or its compensation once the function has ended, if another application has the `command`.
    pub(super) fn bind_if_imported(&mut self, step: u32, command: &str, is_detached: bool) -> bool {
        let Ok(Handler::Imported(imported)) =
            self.agenda.catalog.get(command).map(|it| &it.handler)
        else {
            return false;
        };
        let round = self.saga.history.step(step).remote.as_ref().map_or(0, |it| it.undo_rounds);
        let (application, command) = (imported.application.clone(), command.to_owned());
        let job = RemoteJob {
            application,
            command,
            since_ms: self.now.wall.as_millis(),
            round,
            is_detached,
        };
        self.push(step, SagaChange::Called(Box::new(job)));
        true
    }

    /// True if the timeout or the cancel of the open `step` must wait for its withdrawal, since it cannot be undone.
    pub(super) fn is_withdrawn_first(&self, step: u32) -> bool {
        let step = self.saga.history.step(step);
        step.remote.as_ref().is_some_and(|it| it.holds_up()) && step.plan.compensation.is_none()
    }

    pub(super) fn cancel_waits_for_withdrawal(&self) -> bool {
        self.awaited_in(&self.saga.history.unsettled).any(|step| self.is_withdrawn_first(step))
    }

    fn is_late(&self, step: u32) -> bool {
        let plan = &self.saga.history.step(step).plan;
        !plan.is_queued && plan.due.is_some_and(|due| self.now.has_reached(due))
    }

    /// What an attempt at `step` would be for now.
    fn purpose(&self, number: u32) -> Option<Purpose> {
        let history = &self.saga.history;
        let step =
            history.steps.get(number as usize).filter(|_| self.saga.record.block.is_none())?;
        let remote = step.remote.as_ref()?;
        if !remote.is_unsettled {
            let is_next = remote.undo.is_some() && history.next_compensation()?.0 == number;
            return is_next.then_some(Purpose {
                is_compensation: true,
                is_withdrawal: remote.is_undo_replaced,
            });
        }
        let is_withdrawal = history.outcome.is_some()
            || !step.is_open()
            || self.cancel.is_some()
            || self.is_late(number)
            // An operator has accepted another command in its place.
            || remote.job.as_ref()?.command != step.plan.operation;
        Some(Purpose { is_compensation: false, is_withdrawal })
    }

    /// The attempts that are due.
    pub(super) fn due_calls(&self) -> impl Iterator<Item = u32> {
        let (history, calls) = (&self.saga.history, &self.remote_calls);
        let compensation = history.has_remote_steps.then(|| history.next_compensation()).flatten();
        let steps =
            compensation.map(|(step, _)| step).into_iter().chain(history.unsettled.iter().copied());
        let is_due = move |step: &u32| {
            let is_awaited =
                || self.function.as_ref().is_some_and(|function| function.awaits(*step));
            let has_paused = || {
                self.saga.failures.get(*step).is_none_or(|it| self.now.has_reached(it.next_attempt))
            };
            let is_due = |purpose: Purpose| match purpose {
                Purpose { is_compensation: true, .. } => has_paused(),
                Purpose { is_withdrawal: true, .. } => {
                    !calls.withdrawn.contains(step) || has_paused()
                }
                _ => has_paused() && is_awaited(),
            };
            !calls.running.contains_key(step)
                && !calls.ended.contains_key(step)
                && self.purpose(*step).is_some_and(is_due)
        };
        steps.filter(is_due).take(PARALLEL_MAX.saturating_sub(calls.running.len()))
    }

    /// Drops the running attempts that no longer have their purpose.
    pub(super) fn drop_stale_calls(&mut self) {
        let mut running = std::mem::take(&mut self.remote_calls.running);
        running.retain(|step, (purpose, _)| self.purpose(*step) == Some(*purpose));
        self.remote_calls.running = running;
    }

    pub(super) fn start_calls(&mut self) {
        for step in self.due_calls().collect::<Vec<_>>() {
            let Some(purpose) = self.purpose(step) else { continue };
            if !(purpose.is_compensation || purpose.is_withdrawal) {
                self.is_woken = true;
                if !self.function.as_mut().is_some_and(|function| function.probe(step)) {
                    continue;
                }
                self.dequeue(step);
            }
            if purpose.is_withdrawal {
                self.remote_calls.withdrawn.insert(step);
            }
            let attempt = self.attempt_at(step, purpose);
            self.remote_calls.running.extend(attempt.map(|attempt| (step, (purpose, attempt))));
        }
    }

    fn job_of(&self, step: u32, purpose: Purpose) -> Option<&RemoteJob> {
        let remote = self.saga.history.steps.get(step as usize)?.remote.as_ref()?;
        if purpose.is_compensation {
            remote.undo.as_ref()
        } else {
            remote.job.as_ref().filter(|_| remote.is_unsettled)
        }
    }

    fn attempt_at(&self, step: u32, purpose: Purpose) -> Option<BoxFuture<'static, Attempted>> {
        let (Purpose { is_compensation, is_withdrawal }, agenda) =
            (purpose, Arc::clone(&self.agenda));
        if is_withdrawal && is_compensation && Failpoint::ReplacedWithoutWithdrawal.is_active() {
            return Some(Box::pin(ready(Ok(JobAnswer::Withdrawn(GotEvents::default())))));
        }
        if is_withdrawal
            && self.function.is_none()
            && Failpoint::CompensatedWithoutWithdrawal.is_active()
        {
            let result = StepResult::Reply(Bytes::new());
            return Some(Box::pin(ready(Ok(JobAnswer::Recorded {
                result,
                is_external: false,
                got: GotEvents::default(),
                at: Position::default(),
            }))));
        }
        let job = self.job_of(step, purpose)?.clone();
        let command = match is_withdrawal {
            true => {
                let schema = agenda.catalog.get(&job.command).map_or(1, |it| it.schemas.version);
                StoredCommand { schema, ..StoredCommand::default() }
            }
            false => self.command_of(step)?,
        };
        let origin =
            self.saga.origin_as(step, self.saga.history.step(step).identity, is_compensation);
        let call = JobCall {
            cause: (!is_withdrawal && !is_compensation).then(|| self.saga.cause_of_job(step, &job)),
            job,
            origin,
            command,
            context: self.context.clone(),
            is_withdrawal,
            waits_for_saga: true,
        };
        Some(Box::pin(async move { call.attempt(&agenda).await }))
    }

    /// Records how the next attempt has ended. Returns false if none has.
    #[inline]
    pub(super) fn finish_call(&mut self) -> Result<bool, Blocker> {
        let Some((step, (purpose, attempted))) = self.remote_calls.ended.pop_first() else {
            return Ok(false);
        };
        self.record_call(step, purpose, attempted).map(|()| true)
    }

    fn record_call(
        &mut self,
        step: u32,
        purpose: Purpose,
        attempted: Attempted,
    ) -> Result<(), Blocker> {
        let Some(job) = self.job_of(step, purpose).cloned() else { return Ok(()) };
        let settlement = |has_run| Settlement::new(has_run, purpose.is_compensation);
        let (result, settlement) = match attempted {
            Ok(JobAnswer::Recorded { result, is_external, at, got }) => {
                let has_run = is_external || matches!(result, StepResult::Reply(_));
                (Some(result), settlement(has_run).answered_by(&job, at, is_external).with(got))
            }
            Ok(JobAnswer::Withdrawn(got)) => (None, settlement(false).with(got)),
            Ok(JobAnswer::Running { state, wait }) => {
                self.postpone_call(step, purpose, &state.to_string(), wait);
                // Such a saga waits for the operator of the callee, so this side reports it too.
                let is_in = |it: SagaState| state.message().ends_with(it.as_str());
                match is_in(SagaState::Stuck) || is_in(SagaState::Paused) {
                    true => streaks::note_failure(self, step, Some(wait)),
                    false => streaks::note_result(self, step, &StepResult::Fault(state)),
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
            Err(error) => return self.fail_call(step, purpose, error),
        };
        if purpose.is_compensation {
            self.settle_compensation(step, purpose, result, settlement);
            return Ok(());
        }
        let is_open = self.saga.history.step(step).is_open() && self.function.is_some();
        // A cancel that has withdrawn the step gives the function no result.
        let times_out = self.cancel.is_none() || self.is_late(step);
        // The callee says so if a handler without a `Tx` had begun.
        let is_timeout = |it: &StepResult| matches!(it, StepResult::Fault(fault) if fault.code() == FaultCode::StepTimedOut);
        let result = result.filter(|it| times_out || !is_timeout(it)).or_else(|| {
            let mut message = format!(
                "`{}` {}, and was withdrawn: `{}` never runs it, or has cancelled its saga",
                job.command,
                retry_policy::why_given_up(self, step),
                job.application
            );
            if let Some(failures) = self.saga.failures.get(step) {
                message = format!("{message}; the last error was: {}", failures.last_error);
            }
            times_out.then(|| StepResult::Fault(Fault::new(FaultCode::StepTimedOut, message)))
        });
        let change = result
            .filter(|_| is_open)
            .map(|it| self.change_for(step, it.clone()).map(|change| (it, change)));
        let change = change.transpose()?;
        self.push_noted(step, SagaChange::Settled(settlement), self.note_of(step));
        self.saga.failures.remove(step);
        match change {
            Some((result, _)) if self.function.as_mut().is_some_and(|it| it.probe(step)) => {
                self.finish_command(step, result)
            }
            Some((_, SagaChange::Completed(result))) => {
                self.push(step, SagaChange::Deferred(result))
            }
            _ => streaks::note_result(self, step, &StepResult::Reply(Bytes::new())),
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
            self.push(step, SagaChange::Settled(settlement));
        }
        match result.filter(|_| is_done || !purpose.is_withdrawal) {
            Some(result) => self.finish_command(step, result),
            None => drop(self.saga.failures.remove(step)),
        }
    }

    fn postpone_call(&mut self, step: u32, purpose: Purpose, why: &str, mut wait: Duration) {
        if self.purpose(step) != Some(purpose) {
            return;
        }
        if let Some(due) = self.saga.history.step(step).plan.due
            && !(purpose.is_compensation || purpose.is_withdrawal)
        {
            let left = self.now.wall_at(due).as_millis().saturating_sub(self.now.wall.as_millis());
            wait = pause_before_timeout(wait, Duration::from_millis(left));
        }
        self.agenda.metrics.count_step("postponed");
        self.saga.failures.change(step, |it| it.postpone(why, wait, &self.agenda.commands));
    }

    fn fail_call(
        &mut self,
        step: u32,
        purpose: Purpose,
        error: AttemptError,
    ) -> Result<(), Blocker> {
        match error {
            // The function has given the attempt up meanwhile.
            _ if self.purpose(step) != Some(purpose) => {}
            _ if !purpose.is_withdrawal && retry_policy::record(self, step, &error) => {}
            AttemptError::Postponed { error, wait } => {
                self.postpone_call(step, purpose, &error, wait);
                streaks::note_failure(self, step, Some(wait));
            }
            // No operator may skip a withdrawal, so it is repeated until it expires.
            AttemptError::Transient(error) | AttemptError::Permanent(error)
                if purpose.is_withdrawal =>
            {
                self.saga.failures.change(step, |it| it.add(&error, &self.agenda.commands));
                streaks::note_failure(self, step, None);
            }
            AttemptError::Transient(error) | AttemptError::Permanent(error) => {
                return self.fail(step, &error);
            }
        }
        Ok(())
    }
}
