//! Shows the events in the stream of a saga as JSON.

use catga_core::{Fault, RecordedEvent};
use serde_json::{Value, json};

use crate::command::stored::StoredCommand;
use crate::payload_json_in;
use crate::sagas::records::event::{PLANNED, Plan, SagaChange, SagaEvent, StepKind, StoredResult};
use crate::sagas::{Callee, FailedAttempts, SagaAnswer, SagaName, Sagas};

/// The most events that are read to find an earlier one of the same saga.
const EVENTS_BACK_MAX: usize = 2000;

/// An event of a saga, from [`Sagas::decode`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DecodedSagaEvent {
    /// Its saga.
    pub saga: SagaName,
    /// The index of its step within the run; none if it is about the whole run.
    pub step: Option<u32>,
    /// That step.
    pub plan: Option<PlannedStep>,
    /// The saga that waits for this one, in the event that begins a run.
    pub parent: Option<SagaName>,
    /// The application that is called, or that has answered.
    pub callee: Option<Callee>,
    /// Its payload, with decrypted error texts.
    pub json: Value,
}

/// A step as it was planned.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedStep {
    /// Its name, or that of its command or event.
    pub name: String,
    /// The name of its command or event, or of the call.
    pub operation: String,
    /// As [`StepStatus::kind`](crate::sagas::StepStatus::kind).
    pub kind: &'static str,
    /// The name of the command that compensates it.
    pub compensation: Option<String>,
    /// The saga that it begins.
    pub child: Option<SagaName>,
}

impl PlannedStep {
    fn of(plan: &Plan) -> Self {
        Self {
            name: plan.label().to_owned(),
            operation: plan.operation.clone(),
            kind: plan.kind().as_str(),
            compensation: plan.compensation.as_ref().map(|command| command.name.clone()),
            child: (plan.kind() == StepKind::Child).then(|| SagaName::of_job(&plan.target)),
        }
    }
}

impl Sagas<'_> {
    /// Decodes an event of a saga; none for other events, and for those of a later build. Only an event that plans a
    /// step has a `plan`.
    pub fn decode(self, recorded: &RecordedEvent) -> Option<DecodedSagaEvent> {
        let saga = SagaName::of_stream(recorded.meta.stream.as_str())?;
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
                (decoded.step, decoded.parent) =
                    (None, began.parent.as_deref().map(SagaName::of_job));
            }
            SagaChange::Answered(_)
            | SagaChange::Continued(_)
            | SagaChange::Ended(_)
            | SagaChange::CursorsStored(())
            | SagaChange::Retried(()) => decoded.step = None,
            SagaChange::Planned(plan) => decoded.plan = Some(PlannedStep::of(plan)),
            SagaChange::Called(job) => decoded.callee = Some(Callee::new(&job.application, None)),
            SagaChange::Settled(settlement) => {
                decoded.callee = settlement.answer().map(|(name, at)| Callee::new(name, Some(at)));
            }
            _ => {}
        }
        let note = event.note.as_deref();
        let mut failures = note.and_then(FailedAttempts::of);
        failures
            .iter_mut()
            .for_each(|it| self.0.scheduler.node.error_texts.show(&mut it.last_error));
        let shared = json!({
            "step": decoded.step,
            "parent": decoded.parent,
            "callee": decoded.callee,
            "failures": failures,
            "operator": note.and_then(|it| it.operator.as_ref()).filter(|name| !name.is_empty()),
        });
        let own = self.fields(&decoded.saga.command, change);
        for fields in [shared, own] {
            let Value::Object(fields) = fields else { continue };
            for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
                decoded.json[name] = value;
            }
        }
        Some(decoded)
    }

    /// As [`decode`](Self::decode), with the `plan` of any event of a step, if it is among the 2,000 events before.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn describe(self, event: &RecordedEvent) -> Result<Option<DecodedSagaEvent>, Fault> {
        let Some(mut decoded) = self.decode(event) else { return Ok(None) };
        if let (Some(step), None) = (decoded.step, &decoded.plan) {
            let is_plan =
                |it: &RecordedEvent| Ok(&*it.name == PLANNED && SagaEvent::of(it)?.step == step);
            let planned = self.last_before(event, &is_plan).await?;
            decoded.plan = planned.and_then(|it| self.decode(&it)?.plan);
        }
        Ok(Some(decoded))
    }

    /// The last event before `event` in its stream that `is_wanted`.
    pub(super) async fn last_before(
        self,
        event: &RecordedEvent,
        is_wanted: &(dyn Fn(&RecordedEvent) -> Result<bool, Fault> + Sync),
    ) -> Result<Option<RecordedEvent>, Fault> {
        let journal = self.0.scheduler.journal();
        let meta = &event.meta;
        let mut before = meta.position.offset.next();
        let mut read = 0;
        while before.0 > 1 && read < EVENTS_BACK_MAX {
            let page = journal.stream_page_before(&meta.stream, before, read.max(8)).await?;
            (before, read) = (page.upto, read + page.events.len().max(1));
            for earlier in page.events {
                if earlier.meta.version < meta.version && is_wanted(&earlier)? {
                    return Ok(Some(earlier));
                }
            }
        }
        Ok(None)
    }

    fn fields(self, saga: &str, change: &SagaChange) -> Value {
        let catalog = &self.0.scheduler.catalog;
        let command =
            |it: &StoredCommand| json!({ "command": it.name, "input": catalog.json_of(it) });
        let result = |result: &StoredResult, format: Option<&str>| {
            let mut result = SagaAnswer::of(result, format);
            if let SagaAnswer::Fault(text) = &mut result {
                self.0.scheduler.node.error_texts.show(text);
            }
            // A reply may be null.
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
                "target": Some(&plan.target).filter(|it| !it.is_empty()),
                "compensation": plan.compensation.as_ref().map(command),
                "keeps": Some(&plan.kept).filter(|it| !it.is_empty()),
            }),
            SagaChange::Completed(it) | SagaChange::Deferred(it) => {
                result(it, catalog.step_format_of(saga))
            }
            SagaChange::Answered(it) => result(it, catalog.format_of(saga)),
            SagaChange::Continued(it) | SagaChange::CompensationReplaced(it) => command(it),
            SagaChange::ChildEnded(has_replied) => json!({ "hasReplied": has_replied }),
            SagaChange::Called(job) => json!({ "command": job.command }),
            SagaChange::Settled(it) => {
                json!({ "hasRun": it.has_run, "isCompensation": it.is_compensation })
            }
            SagaChange::RenameAccepted(name) => json!({ "name": name }),
            _ => Value::Null,
        }
    }
}
