//! Builds the full status of one saga: its state, its input, its steps and its answer.
//!
//! `sagas show` and the dashboard show this status. Payloads appear as JSON, so that a reader does not need the
//! program's types. A program that has the types can get the input and the answer as values of its command.

use catga_operator_api::sagas::SagaRun;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Answer, Fault, Position, Request, Timestamp};
use serde::Serialize;
use serde_json::Value;

use super::step_status::{error_texts, step_statuses};
use super::summary::{actions, saga_named, summarize};
use crate::command::catalog::Catalog;
use crate::payload_json_in;
use crate::sagas::records::event::{ResultKind, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_details::RunDetails;
use crate::sagas::{
    RecordedCall, SagaAnswer, SagaName, SagaRepair, SagaState, SagaSummary, StepStatus,
};
use crate::scheduler::Scheduler;

/// A saga with the steps of its current run, from [`SagaHandle::status`](crate::sagas::SagaHandle::status).
///
/// # Example
/// ```
/// # async fn example<PlaceOrder: catga::Command>(node: catga::Node) -> Result<(), catga::Fault> {
/// let status = node.saga::<PlaceOrder>("o-17").status().await?;
/// match status.answer_of::<PlaceOrder>() {
///     None => println!("{} steps have begun", status.steps.len()),
///     Some(Ok(_)) => println!("the order is placed"),
///     Some(Err(_)) => println!("the order has failed"),
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(into = "SagaRun")]
#[non_exhaustive]
pub struct SagaStatus {
    /// The name and the state of the saga.
    pub summary: SagaSummary,
    /// The number of the current run, which is how often the saga has called `again`.
    pub run: u64,
    /// The input of the current run.
    pub input: Value,
    /// The steps, in the order in which they began.
    pub steps: Vec<StepStatus>,
    /// The answer, once the saga has one. This form is for operators, and may have details that the saga's caller must
    /// not see. [`answer_of`](Self::answer_of) has the form for the caller.
    pub answer: Option<SagaAnswer>,
    /// The code of the answer, if that is a rejection or a fault.
    pub answer_code: Option<String>,
    /// When the function ended. Compensations may run after that.
    pub answered: Option<Timestamp>,
    /// When the saga ended.
    pub ended: Option<Timestamp>,
    /// True if retention has removed the input and the steps. `input` is then null, and `steps` is empty.
    pub forgotten: bool,
    /// The name of the stream that has the saga's events.
    pub stream: String,
    /// The position of the effect that began the run.
    pub position: Option<Position>,
    /// The saga that has begun this saga as its child.
    pub parent: Option<SagaName>,
    /// The index of the step at which the saga is paused, or at whose compensation it is stuck.
    pub blocked_step: Option<u32>,
    /// The repairs of the run, oldest first.
    pub repairs: Vec<SagaRepair>,
    /// The input and the answer as they are stored, from which their typed values are decoded.
    pub(crate) call: RecordedCall,
}

impl SagaStatus {
    /// Builds the status of a loaded `saga`, and decrypts its error texts.
    ///
    /// `is_held` is true if the saga does not run because it comes from a restored backup.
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
        let answer = history.answer();
        let input =
            if history.is_forgotten { Value::Null } else { catalog.json_of(&history.began.input) };

        let mut status = Self {
            // An ended saga has no record, so these three fields are taken from the history.
            summary: SagaSummary {
                state,
                began: history.began_at,
                actions: actions(&saga.record, answer.is_some()),
                ..summarize(&saga.id, &saga.record, is_held, texts)
            },
            run: history.began.run,
            input,
            forgotten: history.is_forgotten,
            steps: step_statuses(saga, &details, catalog, now),
            answer: answer.map(|answer| decode_result(answer, format)),
            answer_code: answer.and_then(|answer| {
                let command = saga.id.parts().command;
                code_of(catalog, Some(&command), answer).map(str::to_owned)
            }),
            answered: details.outcome.map(|(_, at)| at),
            ended: history.ended_at,
            stream: saga.id.stream().to_string(),
            position: details.position,
            parent: history.began.parent.as_deref().map(saga_named),
            blocked_step: saga.record.block.as_ref().and_then(|block| block.step),
            repairs: details.repairs,
            call: RecordedCall {
                input: (!history.is_forgotten).then(|| history.began.input.clone()),
                answer: answer.cloned(),
                token: String::new(),
            },
        };

        let errors_of_steps = status.steps.iter_mut().flat_map(error_texts);
        for error in errors_of_steps.chain(fault_text(&mut status.answer)) {
            texts.show(error);
        }
        status
    }

    /// The input of the run as the command `C`.
    ///
    /// # Errors
    /// `unreadable` if the input does not decode as `C`, and `forgotten` if retention has removed it.
    pub fn input_of<C: Request>(&self) -> Result<C, Fault> {
        self.call.input_of::<C>()
    }

    /// The answer as the caller of the command `C` gets it; `None` until there is one.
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

impl From<SagaStatus> for SagaRun {
    fn from(status: SagaStatus) -> Self {
        Self {
            summary: status.summary,
            run: status.run,
            input: status.input,
            steps: status.steps,
            answer: status.answer,
            answer_code: status.answer_code,
            answered: status.answered,
            ended: status.ended,
            forgotten: status.forgotten,
            stream: status.stream,
            position: status.position,
            parent: status.parent,
            blocked_step: status.blocked_step,
            repairs: status.repairs,
        }
    }
}

/// Decodes `result`, whose payload has the named `format`. The text of a fault is not decrypted.
pub(crate) fn decode_result(result: &StoredResult, format: Option<&str>) -> SagaAnswer {
    match result.to_result("") {
        StepResult::Reply(_) | StepResult::Event(_) => {
            SagaAnswer::Reply(payload_json_in(format, &result.payload))
        }
        StepResult::Rejection(error) => {
            SagaAnswer::Rejection(payload_json_in(format, &error.payload))
        }
        StepResult::Fault(_) => SagaAnswer::Fault(result.whole_fault().to_string()),
    }
}

/// The text of `answer` if that is a fault, so that the caller can decrypt it in place.
pub(super) fn fault_text(answer: &mut Option<SagaAnswer>) -> Option<&mut String> {
    if let Some(SagaAnswer::Fault(text)) = answer { Some(text) } else { None }
}

/// The kind of `result`: `reply`, `rejection` or `fault`, as the variants of [`SagaAnswer`] are named in JSON.
pub(super) fn outcome_of(result: &StoredResult) -> &'static str {
    match result.kind() {
        ResultKind::Reply | ResultKind::Event => "reply",
        ResultKind::Rejection => "rejection",
        ResultKind::Fault => "fault",
    }
}

/// The code of a `result` that is a fault or a rejection.
///
/// A rejection has a code only if this node knows the error type of the `command` that gave the result.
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
