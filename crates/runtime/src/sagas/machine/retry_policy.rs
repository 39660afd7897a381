//! Applies the policy that a saga's function has given a step with `.retry(…)`. [`retries`](super::retries) calls this
//! module for each failed attempt. Steps without a policy are handled there.
//!
//! The policy is not recorded, so a release can change it for open steps.
//!
//! When the last attempt has failed, the step's time limit is set to now. The step then ends as if its `.within(…)` had
//! passed, with the fault `step-timed-out`. If another application runs the step, that application is also asked to
//! withdraw the command.

use std::time::Duration;

use catga_core::saga::StepResult;
use catga_core::{Due, Fault, FaultCode, Retry};

use super::run::Run;
use super::streaks;
use crate::base::job_error::JobError;
use crate::sagas::records::event::{Plan, SagaChange};
use crate::sagas::replay::function::Function;
use crate::scheduler::downtime::record_clocks;
use crate::scheduler::failures::UnderPolicy;
use crate::scheduler::time::Now;

/// Records a failed attempt at `step` by the step's policy. Returns false, and records nothing, if no policy applies.
#[cold]
pub(super) fn apply(
    run: &mut Run,
    function: Option<&Function>,
    step: u32,
    error: &JobError,
) -> bool {
    let Some(policy) = policy_of(run, function, step) else { return false };
    match UnderPolicy::of(error) {
        Some(UnderPolicy::Counts { wait_min }) => count_attempt(run, step, policy, error, wait_min),
        Some(UnderPolicy::Waits(wait)) => run.postpone(step, error, wait),
        None => return false,
    }
    true
}

/// The policy of an open step. `None` once the run has an outcome, since a compensation has no policy.
pub(super) fn policy_of(run: &Run, function: Option<&Function>, step: u32) -> Option<Retry> {
    if run.saga.history.outcome.is_some() {
        return None;
    }
    let request = &function?.open.get(&step)?.request;
    request.retry
}

/// Counts a failed attempt. Schedules the next one after at least `wait_min`, or gives the step up if it was the last.
fn count_attempt(run: &mut Run, step: u32, policy: Retry, error: &JobError, wait_min: Duration) {
    let commands = &run.scheduler.commands;
    let attempts = run.saga.failures.attempts(step).saturating_add(1);
    let now = Now::of(commands);

    // There is no delay after the last attempt.
    let delay = policy
        .allows_more_than(attempts)
        .then(|| policy.delay_after(attempts, commands.node.host.random()).max(wait_min));
    run.saga.failures.change(step, |failures| {
        // After the last attempt, set a wait anyway, so that no further attempt begins before the step times out.
        let wait = delay.unwrap_or(commands.node.limits.attempt_timeout);
        failures.add_with(wait, error, commands);
        // A delay may be long, so treat it like a timer: time in which no node ran counts towards it.
        failures.next_attempt.set_after =
            delay.and_then(|delay| now.time_of(Due::After(delay)).set_after);
    });
    record_clocks(now, &mut run.saga.pending);
    run.sagas.metrics.count_step("failed");
    streaks::note_failure(run, step, None);

    let plan = &run.step(step).plan;
    let saga = &run.saga.id;
    let what = plan.label();
    let error = error.to_string();
    let correlation_id = run.context.correlation.as_deref();
    if delay.is_some() {
        tracing::warn!(
            %saga, what, attempts, error, correlation_id,
            "a step of a saga failed; trying again"
        );
    } else {
        tracing::warn!(
            %saga, what, attempts, error, correlation_id,
            "the last attempt at a step of a saga failed"
        );
        let expired = Plan { due: Some(now.time_of(Due::NOW)), is_queued: false, ..plan.clone() };
        run.push(step, SagaChange::Planned(Box::new(expired)));
    }
}

/// Says why `step` is given up, in words that follow the step's name in a message.
pub(super) fn why_given_up(run: &Run, function: Option<&Function>, step: u32) -> &'static str {
    let has_used_all_attempts = policy_of(run, function, step)
        .is_some_and(|policy| !policy.allows_more_than(run.saga.failures.attempts(step)));
    if has_used_all_attempts {
        "had no result after its last attempt"
    } else {
        "had no result in time"
    }
}

/// The result of a step that is given up: the fault `step-timed-out`, with `message` and the step's last error.
pub(super) fn timeout(run: &Run, step: u32, mut message: String) -> StepResult {
    if let Some(failures) = run.saga.failures.get(step) {
        message = format!("{message}; the last error was: {}", failures.last_error);
    }
    StepResult::Fault(Fault::new(FaultCode::StepTimedOut, message))
}

pub(super) fn is_timeout(result: &StepResult) -> bool {
    matches!(result, StepResult::Fault(fault) if fault.code() == FaultCode::StepTimedOut)
}
