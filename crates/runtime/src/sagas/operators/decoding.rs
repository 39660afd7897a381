//! Decodes a single event from the stream of a saga, so that tools can show it as JSON.
//!
//! These events are stored as Protocol Buffers, which an operator cannot read in the history. For example, the event
//! `catga.saga.step-planned` becomes an object with the index, the name, the kind and the input of the step.

use catga_vocabulary::{Fault, RecordedEvent};
use serde_json::{Value, json};

use super::status::decode_result;
use super::summary::{saga_named, saga_of_stream};
use crate::command::stored::StoredCommand;
use crate::payload_json_in;
use crate::sagas::records::event::{PLANNED, Plan, SagaChange, SagaEvent, StepKind, StoredResult};
use crate::sagas::records::run_details::failures_in;
use crate::sagas::{Callee, SagaAnswer, SagaName, Sagas};

/// A backward search through a saga's stream gives up after this many events.
const EVENTS_BACK_MAX: usize = 2000;

/// An event of a saga, from [`Sagas::decode`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DecodedSagaEvent {
    /// The saga whose stream has the event.
    pub saga: SagaName,
    /// The index of the step that the event is about; `None` if the event is about the whole run.
    pub step: Option<u32>,
    /// The plan of that step. [`Sagas::decode`] sets it only for the event that plans the step.
    pub plan: Option<PlannedStep>,
    /// The saga that waits for this saga. Set only for the event that begins a run.
    pub parent: Option<SagaName>,
    /// For an event about a call to another application: the application that is called, or that has answered.
    pub callee: Option<Callee>,
    /// The payload of the event, with decrypted error texts.
    pub json: Value,
}

/// A step as it was planned.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedStep {
    /// The name that the function has given to the step, or else the name of its command or event.
    pub name: String,
    /// The name of the step's command, event or call.
    pub operation: String,
    /// As [`StepStatus::kind`](crate::sagas::StepStatus::kind).
    pub kind: &'static str,
    /// The name of the command that compensates the step.
    pub compensation: Option<String>,
    /// The child saga that the step begins.
    pub child: Option<SagaName>,
}

impl PlannedStep {
    fn of(plan: &Plan) -> Self {
        Self {
            name: plan.label().to_owned(),
            operation: plan.operation.clone(),
            kind: plan.kind().as_str(),
            compensation: plan.compensation.as_ref().map(|command| command.name.clone()),
            child: (plan.kind() == StepKind::Child).then(|| saga_named(&plan.target)),
        }
    }
}

impl Sagas<'_> {
    /// Decodes an event of a saga. Returns `None` for any other event, and for an event of an unknown kind.
    ///
    /// This reads nothing from the journal, so only an event that plans a step gets a `plan`.
    pub fn decode(self, recorded: &RecordedEvent) -> Option<DecodedSagaEvent> {
        let saga = saga_of_stream(recorded.meta.stream.as_str())?;
        let event = SagaEvent::of(recorded).ok()?;
        let change = event.change.as_ref()?;

        let mut decoded = DecodedSagaEvent {
            saga,
            step: Some(event.step),
            plan: None,
            parent: None,
            callee: None,
            json: json!({}),
        };
        match change {
            SagaChange::Began(began) => {
                decoded.step = None;
                decoded.parent = began.parent.as_deref().map(saga_named);
            }
            SagaChange::Answered(_)
            | SagaChange::Continued(_)
            | SagaChange::Ended(_)
            | SagaChange::CursorsStored(())
            | SagaChange::Retried(()) => decoded.step = None,
            SagaChange::Planned(plan) => decoded.plan = Some(PlannedStep::of(plan)),
            SagaChange::Called(work) => {
                decoded.callee =
                    Some(Callee { application: work.application.clone(), position: None })
            }
            SagaChange::Settled(settlement) => {
                decoded.callee = settlement
                    .answer()
                    .map(|(name, at)| Callee { application: name.to_owned(), position: Some(at) });
            }
            _ => {}
        }

        let note = event.note.as_deref();
        let mut failures = note.and_then(failures_in);
        if let Some(failures) = &mut failures {
            self.0.scheduler.node.error_texts.show(&mut failures.last_error);
        }
        let operator = note.and_then(|note| note.operator.as_ref()).filter(|name| !name.is_empty());
        let common_fields = json!({
            "step": decoded.step,
            "parent": decoded.parent,
            "callee": decoded.callee,
            "failures": failures,
            "operator": operator,
        });
        let own_fields = self.fields_of_change(&decoded.saga.command, change);

        // Both objects are merged, without their null fields.
        for fields in [common_fields, own_fields] {
            let Value::Object(fields) = fields else { continue };
            for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
                decoded.json[name] = value;
            }
        }
        Some(decoded)
    }

    /// As [`decode`](Self::decode), but sets the `plan` for every event about a step.
    ///
    /// To find the plan, this searches up to 2,000 earlier events of the saga.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn describe(self, event: &RecordedEvent) -> Result<Option<DecodedSagaEvent>, Fault> {
        let Some(mut decoded) = self.decode(event) else { return Ok(None) };
        if let Some(step) = decoded.step
            && decoded.plan.is_none()
        {
            let is_plan = |earlier: &RecordedEvent| {
                Ok(&*earlier.name == PLANNED && SagaEvent::of(earlier)?.step == step)
            };
            let planned = self.last_before(event, &is_plan).await?;
            decoded.plan = planned.and_then(|planned| self.decode(&planned)?.plan);
        }
        Ok(Some(decoded))
    }

    /// Searches the stream of `event` backwards, and returns the latest earlier event that `is_wanted`.
    ///
    /// The search gives up after [`EVENTS_BACK_MAX`] events.
    pub(super) async fn last_before(
        self,
        event: &RecordedEvent,
        is_wanted: &(dyn Fn(&RecordedEvent) -> Result<bool, Fault> + Sync),
    ) -> Result<Option<RecordedEvent>, Fault> {
        let journal = self.0.scheduler.journal();
        let meta = &event.meta;
        // Include the effect of `event` in the search, since that effect may also contain earlier events of the stream.
        let mut before = meta.position.offset.next();
        let mut read = 0;
        while before.0 > 1 && read < EVENTS_BACK_MAX {
            // The wanted event is usually near, so the first page is small. Each later page is as large as all before
            // it.
            let page = journal.stream_page_before(&meta.stream, before, read.max(8)).await?;
            before = page.upto;
            // An empty page counts too, so that the number of reads is limited.
            read += page.events.len().max(1);

            for earlier in page.events {
                if earlier.meta.version < meta.version && is_wanted(&earlier)? {
                    return Ok(Some(earlier));
                }
            }
        }
        Ok(None)
    }

    /// The JSON fields that are specific to the kind of `change`; null if it has none.
    fn fields_of_change(self, saga_command: &str, change: &SagaChange) -> Value {
        let catalog = &self.0.scheduler.catalog;
        let command_json = |command: &StoredCommand| {
            let input = catalog.json_of(command);
            json!({ "command": command.name, "input": input })
        };
        let result_json = |result: &StoredResult, format: Option<&str>| {
            let mut result = decode_result(result, format);
            if let SagaAnswer::Fault(text) = &mut result {
                self.0.scheduler.node.error_texts.show(text);
            }
            // Nest the result under one field. A reply may be null, and `decode` would remove a null field at the top
            // level.
            json!({ "result": result })
        };

        match change {
            SagaChange::Began(began) => json!({
                "command": began.input.name,
                "input": catalog.json_of(&began.input),
                "run": began.run,
            }),
            SagaChange::Planned(plan) => json!({
                "name": plan.label(),
                "kind": plan.kind().as_str(),
                "input": payload_json_in(catalog.format_of(&plan.operation), &plan.input),
                "target": (!plan.target.is_empty()).then_some(&plan.target),
                "compensation": plan.compensation.as_ref().map(command_json),
                "keeps": (!plan.kept.is_empty()).then_some(&plan.kept),
            }),
            SagaChange::Completed(result) | SagaChange::Deferred(result) => {
                result_json(result, catalog.step_format_of(saga_command))
            }
            SagaChange::Answered(answer) => result_json(answer, catalog.format_of(saga_command)),
            SagaChange::Continued(command) | SagaChange::CompensationReplaced(command) => {
                command_json(command)
            }
            SagaChange::ChildEnded(has_replied) => json!({ "hasReplied": has_replied }),
            SagaChange::Called(work) => json!({ "command": work.command }),
            SagaChange::Settled(settlement) => json!({
                "hasRun": settlement.has_run,
                "isCompensation": settlement.is_compensation,
            }),
            SagaChange::RenameAccepted(name) => json!({ "name": name }),
            _ => Value::Null,
        }
    }
}
