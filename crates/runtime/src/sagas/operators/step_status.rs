//! Builds the status of each step of a saga, including the step's compensation.
//!
//! The status combines three sources. `RunHistory` has each step's plan and result. `RunDetails` adds what only
//! operators need, such as positions and past failures. The saga's current failures, and its `Blocker` if it is paused
//! or stuck, say what is wrong at the moment.

use super::status::{code_of, decode_result, fault_text};
use super::summary::saga_named;
use crate::command::catalog::Catalog;
use crate::payload_json_in;
use crate::sagas::records::event::{ResultKind, StepKind, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_details::{RunDetails, StepDetails};
use crate::sagas::records::run_history::{RecordedStep, RunHistory};
use crate::sagas::{CompensationState, FailedAttempts, StepState, StepStatus};
use crate::scheduler::time::Now;

/// The state of a step that has ended with `result`.
pub(crate) fn state_after(result: &StoredResult) -> StepState {
    match result.kind() {
        ResultKind::Reply | ResultKind::Event => StepState::Done,
        ResultKind::Rejection => StepState::Rejected,
        ResultKind::Fault => StepState::Faulted,
    }
}

/// The statuses of all steps of the current run. Their error texts are not decrypted.
pub(crate) fn step_statuses(
    saga: &Instance,
    details: &RunDetails,
    catalog: &Catalog,
    now: Now,
) -> Vec<StepStatus> {
    let next_compensation = saga.history.next_compensation().map(|(step, _)| step);
    let status_of = |step: &RecordedStep, step_details: &StepDetails, number: u32| {
        let mut status = step_status(saga, step, step_details, number, catalog, now);
        if status.state == StepState::Abandoned {
            // The step was abandoned when the function dropped it, or else when the function ended.
            let dropped = if step.is_abandoned { step_details.last } else { None };
            (status.last_version, status.abandoned) = dropped.or(details.outcome).unzip();
        }

        let is_compensated_next = next_compensation == Some(number);
        if is_compensated_next {
            status.compensation_began = Some(details.compensating_since);
        }
        if is_compensated_next || status.state == StepState::Open {
            add_current_failures(&mut status, saga, number, now);
        }
        status
    };

    let steps = saga.history.steps.iter().zip(&details.steps).zip(0..);
    steps.map(|((step, step_details), number)| status_of(step, step_details, number)).collect()
}

/// All error texts in this status, so that the caller can decrypt them in place.
pub(super) fn error_texts(status: &mut StepStatus) -> impl Iterator<Item = &mut String> {
    let failures = status.failures.iter_mut().chain(&mut status.compensation_failures);
    let others = status.last_error.iter_mut().chain(fault_text(&mut status.result));
    failures.map(|failures| &mut failures.last_error).chain(others)
}

/// Adds the latest failed attempts at the open step, or else at its compensation.
///
/// `RunDetails` lacks these attempts, because they reach the saga's stream only with the step's next event.
fn add_current_failures(status: &mut StepStatus, saga: &Instance, number: u32, now: Now) {
    let Some(current) = saga.failures.get(number).filter(|failures| failures.attempts > 0) else {
        return;
    };
    let current = FailedAttempts {
        count: current.attempts,
        last_error: current.last_error.clone(),
        // A blocked saga has no next attempt.
        retried: saga.record.block.is_none().then(|| now.wall_at(current.next_attempt)),
    };

    let failures = match status.state {
        StepState::Open => &mut status.failures,
        _ => &mut status.compensation_failures,
    };
    *failures = Some(current.after(failures.as_ref()));
}

/// The status of the step with the index `number`, without the parts that [`step_statuses`] adds.
fn step_status(
    saga: &Instance,
    step: &RecordedStep,
    details: &StepDetails,
    number: u32,
    catalog: &Catalog,
    now: Now,
) -> StepStatus {
    let history = &saga.history;
    let plan = &step.plan;
    let completion = step.completion.as_ref();
    let failures = saga.failures.get(number);
    let last_failure = failures.map(|failures| &failures.last_error);
    let block = saga.record.block.as_ref().filter(|block| block.step == Some(number));
    // Once the function has ended, a blocker at this step is about the step's compensation.
    let compensation_block = if history.outcome.is_some() { block } else { None };
    let format = match plan.kind() {
        StepKind::Call => catalog.call_format_of(&history.began.input.name),
        _ => plan.command().and_then(|command| catalog.format_of(command)),
    };

    let is_given_up = history.outcome.is_some() || step.is_abandoned;
    let state = match completion {
        Some(completion) => state_after(&completion.result),
        // A step such as `keep` is done as soon as it is recorded.
        None if !plan.kind().has_result() => StepState::Done,
        None if is_given_up => StepState::Abandoned,
        None => StepState::Open,
    };
    let due = if is_given_up || completion.is_some() { None } else { plan.due };

    StepStatus {
        name: plan.label().to_owned(),
        operation: plan.operation.clone(),
        kind: plan.kind().as_str().to_owned(),
        state,
        began: step.planned_at,
        ended: completion.map(|completion| completion.at),
        abandoned: None,
        first_version: details.first_version,
        last_version: version_of_completion(step, details),
        position: details.position,
        due: due.map(|due| now.wall_at(due)),
        target: target_of(step),
        unsettled: step.awaits_callee(),
        input: (!plan.input.is_empty()).then(|| payload_json_in(format, &plan.input)),
        result: completion.map(|completion| decode_result(&completion.result, format)),
        code: code_of_result(history, step, catalog).map(str::to_owned),
        failures: details.own.failures.clone(),
        child: (plan.kind() == StepKind::Child).then(|| saga_named(&plan.target)),
        callee: details.own.callee.clone(),
        attempts: failures.map_or(0, |failures| failures.attempts),
        last_error: last_failure.or(block.map(|block| &block.reason)).cloned(),
        compensation: plan.compensation.as_ref().map(|command| command.name.clone()),
        compensation_input: plan.compensation.as_ref().map(|command| catalog.json_of(command)),
        compensation_state: compensation_state(history, number, compensation_block),
        compensation_began: details.compensated.map(|(began, _)| began),
        compensation_ended: details.compensated.map(|(_, ended)| ended),
        compensation_code: compensation_block.and_then(|block| block.origin.as_ref()?.code.clone()),
        compensation_failures: details.compensation.failures.clone(),
        compensation_callee: details.compensation.callee.clone(),
    }
}

/// The version of the event that holds the result of `step`. For a kind of step that has no result, such as `keep`,
/// this is the version of the event that planned it.
fn version_of_completion(step: &RecordedStep, details: &StepDetails) -> Option<u64> {
    if !step.plan.kind().has_result() {
        Some(details.first_version)
    } else if step.completion.is_some() {
        details.last.map(|(version, _)| version)
    } else {
        None
    }
}

/// Computes [`StepStatus::target`].
fn target_of(step: &RecordedStep) -> Option<String> {
    let remote_work = step.remote.as_ref().and_then(|remote| remote.work.as_ref());
    let target = remote_work.map_or(&step.plan.target, |work| &work.application);
    (!target.is_empty()).then(|| target.clone())
}

/// The code of the rejection or the fault with which `step` has ended.
fn code_of_result(
    history: &RunHistory,
    step: &RecordedStep,
    catalog: &Catalog,
) -> Option<&'static str> {
    let result = &step.completion.as_ref()?.result;
    // Decoding a rejection's code needs its error type, which is normally known from the step's command. A `saga.run`
    // closure has no command. But if the saga has answered with the same error, the type is the one that the saga's own
    // command declares.
    let is_answer_of_saga = history.answer().is_some_and(|answer| answer.payload == result.payload);
    let saga_command = is_answer_of_saga.then_some(history.began.input.name.as_str());
    code_of(catalog, step.plan.command().or(saga_command), result)
}

/// The state of the compensation of the step `number`; `None` if the step has no compensation.
///
/// `block` is the blocker of the saga, if the saga is stuck at this compensation.
fn compensation_state(
    history: &RunHistory,
    number: u32,
    block: Option<&Blocker>,
) -> Option<CompensationState> {
    let step = history.step(number);
    step.plan.compensation.as_ref()?;
    // The history stores a state only once the compensation is done, skipped or ruled out by a `keep`. Other states are
    // derived below.
    if let Some(state) = step.compensation {
        return Some(state);
    }

    // While a child runs, or another application has not answered, it is not known whether the step has an effect.
    let is_undecided = history.children.contains(&number) || history.unsettled.contains(&number);
    Some(if history.outcome.is_none() {
        CompensationState::Recorded
    } else if block.is_some() {
        CompensationState::Stuck
    } else if history.needs_compensation(step) {
        CompensationState::Due
    } else if is_undecided {
        CompensationState::Recorded
    } else {
        CompensationState::NotNeeded
    })
}
