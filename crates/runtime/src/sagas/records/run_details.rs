//! Folds what only the status shows of a run, so that a worker's history does not pay for it.

use catga_core::{EventMeta, Position, Timestamp};
use serde::Serialize;

use super::event::{SagaChange, SagaEvent};
use super::note::Note;

/// A request of an operator that has changed a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SagaRepair {
    /// When it was recorded.
    pub at: Timestamp,
    /// `retry`, `skip`, `accept`, `replace` or `settle`.
    pub action: &'static str,
    /// The index of its step; none for `retry`.
    pub step: Option<u32>,
    /// The name from [`SagaHandle::by`](crate::sagas::SagaHandle::by).
    pub operator: Option<String>,
}

/// The failed attempts at a step or at a compensation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FailedAttempts {
    /// Their number.
    pub count: u32,
    /// The error of the last one. Once the step has finished, it has at most 256 bytes.
    pub last_error: String,
    /// When the attempt after the last failure was due, or is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retried: Option<Timestamp>,
}

impl FailedAttempts {
    /// Adds these attempts to the `earlier` ones.
    pub(crate) fn after(self, earlier: Option<&Self>) -> Self {
        Self { count: self.count.saturating_add(earlier.map_or(0, |it| it.count)), ..self }
    }

    pub(crate) fn of(note: &Note) -> Option<Self> {
        (note.failures > 0).then(|| Self {
            count: note.failures,
            last_error: note.last_error.clone(),
            retried: Some(Timestamp::from_millis(note.retried_ms)),
        })
    }
}

/// Another application that runs a step or a compensation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Callee {
    /// Its name.
    pub application: String,
    /// The position of the effect in its journal, once it has answered that it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
}

impl Callee {
    pub(crate) fn new(application: &str, position: Option<Position>) -> Self {
        Self { application: application.to_owned(), position }
    }
}

#[derive(Debug, Default)]
pub(crate) struct RunDetails {
    /// The effect that began the run.
    pub(crate) position: Option<Position>,
    /// The version and the time of the event with which the function ended.
    pub(crate) outcome: Option<(u64, Timestamp)>,
    /// Since when the next compensation may run.
    pub(crate) compensating_since: Timestamp,
    pub(crate) repairs: Vec<SagaRepair>,
    pub(crate) steps: Vec<StepDetails>,
}

#[derive(Debug, Default)]
pub(crate) struct StepDetails {
    pub(crate) first_version: u64,
    /// The version and the time of its result, or of the event that abandoned it.
    pub(crate) last: Option<(u64, Timestamp)>,
    /// The effect with its result, or else with its plan.
    pub(crate) position: Option<Position>,
    pub(crate) own: Attempts,
    pub(crate) compensation: Attempts,
    /// When its compensation began and ended.
    pub(crate) compensated: Option<(Timestamp, Timestamp)>,
}

#[derive(Debug, Default)]
pub(crate) struct Attempts {
    pub(crate) failures: Option<FailedAttempts>,
    pub(crate) callee: Option<Callee>,
}

impl RunDetails {
    pub(crate) fn apply(&mut self, event: &SagaEvent, meta: &EventMeta) {
        let Some(change) = &event.change else { return };
        let at = Timestamp::from_millis(event.at_ms);
        let number = event.step as usize;
        self.add_repair(event, change, at);
        match change {
            SagaChange::Began(_) => self.position = Some(meta.position),
            SagaChange::Answered(_) | SagaChange::Continued(_) => {
                (self.outcome, self.compensating_since) = (Some((meta.version, at)), at);
            }
            SagaChange::Planned(_) if number == self.steps.len() => self.steps.push(StepDetails {
                first_version: meta.version,
                position: Some(meta.position),
                ..StepDetails::default()
            }),
            _ => {}
        }
        let Some(step) = self.steps.get_mut(number) else { return };
        let attempts = match change {
            SagaChange::Settled(it) if !it.is_compensation => &mut step.own,
            _ if self.outcome.is_some() => &mut step.compensation,
            _ => &mut step.own,
        };
        if let Some(failures) = event.note.as_deref().and_then(FailedAttempts::of) {
            attempts.failures = Some(failures.after(attempts.failures.as_ref()));
        }
        match change {
            SagaChange::Called(job) => attempts.callee = Some(Callee::new(&job.application, None)),
            SagaChange::Settled(settlement) => {
                if let Some(callee) = &mut attempts.callee {
                    callee.position = settlement.answer().map(|(_, position)| position);
                }
            }
            SagaChange::Completed(_) => {
                (step.last, step.position) = (Some((meta.version, at)), Some(meta.position));
            }
            SagaChange::Abandoned(()) => step.last = Some((meta.version, at)),
            SagaChange::ChildEnded(_) => self.compensating_since = at,
            SagaChange::Compensated(()) | SagaChange::CompensationSkipped(()) => {
                step.compensated = Some((std::mem::replace(&mut self.compensating_since, at), at));
            }
            _ => {}
        }
    }

    fn add_repair(&mut self, event: &SagaEvent, change: &SagaChange, at: Timestamp) {
        let operator = event.note.as_ref().and_then(|note| note.operator.as_ref());
        let action = match change {
            SagaChange::Retried(()) => "retry",
            SagaChange::CompensationSkipped(()) | SagaChange::StepSkipped(()) => "skip",
            SagaChange::Completed(_) if operator.is_some() => "skip",
            SagaChange::InputAccepted(_) | SagaChange::RenameAccepted(_) => "accept",
            SagaChange::CompensationReplaced(_) => "replace",
            SagaChange::Settled(_) if operator.is_some() => "settle",
            _ => return,
        };
        self.repairs.push(SagaRepair {
            at,
            action,
            step: (action != "retry").then_some(event.step),
            operator: operator.filter(|name| !name.is_empty()).cloned(),
        });
    }
}
