//! The status of a saga, for programs and operators.

use catga_core::saga::StepResult;
use catga_core::{Answer, Fault, Position, Request, Timestamp};
use serde::Serialize;
use serde_json::Value;

use super::summary::actions;
use crate::command::catalog::Catalog;
use crate::payload_json_in;
use crate::sagas::records::event::{ResultKind, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_details::RunDetails;
use crate::sagas::{RecordedCall, SagaName, SagaRepair, SagaState, SagaSummary, StepStatus};
use crate::scheduler::Scheduler;

/// A saga with the steps of its current run, from [`SagaHandle::status`](crate::sagas::SagaHandle::status).
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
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
    /// The code of that answer, if it is a rejection or a fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer_code: Option<&'static str>,
    /// When its function ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answered: Option<Timestamp>,
    /// When it ended.
    pub ended: Option<Timestamp>,
    /// True if retention has removed its input and its steps. `input` is then null, and `steps` is empty.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub forgotten: bool,
    /// The stream with its events.
    pub stream: String,
    /// The position of the effect that began the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// The saga that has begun it as a child.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<SagaName>,
    /// The index of the step that blocks it, or whose compensation does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_step: Option<u32>,
    /// The repairs of the run, oldest first.
    pub repairs: Vec<SagaRepair>,
    #[serde(skip)]
    pub(crate) call: RecordedCall,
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

impl SagaStatus {
    /// Its error texts are decrypted.
    pub(crate) fn of(
        saga: &Instance,
        details: RunDetails,
        is_held: bool,
        scheduler: &Scheduler,
    ) -> Self {
        let history = &saga.history;
        let texts = &scheduler.node.error_texts;
        let state = if saga.has_ended() { SagaState::Ended } else { saga.record.state() };
        let now = scheduler.now();
        let catalog = &scheduler.catalog;
        let format = catalog.format_of(&history.began.input.name);
        let mut status = Self {
            summary: SagaSummary {
                state,
                began: history.began_at,
                actions: actions(&saga.record, history.answer().is_some()),
                ..SagaSummary::of(&saga.id, &saga.record, is_held, texts)
            },
            run: history.began.run,
            input: match history.is_forgotten {
                true => Value::Null,
                false => catalog.json_of(&history.began.input),
            },
            forgotten: history.is_forgotten,
            steps: StepStatus::all(saga, &details, catalog, now),
            answer: history.answer().map(|answer| SagaAnswer::of(answer, format)),
            answer_code: history
                .answer()
                .and_then(|answer| code_of(catalog, Some(&saga.id.parts().0), answer)),
            answered: details.outcome.map(|(_, at)| at),
            ended: history.ended_at,
            stream: saga.id.stream().to_string(),
            position: details.position,
            parent: history.began.parent.as_deref().map(SagaName::of_job),
            blocked_step: saga.record.block.as_ref().and_then(|block| block.step),
            repairs: details.repairs,
            call: RecordedCall {
                input: (!history.is_forgotten).then(|| history.began.input.clone()),
                answer: history.answer().cloned(),
            },
        };
        let steps = status.steps.iter_mut().flat_map(StepStatus::errors);
        steps.chain(fault_text(&mut status.answer)).for_each(|error| texts.show(error));
        status
    }

    /// The input of the run as the command `C`.
    ///
    /// # Errors
    /// `unreadable` if it does not decode as `C`, and `forgotten` if it is not kept any more.
    pub fn input_of<C: Request>(&self) -> Result<C, Fault> {
        self.call.input_of::<C>()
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
        self.call.answer_of::<C>()
    }
}

impl SagaAnswer {
    pub(crate) fn of(result: &StoredResult, format: Option<&str>) -> Self {
        match result.to_result("") {
            StepResult::Reply(_) | StepResult::Event(_) => {
                Self::Reply(payload_json_in(format, &result.payload))
            }
            StepResult::Rejection(error) => {
                Self::Rejection(payload_json_in(format, &error.payload))
            }
            StepResult::Fault(_) => Self::Fault(result.whole_fault().to_string()),
        }
    }
}

pub(super) fn fault_text(answer: &mut Option<SagaAnswer>) -> Option<&mut String> {
    if let Some(SagaAnswer::Fault(text)) = answer { Some(text) } else { None }
}

/// The name of the variant of [`SagaAnswer`].
pub(super) fn outcome_of(result: &StoredResult) -> &'static str {
    match result.kind() {
        ResultKind::Reply | ResultKind::Event => "reply",
        ResultKind::Rejection => "rejection",
        ResultKind::Fault => "fault",
    }
}

/// The code of a fault, or of a rejection if this node knows the error type of its `command`.
pub(super) fn code_of(
    catalog: &Catalog,
    command: Option<&str>,
    result: &StoredResult,
) -> Option<&'static str> {
    match result.kind() {
        ResultKind::Reply | ResultKind::Event => None,
        ResultKind::Rejection => (catalog.get(command?).ok()?.rejection_code)(&result.rejection()),
        ResultKind::Fault => Some(result.whole_fault().code().as_str()),
    }
}
