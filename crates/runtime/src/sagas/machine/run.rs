//! The recorded state of a saga, and the indexes that follow each of its events.

use std::sync::Arc;

use catga_core::saga::{Action, StepResult};
use catga_core::{Context, Due, Timestamp};
use tracing::Span;

use super::open_steps::{OpenSteps, awaited_in};
use super::retry_policy;
use super::signals::Signals;
use crate::command::catalog::AttemptResult;
use crate::command::stored::StoredCommand;
use crate::sagas::SagaRuntime;
use crate::sagas::records::event::{Plan, SagaChange, StepKind, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::note::Note;
use crate::sagas::records::run_history::RecordedStep;
use crate::sagas::replay::function::Function;
use crate::scheduler::Scheduler;
use crate::scheduler::downtime::record_clocks;
use crate::scheduler::time::{Now, Time};

const LOG_TARGET: &str = "catga_runtime::jobs::saga::machine::run";

/// The current run of a saga. It holds no future, so the next owner can rebuild it from the journal.
pub(crate) struct Run {
    pub(super) scheduler: Arc<Scheduler>,
    pub(super) sagas: Arc<SagaRuntime>,
    pub(crate) saga: Instance,
    pub(crate) context: Context,
    pub(super) open: OpenSteps,
    pub(crate) signals: Signals,
    /// Why the saga is cancelled.
    pub(super) cancel: Option<String>,
    /// True if the machine must advance again after the next effect.
    pub(crate) has_more: bool,
    /// The time for all decisions of one advance.
    pub(crate) now: Now,
}

impl Run {
    pub(super) fn step(&self, number: u32) -> &RecordedStep {
        self.saga.history.step(number)
    }

    #[inline]
    pub(super) fn push(&mut self, step: u32, change: SagaChange) {
        self.push_noted(step, change, None);
    }

    pub(super) fn push_noted(&mut self, step: u32, change: SagaChange, note: Option<Box<Note>>) {
        use SagaChange::{Abandoned, Called, ChildEnded, Completed, Deferred, Planned};
        if matches!(&change, Planned(plan) if plan.due.is_some()) {
            record_clocks(self.now, &mut self.saga.pending);
        }
        let moves_step = matches!(
            change,
            Planned(_) | Completed(_) | Deferred(_) | Abandoned(()) | ChildEnded(_) | Called(_)
        );
        if moves_step && let Some(former) = self.saga.history.steps.get(step as usize) {
            self.open.remove(step, former);
        }
        self.saga.push_noted(self.now.wall, step, change, note);
        if moves_step && self.saga.history.step(step).is_open() {
            self.open.insert(step, self.saga.history.step(step));
        }
        if moves_step {
            self.signals.update(step, &self.saga.history);
        }
    }

    /// The failures of `step`, for the event that ends them.
    #[inline]
    pub(crate) fn note_of(&self, step: u32) -> Option<Box<Note>> {
        Note::of_step(&self.saga, step, &self.scheduler.node.error_texts, self.now)
    }

    /// Lets the `within` of a queued step run from now.
    pub(super) fn dequeue(&mut self, step: u32, function: Option<&Function>) {
        let plan = &self.saga.history.step(step).plan;
        if plan.is_queued
            && let Some((_, request)) = function.and_then(|it| it.open.get(&step))
        {
            let due =
                request.within.map(|within| self.now.time_of(Due::After(within))).or(plan.due);
            let plan = Plan { due, is_queued: false, ..plan.clone() };
            self.push(step, SagaChange::Planned(Box::new(plan)));
        }
    }

    /// False if this process has begun the saga, or this build has planned all steps of the run.
    pub(super) fn may_be_of_other_build(&self) -> bool {
        self.saga.loaded_upto.0 > 0 && !self.is_same_build()
    }

    pub(super) fn is_same_build(&self) -> bool {
        self.saga.record.build.is_some()
            && self.saga.record.build == self.scheduler.node.host.build_id()
    }

    /// Reports a value that this build ignores in the recorded command of an open step, or in its compensation.
    pub(super) fn check_fields(&self, step: u32, function: Option<&Function>) {
        let scheduler = &*self.scheduler;
        let plan = &self.saga.history.step(step).plan;
        let check = |command: &_| scheduler.catalog.check_fields(&scheduler.node, command);
        if function.is_none() {
            plan.compensation.iter().for_each(check);
        } else {
            plan.kept_command().iter().for_each(check);
        }
    }

    /// The command of an open step, or the compensation once the function has ended; none for a call.
    pub(super) fn command_of(
        &self,
        step: u32,
        function: Option<&Function>,
    ) -> Option<StoredCommand> {
        let Some(function) = function else {
            let stored = self.saga.history.step(step).plan.compensation.clone()?;
            return Some(match self.scheduler.catalog.entry_of(&stored) {
                Ok((entry, payload)) => {
                    StoredCommand { schema: entry.schemas.version, payload, ..stored }
                }
                // The saga is stuck, and runs nothing.
                Err(_) => stored,
            });
        };
        match &function.open.get(&step)?.1.action {
            Action::Command(command) => Some(command.into()),
            _ => None,
        }
    }

    pub(crate) fn span(&self, step: u32) -> Span {
        let history = &self.saga.history;
        let attempt = self.saga.failures.attempts(step) + 1;
        let step = history.step(step).plan.label();
        let compensation = history.outcome.is_some();
        tracing::debug_span!(target: LOG_TARGET, "saga_step", step, compensation, attempt)
    }

    /// The first deferred result that the function awaits.
    pub(super) fn next_deferred(
        &self,
        function: Option<&Function>,
    ) -> Option<(u32, &StoredResult)> {
        let step = awaited_in(&self.open.deferred, function).next()?;
        Some((step, self.saga.history.step(step).deferred.as_deref()?))
    }

    /// The result of the earliest expired timer or timeout. With `before`, it must be due before that wall time.
    pub(super) fn next_timer(
        &self,
        before: Option<Timestamp>,
        function: Option<&Function>,
    ) -> Option<(u32, AttemptResult)> {
        let fired = self.timers(function).filter(|(_, due)| match before {
            Some(before) => {
                self.signals.read_at.has_reached(*due) && self.now.wall_at(*due) < before
            }
            None => self.has_fired(*due),
        });
        let (step, _) = fired.min_by_key(|(step, due)| (self.now.wall_at(*due), *step))?;
        let plan = &self.saga.history.step(step).plan;
        if plan.kind() == StepKind::Timer {
            return Some((step, Ok(StepResult::Reply(Default::default()))));
        }
        let message =
            format!("step `{}` {}", plan.label(), retry_policy::why_given_up(self, function, step));
        Some((step, Ok(retry_policy::timeout(self, step, message))))
    }

    /// On each clock, the awaited step that is due first.
    pub(super) fn timers(&self, function: Option<&Function>) -> impl Iterator<Item = (u32, Time)> {
        self.open.timers.iter().filter(|timers| !timers.is_empty()).filter_map(move |timers| {
            let function = function?;
            let awaited = timers.iter().filter(|(_, step)| function.awaits(*step));
            let mut awaited = awaited
                .filter_map(|(_, step)| Some((*step, self.saga.history.step(*step).plan.due?)));
            awaited
                .find(|(step, due)| !(self.is_withdrawn_first(*step) && self.now.has_reached(*due)))
        })
    }

    /// True if `within` limits the attempts at a step, in place of the limits of the node.
    pub(super) fn has_own_time(&self, step: u32, function: Option<&Function>) -> bool {
        function.is_some() && self.saga.history.step(step).plan.due.is_some()
    }

    /// True if the timeout or the cancel of the open `step` must wait for its withdrawal, since it cannot be undone.
    pub(super) fn is_withdrawn_first(&self, step: u32) -> bool {
        let step = self.saga.history.step(step);
        step.remote.as_ref().is_some_and(|it| it.holds_up()) && step.plan.compensation.is_none()
    }

    pub(super) fn is_late(&self, step: u32) -> bool {
        let plan = &self.saga.history.step(step).plan;
        !plan.is_queued && plan.due.is_some_and(|due| self.now.has_reached(due))
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.saga.history.deadline.filter(|_| self.saga.history.outcome.is_none())
    }

    pub(super) fn has_fired(&self, due: Time) -> bool {
        !self.signals.is_unread && self.now.has_reached(due)
    }
}
