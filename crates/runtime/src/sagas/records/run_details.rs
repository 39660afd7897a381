//! Collects the details of a run that are needed only to show its status to operators: repairs, past failures, times
//! and positions.
//!
//! The [history](super::run_history) is folded from the same events. It leaves these details out, so that a worker
//! spends neither time nor memory on them.

use catga_vocabulary::{EventMeta, Position, Timestamp};

use super::event::{SagaChange, SagaEvent};
use super::note::Note;
use crate::sagas::{Callee, FailedAttempts, SagaRepair};

/// The failed attempts that `note` reports, if any.
pub(crate) fn failures_in(note: &Note) -> Option<FailedAttempts> {
    (note.failures > 0).then(|| FailedAttempts {
        count: note.failures,
        last_error: note.last_error.clone(),
        retried: Some(Timestamp::from_millis(note.retried_ms)),
    })
}

/// What the status shows of a run in addition to its history.
#[derive(Debug, Default)]
pub(crate) struct RunDetails {
    /// The position of the effect that began the run.
    pub(crate) position: Option<Position>,
    /// The version and the time of the event with which the function ended.
    pub(crate) outcome: Option<(u64, Timestamp)>,
    /// The time that counts as the start of the next compensation: when the function, a child or a compensation last
    /// ended.
    pub(crate) compensating_since: Timestamp,
    pub(crate) repairs: Vec<SagaRepair>,
    /// The steps, indexed by their numbers.
    pub(crate) steps: Vec<StepDetails>,
}

/// What the status shows of a step in addition to its history.
#[derive(Debug, Default)]
pub(crate) struct StepDetails {
    /// The version of the event with the step's first plan.
    pub(crate) first_version: u64,
    /// The version and the time of the event that completed or abandoned the step.
    pub(crate) last: Option<(u64, Timestamp)>,
    /// The position of the effect that recorded the step's result. Until there is a result, the position of its plan.
    pub(crate) position: Option<Position>,
    /// The attempts at the step itself.
    pub(crate) own: AttemptDetails,
    /// The attempts at the step's compensation.
    pub(crate) compensation: AttemptDetails,
    /// When the compensation began and when it ended.
    pub(crate) compensated: Option<(Timestamp, Timestamp)>,
}

/// How the attempts at a step or at a compensation have failed, and where they have run.
#[derive(Debug, Default)]
pub(crate) struct AttemptDetails {
    pub(crate) failures: Option<FailedAttempts>,
    /// `None` if the attempts have run in this application.
    pub(crate) callee: Option<Callee>,
}

impl RunDetails {
    /// Applies the next event of the run. An invalid event, such as one about an unknown step, is ignored here, since
    /// `RunHistory::apply` rejects it.
    pub(crate) fn apply(&mut self, event: &SagaEvent, meta: &EventMeta) {
        let Some(change) = &event.change else { return };
        let at = Timestamp::from_millis(event.at_ms);

        self.add_repair(event, change, at);
        match change {
            SagaChange::Began(_) => self.position = Some(meta.position),
            SagaChange::Answered(_) | SagaChange::Continued(_) => {
                self.outcome = Some((meta.version, at));
                self.compensating_since = at;
            }
            SagaChange::Planned(_) if event.step as usize == self.steps.len() => {
                self.steps.push(StepDetails {
                    first_version: meta.version,
                    position: Some(meta.position),
                    ..StepDetails::default()
                });
            }
            _ => {}
        }

        let Some(step) = self.steps.get_mut(event.step as usize) else { return };
        // Once the function has ended, an event is about the step's compensation. The exception is a `Settled` event
        // for the step itself, since another application may answer late.
        let attempts = match change {
            SagaChange::Settled(settlement) if !settlement.is_compensation => &mut step.own,
            _ if self.outcome.is_some() => &mut step.compensation,
            _ => &mut step.own,
        };
        if let Some(failures) = event.note.as_deref().and_then(failures_in) {
            attempts.failures = Some(failures.after(attempts.failures.as_ref()));
        }

        match change {
            SagaChange::Called(work) => {
                attempts.callee =
                    Some(Callee { application: work.application.clone(), position: None })
            }
            SagaChange::Settled(settlement) => {
                if let Some(callee) = &mut attempts.callee {
                    callee.position = settlement.answer().map(|(_, position)| position);
                }
            }
            SagaChange::Completed(_) => {
                step.last = Some((meta.version, at));
                step.position = Some(meta.position);
            }
            SagaChange::Abandoned(()) => step.last = Some((meta.version, at)),
            SagaChange::ChildEnded(_) => self.compensating_since = at,
            SagaChange::Compensated(()) | SagaChange::CompensationSkipped(()) => {
                // Compensations run one at a time, so the end of this one is the start of the next.
                step.compensated = Some((self.compensating_since, at));
                self.compensating_since = at;
            }
            _ => {}
        }
    }

    /// Adds `event` to the repairs if an operator has requested it.
    fn add_repair(&mut self, event: &SagaEvent, change: &SagaChange, at: Timestamp) {
        let operator = event.note.as_ref().and_then(|note| note.operator.as_ref());
        let action = match change {
            SagaChange::Retried(()) => "retry",
            SagaChange::CompensationSkipped(()) | SagaChange::StepSkipped(_) => "skip",
            SagaChange::EventsSkipped(_) => "skip",
            SagaChange::EventsAccepted(_) => "accept",
            // Skipping a step that keeps failing completes it with a fault.
            SagaChange::Completed(_) if operator.is_some() => "skip",
            SagaChange::InputAccepted(_) | SagaChange::RenameAccepted(_) => "accept",
            SagaChange::CompensationReplaced(_) => "replace",
            SagaChange::Settled(_) if operator.is_some() => "settle",
            _ => return,
        };

        self.repairs.push(SagaRepair {
            at,
            action: action.to_owned(),
            step: (action != "retry").then_some(event.step),
            operator: operator.filter(|name| !name.is_empty()).cloned(),
        });
    }
}
