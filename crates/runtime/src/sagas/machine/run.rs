//! The recorded state of a saga's current *run* (one execution of its function), with the indexes that are derived from
//! that state.
//!
//! The machine adds the events of steps through [`Run::push`], which keeps those indexes up to date. The sibling
//! modules add further methods to [`Run`], each for its own subject.

use std::sync::Arc;

use catga_vocabulary::saga::Action;
use catga_vocabulary::{Context, Due};
use tracing::Span;

use super::open_steps::{OpenSteps, awaited_in};
use super::signals::Signals;
use crate::command::stored::StoredCommand;
use crate::sagas::SagaRuntime;
use crate::sagas::records::event::{Plan, SagaChange, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::note::Note;
use crate::sagas::records::run_history::RecordedStep;
use crate::sagas::replay::function::{Function, OpenRequest};
use crate::scheduler::Scheduler;
use crate::scheduler::downtime::record_clocks;
use crate::scheduler::time::Now;

/// The current run of a saga. It contains no futures, so a node that takes over the saga can rebuild it from the
/// journal.
pub(crate) struct Run {
    pub(super) scheduler: Arc<Scheduler>,
    pub(super) sagas: Arc<SagaRuntime>,
    /// The saga's history and record, and the pending writes of its next effect.
    pub(crate) saga: Instance,
    /// The context of the call that has begun the saga. All steps run with it.
    pub(crate) context: Context,
    /// The steps whose results the function has not got yet.
    pub(super) open: OpenSteps,
    /// The waits for events and for children.
    pub(crate) signals: Signals,
    /// Why the saga was cancelled; `None` unless it was.
    pub(super) cancel_reason: Option<String>,
    /// True if the machine has stopped early to let the worker commit, and must advance again after that effect.
    pub(crate) must_advance_again: bool,
    /// The steps below this number are not [queued](Self::enqueue) again, since a guard may have refused their attempts.
    /// The journal does not show that.
    pub(super) attempted_below: u32,
    /// One reading of the clocks, which all decisions of one advance share.
    pub(crate) now: Now,
}

impl Run {
    /// The context of the next attempt at `step`, or at its compensation.
    pub(super) fn context_of_attempt(&self, step: u32) -> Context {
        let mut context = self.context.clone();
        context.failed_attempts = self.saga.failures.attempts(step);
        context
    }

    pub(super) fn step(&self, number: u32) -> &RecordedStep {
        self.saga.history.step(number)
    }

    /// Adds an event about `step` to the history and to the next effect, and updates the indexes.
    #[inline]
    pub(super) fn push(&mut self, step: u32, change: SagaChange) {
        self.push_noted(step, change, None);
    }

    /// As [`push`](Self::push), with a note for operators.
    pub(super) fn push_noted(&mut self, step: u32, change: SagaChange, note: Option<Box<Note>>) {
        use SagaChange::{Abandoned, Called, ChildEnded, Completed, Deferred, Planned};

        // With each timer, record the current journal time and wall time. After a restart, they show how long no node
        // was running, and the timer is brought forward by that time.
        if matches!(&change, Planned(plan) if plan.due.is_some()) {
            record_clocks(self.now, &mut self.saga.pending);
        }

        // The state of a step decides where it is indexed. So the step is removed under its old state, and inserted
        // under its new one.
        let changes_state = matches!(
            change,
            Planned(_) | Completed(_) | Deferred(_) | Abandoned(()) | ChildEnded(_) | Called(_)
        );
        if changes_state && let Some(before) = self.saga.history.steps.get(step as usize) {
            self.open.remove(step, before);
        }
        self.saga.push_noted(self.now.wall, step, change, note);
        if changes_state {
            let after = self.saga.history.step(step);
            if after.is_open() {
                self.open.insert(step, after);
            }
            self.signals.update(step, &self.saga.history);
        }
    }

    /// A note on the failed attempts at `step`, for the event that ends the step. `None` if no attempt has failed.
    #[inline]
    pub(crate) fn note_of(&self, step: u32) -> Option<Box<Note>> {
        Note::of_step(&self.saga, step, &self.scheduler.node.error_texts, self.now)
    }

    /// Starts the time limit (`.within(…)`) of a queued step, by planning the step again with a limit that counts from
    /// now.
    ///
    /// A step is *queued* if it may have to wait for its first attempt. That wait does not count against its limit.
    pub(super) fn dequeue(&mut self, step: u32, function: Option<&Function>) {
        let plan = &self.saga.history.step(step).plan;
        if plan.is_queued
            && let Some(function) = function
            && let Some(OpenRequest { request, .. }) = function.open.get(&step)
        {
            let from_now = request.within.map(|within| self.now.time_of(Due::After(within)));
            let plan = Plan { due: from_now.or(plan.due), is_queued: false, ..plan.clone() };
            self.push(step, SagaChange::Planned(Box::new(plan)));
        }
    }

    /// Queues a step that has got no slot for its first attempt, if it has a time limit.
    pub(super) fn enqueue(&mut self, step: u32, function: Option<&Function>) {
        let plan = &self.saga.history.step(step).plan;
        let open = function.and_then(|function| function.open.get(&step));
        let has_time_limit = open.is_some_and(|open| open.request.within.is_some());
        let was_attempted = step < self.attempted_below || self.saga.failures.get(step).is_some();
        if has_time_limit && !plan.is_queued && !was_attempted {
            let plan = Plan { is_queued: true, ..plan.clone() };
            self.push(step, SagaChange::Planned(Box::new(plan)));
        }
    }

    /// True if the build of this node has planned all steps of the run.
    pub(super) fn is_same_build(&self) -> bool {
        self.saga.record.build.is_some()
            && self.saga.record.build == self.scheduler.node.host.build_id()
    }

    /// True if this application is linked to others, so that one of them may run a step.
    pub(super) fn has_links(&self) -> bool {
        !self.sagas.calls.links.0.is_empty()
    }

    /// The command that an attempt at `step` runs: the step's own command, or its compensation once the function has
    /// ended. `None` for a `saga.run` call, which has no command.
    pub(super) fn command_of(
        &self,
        step: u32,
        function: Option<&Function>,
    ) -> Option<StoredCommand> {
        let Some(function) = function else { return self.compensation_of(step) };
        let request = &function.open.get(&step)?.request;
        match &request.action {
            Action::Command(command) => Some(command.into()),
            _ => None,
        }
    }

    /// The tracing span for the next attempt at `step`, or at its compensation.
    pub(crate) fn span(&self, step: u32) -> Span {
        let history = &self.saga.history;
        let attempt = self.saga.failures.attempts(step) + 1;
        let step = history.step(step).plan.label();
        let compensation = history.outcome.is_some();
        tracing::debug_span!("saga_step", step, compensation, attempt)
    }

    /// The first deferred step that the function now awaits, with its stored result. A step is *deferred* if its result
    /// arrived while the function was not awaiting it.
    pub(super) fn next_deferred(
        &self,
        function: Option<&Function>,
    ) -> Option<(u32, &StoredResult)> {
        let step = awaited_in(&self.open.deferred, function).next()?;
        Some((step, self.step(step).deferred.as_deref()?))
    }
}
