//! Records a failed attempt at a step or a compensation, and acts on what [`retry`](crate::retry) decides.
//!
//! Nothing sleeps here. The time of the next attempt is recorded in the step's failures, and becomes an
//! [alarm](super::advancing) of the saga, so a retry survives a restart. At that time,
//! [`Attempts::runnable`](super::attempts::Attempts::runnable) or
//! [`RemoteCalls::due`](super::remote_calls::RemoteCalls::due) returns the step again.
//!
//! A rejection or a permanent fault does not come here: it is a result, and [ends](super::finishing) the step. An
//! error that no attempt of this build can avoid, such as an undecodable result, blocks the saga.
//!
//! After its last attempt, a step with a [policy](retry_policy) times out. Any other step blocks the saga once its
//! attempts have failed for `limits.retry_period`, unless it has a time limit of its own (`.within(…)`).
//!
//! A compensation has neither a policy nor a `within`. Its failures are stored under the number of its step.

use std::time::Duration;

use catga_vocabulary::FaultCode;

use super::remote_calls::{Purpose, time_left};
use super::run::Run;
use super::{retry_policy, streaks};
use crate::base::attempt_failure::AttemptFailure;
use crate::base::stored_texts::QUOTE;
use crate::calls::pause_before_timeout;
use crate::retry::{Next, Policy, WorkClass};
use crate::sagas::records::record::Blocker;
use crate::sagas::replay::function::Function;
use crate::scheduler::downtime::record_clocks;
use crate::scheduler::time::Now;

/// Records a failed attempt, and schedules the next one. `remote` is set for an attempt in another application.
pub(super) fn add_failure(
    run: &mut Run,
    step: u32,
    remote: Option<Purpose>,
    error: &AttemptFailure,
    function: Option<&Function>,
) -> Result<(), Blocker> {
    // A failing withdrawal does not block the saga here, since an operator could not skip it anyway. It is repeated
    // until the call is so old that the other application may have forgotten its idempotency key.
    let is_withdrawal = remote.is_some_and(|purpose| purpose.is_withdrawal);
    let retry = if is_withdrawal { None } else { retry_policy::policy_of(run, function, step) };
    let mut policy = Policy::new(WorkClass::Job, retry, &run.scheduler.node.limits);
    if is_withdrawal || run.has_own_time_limit(step, function) {
        policy = policy.without_period();
    }

    let commands = &run.scheduler.commands;
    let next = run.saga.failures.change(step, |failures| failures.add(&policy, error, commands));
    if let Next::Postponed(wait) = next {
        match remote {
            Some(purpose) => postpone_remote(run, step, purpose, error, wait),
            None => run.sagas.metrics.count_step("postponed"),
        }
        streaks::note_failure(run, step, Some(wait));
        return Ok(());
    }
    if retry.is_some() {
        record_clocks(Now::of(commands), &mut run.saga.pending);
    }
    streaks::note_failure(run, step, None);
    if is_withdrawal {
        return Ok(());
    }

    run.sagas.metrics.count_step("failed");
    let what = run.describe(step);
    let attempts = run.saga.failures.attempts(step);
    let message = if next != Next::DeadLetter {
        "a step of a saga failed; trying again"
    } else if retry.is_some() {
        retry_policy::give_up(run, step);
        "the last attempt at a step of a saga failed"
    } else {
        let reason = format!("{what} has failed {attempts} times{QUOTE}{error}");
        let code = error.hints().code.map(FaultCode::as_str);
        return Err(Blocker::by_step(step, &reason).with_code(code));
    };
    let correlation_id = run.context.correlation.as_deref();
    let error = error.to_string();
    tracing::warn!(saga = %run.saga.id, what, attempts, error, correlation_id, "{message}");
    Ok(())
}

/// Schedules the next attempt in another application after `wait`, without counting the attempt that has ended with
/// `error`. The caller must report the attempt to [`streaks`] itself.
pub(super) fn postpone_remote(
    run: &mut Run,
    step: u32,
    purpose: Purpose,
    error: &AttemptFailure,
    mut wait: Duration,
) {
    // The saga no longer needs this attempt.
    if Purpose::of(run, step) != Some(purpose) {
        return;
    }

    // Near the step's time limit the wait gets shorter, so that the last attempts still get an answer in time.
    if let Some(left) = time_left(run, step)
        && purpose.is_step_call()
    {
        wait = pause_before_timeout(wait, left);
    }

    run.sagas.metrics.count_step("postponed");
    let commands = &run.scheduler.commands;
    run.saga.failures.change(step, |failures| failures.postpone(error, wait, commands));
}
