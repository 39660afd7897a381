//! Finds the policy that a saga's function has given a step with `.retry(…)`, and ends the step after its last attempt.
//!
//! The policy is not recorded, so a release can change it for open steps.
//!
//! When the last attempt has failed, the step's time limit is set to now. The step then ends as if its `.within(…)` had
//! passed, with the fault `step-timed-out`. If another application runs the step, that application is also asked to
//! withdraw the command.

use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Due, Fault, FaultCode, Retry};

use super::run::Run;
use crate::sagas::records::event::{Plan, SagaChange};
use crate::sagas::replay::function::Function;
use crate::scheduler::time::Now;

/// The policy of an open step. `None` once the run has an outcome, since a compensation has no policy.
pub(super) fn policy_of(run: &Run, function: Option<&Function>, step: u32) -> Option<Retry> {
    if run.saga.history.outcome.is_some() {
        return None;
    }
    let request = &function?.open.get(&step)?.request;
    request.retry
}

/// Lets `step` time out now, since its last attempt has failed.
pub(super) fn give_up(run: &mut Run, step: u32) {
    let commands = &run.scheduler.commands;
    let now = Now::of(commands);
    // Set a wait anyway, so that no further attempt begins before the step times out.
    let next_attempt = now.after(commands.node.limits.attempt_timeout);
    run.saga.failures.change(step, |failures| failures.next_attempt = next_attempt);

    let plan = &run.step(step).plan;
    let expired = Plan { due: Some(now.time_of(Due::NOW)), is_queued: false, ..plan.clone() };
    run.push(step, SagaChange::Planned(Box::new(expired)));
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
