//! Decides whether and when a failed step or a failed compensation is retried.
//!
//! Nothing sleeps here. The time of the next attempt is recorded in the step's failures, and becomes an
//! [alarm](super::alarms) of the saga, so a retry survives a restart. At that time,
//! [`Attempts::runnable`](super::attempts::Attempts::runnable) or
//! [`RemoteCalls::due`](super::remote_calls::RemoteCalls::due) returns the step again.
//!
//! A rejection or a permanent fault does not come here: it is a result, and [ends](super::finishing) the step. For a
//! failed attempt on this node, the first row that fits applies:
//!
//! | the attempt | counts | is retried |
//! |---|---|---|
//! | has only waited for its turn at a resilience guard | no | after the wait that the guard asks for |
//! | cannot succeed in this build, as with an undecodable result | no | not at all: the saga is blocked |
//! | is at a step with a `.retry(…)` policy | usually | as [`retry_policy`] decides |
//! | was postponed, as by an open circuit breaker | no | after the wait that the error asks for |
//! | has failed in another way | yes | after 100 ms, doubling up to a minute |
//!
//! In the last case, the saga is blocked once the attempts have failed for `limits.retry_period`. A step with a time
//! limit of its own (`.within(…)`) is retried until it times out instead.
//!
//! A compensation has neither a policy nor a `within`. Its failures are stored under the number of its step.

use std::time::Duration;

use catga_core::FaultCode;

use super::remote_calls::{Purpose, time_left};
use super::run::Run;
use super::{Machine, retry_policy, streaks};
use crate::base::job_error::{JobError, JobErrorKind};
use crate::base::stored_texts::QUOTE;
use crate::calls::pause_before_timeout;
use crate::sagas::records::record::Blocker;
use crate::sagas::replay::function::Function;

impl Machine {
    /// Records a failed attempt on this node, at `step` or at its compensation, with the time of the next attempt.
    ///
    /// Returns a blocker if only an operator or another release can help.
    #[cold]
    pub(super) fn schedule_retry(&mut self, step: u32, error: &JobError) -> Result<(), Blocker> {
        let run = &mut self.run;
        let function = self.function.as_deref();
        // Start the step's time limit if it has not begun, or the step would never time out. The limit of a queued step
        // normally begins with its first attempt, but an attempt at a command with a `Tx` does not start it.
        run.dequeue(step, function);

        if retry_policy::apply(run, function, step, error) {
            return Ok(());
        }

        match error.kind {
            JobErrorKind::Postponed(wait) => {
                run.postpone(step, error, wait);
                Ok(())
            }
            JobErrorKind::Transient => run.retry_with_backoff(step, error, function),
            JobErrorKind::Permanent => Err(run.unrecordable(step, &error.to_string())),
        }
    }

    /// As [`schedule_retry`](Self::schedule_retry), for an attempt in another application: a step's call, a
    /// compensation, or a *withdrawal* (a request never to run a command that was sent earlier).
    pub(super) fn schedule_remote_retry(
        &mut self,
        step: u32,
        purpose: Purpose,
        error: &JobError,
    ) -> Result<(), Blocker> {
        let run = &mut self.run;
        let function = self.function.as_deref();

        // The saga no longer needs this attempt, for example because the function has dropped the step meanwhile.
        if Purpose::of(run, step) != Some(purpose) {
            return Ok(());
        }
        if !purpose.is_withdrawal && retry_policy::apply(run, function, step, error) {
            return Ok(());
        }

        if let JobErrorKind::Postponed(wait) = error.kind {
            run.postpone_remote(step, purpose, error, wait);
            streaks::note_failure(run, step, Some(wait));
        } else if purpose.is_withdrawal {
            // A failing withdrawal does not block the saga here, since an operator could not skip it anyway. It is
            // repeated until the call is so old that the other application may have forgotten its idempotency key.
            run.saga.failures.change(step, |failures| failures.add(error, &run.scheduler.commands));
            streaks::note_failure(run, step, None);
        } else {
            return run.retry_with_backoff(step, error, function);
        }
        Ok(())
    }
}

impl Run {
    /// Counts a failed attempt, and schedules the next one by the node's backoff.
    ///
    /// Returns a blocker once the attempts have failed for `limits.retry_period`, unless the step has a time limit.
    fn retry_with_backoff(
        &mut self,
        step: u32,
        error: &JobError,
        function: Option<&Function>,
    ) -> Result<(), Blocker> {
        self.sagas.metrics.count_step("failed");
        let what = self.describe(step);
        let commands = &self.scheduler.commands;
        let is_within_retry_period =
            self.saga.failures.change(step, |failures| failures.add(error, commands));
        let attempts = self.saga.failures.attempts(step);
        streaks::note_failure(self, step, None);

        if !is_within_retry_period && !self.has_own_time_limit(step, function) {
            let reason = format!("{what} has failed {attempts} times{QUOTE}{error}");
            let code = error.hints().code.map(FaultCode::as_str);
            return Err(Blocker::by_step(step, &reason).with_code(code));
        }

        let correlation_id = self.context.correlation.as_deref();
        tracing::warn!(
            saga = %self.saga.id,
            what,
            attempts,
            error = error.to_string(),
            correlation_id,
            "a step of a saga failed; trying again"
        );
        Ok(())
    }

    /// Schedules the next attempt at `step` after `wait`, without counting the attempt that has just ended with `error`
    /// as a failure.
    pub(super) fn postpone(&mut self, step: u32, error: &JobError, wait: Duration) {
        let commands = &self.scheduler.commands;
        self.saga.failures.change(step, |failures| failures.postpone(error, wait, commands));
        self.sagas.metrics.count_step("postponed");
        streaks::note_failure(self, step, Some(wait));
    }

    /// As [`postpone`](Self::postpone), for an attempt in another application. The caller must report the attempt to
    /// [`streaks`] itself.
    pub(super) fn postpone_remote(
        &mut self,
        step: u32,
        purpose: Purpose,
        error: &JobError,
        mut wait: Duration,
    ) {
        // The saga no longer needs this attempt.
        if Purpose::of(self, step) != Some(purpose) {
            return;
        }

        // Near the step's time limit the wait gets shorter, so that the last attempts still get an answer in time.
        if let Some(left) = time_left(self, step)
            && purpose.is_step_call()
        {
            wait = pause_before_timeout(wait, left);
        }

        self.sagas.metrics.count_step("postponed");
        let commands = &self.scheduler.commands;
        self.saga.failures.change(step, |failures| failures.postpone(error, wait, commands));
    }
}
