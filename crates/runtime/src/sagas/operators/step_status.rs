//! The status of one step and of its compensation.

use catga_core::{Position, Timestamp};
use serde::Serialize;
use serde_json::Value;

use super::status::{code_of, fault_text};
use crate::command::catalog::Catalog;
use crate::payload_json_in;
use crate::sagas::records::event::{ResultKind, StepKind, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_details::{RunDetails, StepDetails};
use crate::sagas::records::run_history::{CompensationState, RecordedStep};
use crate::sagas::{Callee, FailedAttempts, SagaAnswer, SagaName};
use crate::scheduler::time::Now;

/// The state of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum StepState {
    /// It has no result yet.
    Open,
    /// It has succeeded.
    Done,
    /// Its result is a rejection.
    Rejected,
    /// Its result is a fault: it has timed out, or its child has failed.
    Faulted,
    /// The function has dropped it or has ended.
    Abandoned,
}

/// A step of a saga.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct StepStatus {
    /// Its name, or that of its command or event.
    pub name: String,
    /// The name of its command or event, even if it has a name of its own.
    pub operation: String,
    /// `call`, `command`, `child`, `timer`, `event`, `compensation`, `keep` or `deadline`.
    pub kind: &'static str,
    /// Its state.
    pub state: StepState,
    /// When it was planned.
    pub began: Timestamp,
    /// When it got its result.
    pub ended: Option<Timestamp>,
    /// When the function dropped it, or ended without its result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub abandoned: Option<Timestamp>,
    /// The version of the event with its plan.
    pub first_version: u64,
    /// The version of the event that ended it. Two steps overlap if their ranges of versions do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_version: Option<u64>,
    /// The position of the effect with its result, or else with its plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// When it fires or times out; none once it has a result or is abandoned.
    pub due: Option<Timestamp>,
    /// The stream of the awaited event, the command and key of the child, or the application that runs the command.
    pub target: Option<String>,
    /// True until another application has said whether it runs the step or its compensation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unsettled: bool,
    /// Its command, if it is one and has at most 512 bytes.
    pub input: Option<Value>,
    /// Its result.
    pub result: Option<SagaAnswer>,
    /// The code of that result, if it is a rejection or a fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<&'static str>,
    /// All failed attempts at it, also once it has finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<FailedAttempts>,
    /// The saga that it has begun.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub child: Option<SagaName>,
    /// The other application that runs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub callee: Option<Callee>,
    /// The failed attempts at the open step or at its due compensation.
    pub attempts: u32,
    /// The error of the last of them, or else why the step blocks the saga.
    pub last_error: Option<String>,
    /// The name of the command that compensates it.
    pub compensation: Option<String>,
    /// The input of that command.
    pub compensation_input: Option<Value>,
    /// The state of that command.
    pub compensation_state: Option<CompensationState>,
    /// When that command became the next to run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensation_began: Option<Timestamp>,
    /// When it was done or skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensation_ended: Option<Timestamp>,
    /// The code of the rejection or the fault at which it is stuck.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensation_code: Option<String>,
    /// All failed attempts at it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensation_failures: Option<FailedAttempts>,
    /// The other application that runs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensation_callee: Option<Callee>,
}

impl StepState {
    pub(crate) fn of(result: &StoredResult) -> Self {
        match result.kind() {
            ResultKind::Reply | ResultKind::Event => Self::Done,
            ResultKind::Rejection => Self::Rejected,
            ResultKind::Fault => Self::Faulted,
        }
    }

    /// The state in metrics, logs and JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Done => "done",
            Self::Rejected => "rejected",
            Self::Faulted => "faulted",
            Self::Abandoned => "abandoned",
        }
    }
}

impl StepStatus {
    /// The steps of the current run.
    pub(crate) fn all(
        saga: &Instance,
        details: &RunDetails,
        catalog: &Catalog,
        now: Now,
    ) -> Vec<Self> {
        let due = saga.history.next_compensation().map(|(step, _)| step);
        let steps = saga.history.steps.iter().zip(&details.steps).zip(0..);
        steps
            .map(|((step, own), number)| {
                let mut status = Self::of(saga, (step, own), number, catalog, now);
                status.code = step.completion.as_ref().and_then(|completion| {
                    // The error type of a call is not known, unless the saga has answered with its error.
                    let answer =
                        saga.history.answer().filter(|it| it.payload == completion.result.payload);
                    let passed_on = answer.map(|_| saga.history.began.input.name.as_str());
                    code_of(catalog, step.plan.command().or(passed_on), &completion.result)
                });
                if status.state == StepState::Abandoned {
                    let last = own.last.filter(|_| step.is_abandoned).or(details.outcome);
                    (status.last_version, status.abandoned) = last.unzip();
                }
                let is_due = due == Some(number);
                if is_due {
                    status.compensation_began = Some(details.compensating_since);
                }
                if is_due || status.state == StepState::Open {
                    status.add_current_failures(saga, number, now);
                }
                status
            })
            .collect()
    }

    /// The texts of its errors.
    pub(super) fn errors(&mut self) -> impl Iterator<Item = &mut String> {
        let failures = self.failures.iter_mut().chain(&mut self.compensation_failures);
        let others = self.last_error.iter_mut().chain(fault_text(&mut self.result));
        failures.map(|it| &mut it.last_error).chain(others)
    }

    /// Adds the failures that no event has yet.
    fn add_current_failures(&mut self, saga: &Instance, number: u32, now: Now) {
        let Some(current) = saga.failures.get(number).filter(|it| it.attempts > 0) else { return };
        let failures = match self.state {
            StepState::Open => &mut self.failures,
            _ => &mut self.compensation_failures,
        };
        let current = FailedAttempts {
            count: current.attempts,
            last_error: current.last_error.clone(),
            retried: saga.record.block.is_none().then(|| now.wall_at(current.next_attempt)),
        };
        *failures = Some(current.after(failures.as_ref()));
    }

    fn of(
        saga: &Instance,
        (step, own): (&RecordedStep, &StepDetails),
        number: u32,
        catalog: &Catalog,
        now: Now,
    ) -> Self {
        let history = &saga.history;
        let plan = &step.plan;
        let failures = saga.failures.get(number);
        let block = saga.record.block.as_ref().filter(|block| block.step == Some(number));
        let job = step.remote.as_ref().and_then(|it| it.job.as_ref());
        let format = match plan.kind() {
            StepKind::Call => catalog.call_format_of(&history.began.input.name),
            _ => plan.command().and_then(|command| catalog.format_of(command)),
        };
        let is_over = history.outcome.is_some() || step.is_abandoned;
        let compensation_state = step.compensation.unwrap_or(match &history.outcome {
            Some(_) if block.is_some() => CompensationState::Stuck,
            Some(_) if history.needs_compensation(step) => CompensationState::Due,
            Some(_)
                if !history.children.contains(&number) && !history.unsettled.contains(&number) =>
            {
                CompensationState::NotNeeded
            }
            _ => CompensationState::Recorded,
        });
        Self {
            name: plan.label().to_owned(),
            operation: plan.operation.clone(),
            kind: plan.kind().as_str(),
            state: match &step.completion {
                Some(completion) => StepState::of(&completion.result),
                None if !plan.kind().has_result() => StepState::Done,
                None if is_over => StepState::Abandoned,
                None => StepState::Open,
            },
            began: step.planned_at,
            ended: step.completion.as_ref().map(|completion| completion.at),
            abandoned: None,
            first_version: own.first_version,
            last_version: match plan.kind().has_result() {
                true => own.last.filter(|_| step.completion.is_some()).map(|(version, _)| version),
                false => Some(own.first_version),
            },
            position: own.position,
            due: plan
                .due
                .filter(|_| !is_over && step.completion.is_none())
                .map(|due| now.wall_at(due)),
            target: job
                .map(|it| it.application.clone())
                .or(Some(plan.target.clone()))
                .filter(|target| !target.is_empty()),
            unsettled: step.awaits_callee(),
            input: (!plan.input.is_empty()).then(|| payload_json_in(format, &plan.input)),
            result: step.completion.as_ref().map(|it| SagaAnswer::of(&it.result, format)),
            code: None,
            failures: own.own.failures.clone(),
            child: (plan.kind() == StepKind::Child).then(|| SagaName::of_job(&plan.target)),
            callee: own.own.callee.clone(),
            attempts: failures.map_or(0, |failures| failures.attempts),
            last_error: failures.map(|it| &it.last_error).or(block.map(|it| &it.reason)).cloned(),
            compensation: plan.compensation.as_ref().map(|command| command.name.clone()),
            compensation_input: plan.compensation.as_ref().map(|command| catalog.json_of(command)),
            compensation_state: plan.compensation.is_some().then_some(compensation_state),
            compensation_began: own.compensated.map(|(began, _)| began),
            compensation_ended: own.compensated.map(|(_, ended)| ended),
            compensation_code: block
                .filter(|_| history.outcome.is_some())
                .and_then(|block| block.origin.as_ref()?.code.clone()),
            compensation_failures: own.compensation.failures.clone(),
            compensation_callee: own.compensation.callee.clone(),
        }
    }
}
