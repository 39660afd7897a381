//! Applies the retry policy that a function has given a step.
//!
//! The policy is not recorded, so a release can change it for open steps. After the last attempt, the step's time is
//! up: it then ends like one whose `within` has passed, which includes the withdrawal from another application.

use std::time::Duration;

use catga_core::saga::StepResult;
use catga_core::{Due, Fault, FaultCode, Retry};
use catga_host::Backoff;

use super::run::Run;
use super::streaks;
use crate::base::job_error::{JobError, JobErrorKind};
use crate::base::retry_hints::Reason;
use crate::sagas::records::event::{Plan, SagaChange};
use crate::sagas::replay::function::Function;
use crate::scheduler::downtime::record_clocks;
use crate::scheduler::time::Now;

const LOG_TARGET: &str = "catga_runtime::jobs::saga::machine::retry_policy";

/// A delay of zero would never grow, and each failure is an effect.
const DELAY_MIN: Duration = Duration::from_millis(1);

/// The time between the attempts during an outage of Catga.
const OUTAGE_WAIT: Duration = Duration::from_secs(5);

/// Records how an attempt at `step` has failed. Returns false, and records nothing, if no policy applies.
///
/// An attempt that an outage of the other system has postponed counts too: otherwise the step would never give up.
#[cold]
pub(super) fn record(
    run: &mut Run,
    function: Option<&Function>,
    step: u32,
    error: &JobError,
) -> bool {
    let Some(retry) = policy(run, function, step) else { return false };
    let postponed = match (error.kind, error.hints().reason) {
        (JobErrorKind::Transient, _) => Duration::ZERO,
        // The step only waits for a slow handler of another application.
        (JobErrorKind::Postponed(_), Some(Reason::CalleeAtWork)) => return false,
        (JobErrorKind::Postponed(wait), _) => wait,
        (JobErrorKind::Permanent, _) => return false,
    };
    if error.hints().is_awaited() {
        postpone(run, step, error, postponed.max(OUTAGE_WAIT));
    } else {
        count(run, (step, retry), error, postponed);
    }
    true
}

/// Why `step` has ended without a result, to follow its name.
pub(super) fn why_given_up(run: &Run, function: Option<&Function>, step: u32) -> &'static str {
    match policy(run, function, step)
        .map(|retry| retry.delays_after(run.saga.failures.attempts(step)))
    {
        Some(None) => "had no result after its last attempt",
        _ => "had no result in time",
    }
}

/// A compensation has no policy.
fn policy(run: &Run, function: Option<&Function>, step: u32) -> Option<Retry> {
    let function = function.filter(|_| run.saga.history.outcome.is_none())?;
    function.open.get(&step)?.1.retry
}

/// Records the time of the next attempt, without using one up.
pub(super) fn postpone(run: &mut Run, step: u32, error: &JobError, wait: Duration) {
    run.saga.failures.change(step, |it| it.postpone(error, wait, &run.scheduler.commands));
    run.sagas.metrics.count_step("postponed");
    streaks::note_failure(run, step, Some(wait));
}

/// Uses up an attempt, and records the time of the next one or that there is none.
fn count(run: &mut Run, (step, retry): (u32, Retry), error: &JobError, postponed: Duration) {
    let commands = &run.scheduler.commands;
    let before = run.saga.failures.attempts(step);
    let attempts = before.saturating_add(1);
    let now = Now::of(commands);
    let delay = retry.delays_after(attempts).map(|(first, longest)| {
        let backoff = Backoff::new(first.max(DELAY_MIN), longest.max(DELAY_MIN));
        backoff.delay(before, commands.node.host.random()).max(postponed)
    });
    run.saga.failures.change(step, |it| {
        // After the last attempt, the wait only keeps another from beginning before the step has ended.
        it.add_with(delay.unwrap_or(commands.node.limits.attempt_timeout), error, commands);
        // A delay may be long, so it counts downtimes as a timer does.
        it.next_attempt.set_after = delay.and_then(|it| now.time_of(Due::After(it)).set_after);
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
        tracing::warn!(target: LOG_TARGET, %saga, what, attempts, error, correlation_id, "a step of a saga failed; trying again");
    } else {
        tracing::warn!(target: LOG_TARGET, %saga, what, attempts, error, correlation_id, "the last attempt at a step of a saga failed");
        let plan = Plan { due: Some(now.time_of(Due::NOW)), is_queued: false, ..plan.clone() };
        run.push(step, SagaChange::Planned(Box::new(plan)));
    }
}

/// The result of a step that is given up.
pub(super) fn timeout(run: &Run, step: u32, mut message: String) -> StepResult {
    if let Some(failures) = run.saga.failures.get(step) {
        message = format!("{message}; the last error was: {}", failures.last_error);
    }
    StepResult::Fault(Fault::new(FaultCode::StepTimedOut, message))
}

pub(super) fn is_timeout(result: &StepResult) -> bool {
    matches!(result, StepResult::Fault(fault) if fault.code() == FaultCode::StepTimedOut)
}
