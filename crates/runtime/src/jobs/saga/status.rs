//! The status of a saga, for programs and operators.

use bytes::Bytes;
use catga_core::saga::StepResult;
use catga_core::{Answer, Fault, FaultCode, Format, Request, Timestamp};
use serde::Serialize;
use serde_json::Value;

use super::event::{ResultKind, StepKind, StoredResult};
use super::instance::Instance;
use super::run_history::{CompensationState, RecordedStep};
use super::upcast::decode_answer;
use super::{SagaId, SagaRecord, SagaState};
use crate::command::schemas::CommandSchemas;
use crate::command::stored::StoredCommand;
use crate::jobs::agenda::time::Now;
use crate::payload_json;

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

/// A saga in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SagaSummary {
    /// The name of its command.
    pub command: String,
    /// The key of its caller, or a generated one.
    pub key: String,
    /// The caller to whom the key belongs.
    pub principal: Option<String>,
    /// Its state.
    pub state: SagaState,
    /// Why it is paused or stuck, or that it is held after a restore.
    pub reason: Option<String>,
    /// When its current run began.
    pub began: Timestamp,
}

/// A saga with the steps of its current run, from [`SagaHandle::status`](super::SagaHandle::status).
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct SagaStatus {
    /// Its name and state.
    #[serde(flatten)]
    pub summary: SagaSummary,
    /// How often it has called `again`.
    pub run: u64,
    /// The input of the run.
    pub input: Value,
    /// The steps, in the order in which they began.
    pub steps: Vec<StepStatus>,
    /// Its answer, once it has one, for operators. [`answer_of`](Self::answer_of) is what its caller may read.
    pub answer: Option<SagaAnswer>,
    /// When it ended.
    pub ended: Option<Timestamp>,
    /// True if retention has removed its input and its steps. `input` is then null, and `steps` is empty.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub forgotten: bool,
    #[serde(skip)]
    encoded_answer: Option<StoredResult>,
    #[serde(skip)]
    encoded_input: (Bytes, u32),
}

/// The answer of a saga or the result of a step, decoded without its type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SagaAnswer {
    /// A reply or an event.
    Reply(Value),
    /// A domain error.
    Rejection(Value),
    /// The code and the message of a fault.
    Fault(String),
}

/// A step of a saga.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct StepStatus {
    /// Its name, or that of its command or event.
    pub name: String,
    /// `call`, `command`, `child`, `timer`, `event`, `compensation`, `keep` or `deadline`.
    pub kind: &'static str,
    /// Its state.
    pub state: StepState,
    /// When it was planned.
    pub began: Timestamp,
    /// When it got its result.
    pub ended: Option<Timestamp>,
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
}

impl StepState {
    pub(super) fn of(result: &StoredResult) -> Self {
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

impl SagaSummary {
    pub(super) fn of(id: &SagaId, record: &SagaRecord, is_held: bool) -> Self {
        let (command, key, principal) = id.parts();
        let reason = record.block.as_ref().map(|block| block.reason.clone());
        let reason =
            reason.or_else(|| is_held.then(|| "held after a restore, until `resume`".to_owned()));
        Self {
            command,
            key,
            principal,
            state: record.state(),
            reason,
            began: Timestamp::from_millis(record.began_ms),
        }
    }
}

impl SagaStatus {
    pub(super) fn of(saga: &Instance, is_held: bool, now: Now) -> Self {
        let history = &saga.history;
        let state = if saga.has_ended() { SagaState::Ended } else { saga.record.state() };
        Self {
            summary: SagaSummary {
                state,
                began: history.began_at,
                ..SagaSummary::of(&saga.id, &saga.record, is_held)
            },
            run: history.began.run,
            input: match history.is_forgotten {
                true => Value::Null,
                false => payload_json(&history.began.input.payload),
            },
            forgotten: history.is_forgotten,
            steps: history
                .steps
                .iter()
                .zip(0..)
                .map(|(step, number)| StepStatus::of(saga, step, number, now))
                .collect(),
            answer: history.answer().map(SagaAnswer::of),
            ended: history.ended_at,
            encoded_input: (history.began.input.payload.clone(), history.began.input.schema),
            encoded_answer: history.answer().cloned(),
        }
    }

    /// The texts of all its errors.
    pub(super) fn errors(&mut self) -> impl Iterator<Item = &mut String> {
        fn fault(answer: &mut Option<SagaAnswer>) -> Option<&mut String> {
            if let Some(SagaAnswer::Fault(text)) = answer { Some(text) } else { None }
        }
        let steps =
            self.steps.iter_mut().flat_map(|it| [it.last_error.as_mut(), fault(&mut it.result)]);
        steps.chain([self.summary.reason.as_mut(), fault(&mut self.answer)]).flatten()
    }

    /// The input of the run as the command `C`.
    ///
    /// # Errors
    /// `unreadable` if it does not decode as `C`, and `forgotten` if it is not kept any more.
    pub fn input_of<C: Request>(&self) -> Result<C, Fault> {
        if self.forgotten {
            let message =
                format!("the input of saga `{}` is forgotten (`limits.ended_sagas`)", C::NAME);
            return Err(Fault::new(FaultCode::Forgotten, message));
        }
        let message = |error| format!("cannot decode the input of saga `{}`: {error}", C::NAME);
        let (payload, schema) = self.encoded_input.clone();
        CommandSchemas::of::<C>()
            .payload_of(&StoredCommand { name: C::NAME.to_owned(), schema, payload })
            .and_then(|input| C::Format::decode_stored(&input).map_err(|error| error.to_string()))
            .map_err(|error| Fault::new(FaultCode::Unreadable, message(error)))
    }

    /// The answer as the caller of the command `C` gets it; none until there is one.
    ///
    /// ```
    /// # async fn example<PlaceOrder: catga::Command>(node: catga::Node) -> Result<(), catga::Fault> {
    /// let status = node.saga::<PlaceOrder>("o-17").status().await?;
    /// let is_placed = matches!(status.answer_of::<PlaceOrder>(), Some(Ok(_)));
    /// # Ok(()) }
    /// ```
    pub fn answer_of<C: Request>(&self) -> Option<Answer<C::Reply, C::Error>> {
        self.encoded_answer.as_ref().map(decode_answer::<C>)
    }
}

impl SagaAnswer {
    fn of(result: &StoredResult) -> Self {
        match result.to_result("") {
            StepResult::Reply(_) | StepResult::Event(_) => {
                Self::Reply(payload_json(&result.payload))
            }
            StepResult::Rejection(error) => Self::Rejection(payload_json(&error)),
            StepResult::Fault(_) => Self::Fault(result.whole_fault().to_string()),
        }
    }
}

impl StepStatus {
    fn of(saga: &Instance, step: &RecordedStep, number: u32, now: Now) -> Self {
        let (history, plan, failures) = (&saga.history, &step.plan, saga.failures.get(number));
        let block = saga.record.block.as_ref().filter(|block| block.step == Some(number));
        let job = step.remote.as_ref().and_then(|it| it.job.as_ref());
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
            kind: match plan.kind() {
                StepKind::Call => "call",
                StepKind::Command | StepKind::PlainCommand => "command",
                StepKind::Child => "child",
                StepKind::Timer => "timer",
                StepKind::Event => "event",
                StepKind::Compensation => "compensation",
                StepKind::Keep => "keep",
                StepKind::Deadline => "deadline",
            },
            state: match &step.completion {
                Some(completion) => StepState::of(&completion.result),
                None if !plan.kind().has_result() => StepState::Done,
                None if is_over => StepState::Abandoned,
                None => StepState::Open,
            },
            began: step.planned_at,
            ended: step.completion.as_ref().map(|completion| completion.at),
            due: plan
                .due
                .filter(|_| !is_over && step.completion.is_none())
                .map(|due| now.wall_at(due)),
            target: job
                .map(|it| it.application.clone())
                .or(Some(plan.target.clone()))
                .filter(|target| !target.is_empty()),
            unsettled: step.remote.as_ref().is_some_and(|it| {
                it.is_unsettled || (it.undo.is_some() && step.compensation.is_none())
            }),
            input: (!plan.input.is_empty()).then(|| payload_json(&plan.input)),
            result: step.completion.as_ref().map(|completion| SagaAnswer::of(&completion.result)),
            attempts: failures.map_or(0, |failures| failures.attempts),
            last_error: failures.map(|it| &it.last_error).or(block.map(|it| &it.reason)).cloned(),
            compensation: plan.compensation.as_ref().map(|command| command.name.clone()),
            compensation_input: plan
                .compensation
                .as_ref()
                .map(|command| payload_json(&command.payload)),
            compensation_state: plan.compensation.is_some().then_some(compensation_state),
        }
    }
}
