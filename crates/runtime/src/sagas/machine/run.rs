//! The recorded state of a saga's current *run* (one execution of its function), with the indexes that are derived from
//! that state.
//!
//! The machine adds the events of steps through [`Run::push`], which keeps those indexes up to date.
//! [`planning`](super::planning) has the methods that begin steps, and [`ending`](super::ending) those that end the
//! run.
//!
//! # Results
//!
//! [`Run::change_for`] builds the event for a step's result, and [`Run::complete`] records it. They are separate
//! because a command with a `Tx` may commit the event in its own effect, and the saga in memory must stay unchanged
//! until that has succeeded.
//!
//! # Timers
//!
//! Timers and time limits are stored in the `due` field of a step's plan. When that time passes, a timer completes with
//! an empty reply, and any other step completes with the fault `step-timed-out`. A step gets a time limit from
//! `.within(…)`, or when its retry policy has no attempts left.

use std::sync::Arc;

use catga_vocabulary::saga::{Action, StepResult};
use catga_vocabulary::{Context, Due, Fault, Timestamp};
use tracing::Span;

use super::attempts::{Attempts, UnrecordedResult};
use super::open_steps::{OpenSteps, awaited_in};
use super::retry_policy;
use super::signals::Signals;
use crate::base::attempt_failure::AttemptFailure;
use crate::base::error_texts::shortened;
use crate::base::stored_texts::{COMPENSATION, QUOTE};
use crate::command::catalog::AttemptResult;
use crate::command::stored::StoredCommand;
use crate::sagas::SagaRuntime;
use crate::sagas::operators::step_status::state_after;
use crate::sagas::records::event::{Plan, SagaChange, StepKind, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::note::Note;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RecordedStep;
use crate::sagas::records::upcast::{current_result, stored_result};
use crate::sagas::replay::function::{Function, OpenRequest};
use crate::scheduler::Scheduler;
use crate::scheduler::downtime::record_clocks;
use crate::scheduler::time::{Now, Time};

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

/// A timer, or the time limit of another step.
pub(super) struct StepTimer {
    pub(super) step: u32,
    pub(super) due: Time,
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

    /// The event that records `result` for `step`. Once the run has an outcome (its function has ended or was
    /// cancelled), `result` comes from the step's compensation.
    ///
    /// Returns a blocker if the result is too large, or if a compensation has not succeeded.
    pub(crate) fn change_for(&self, step: u32, result: StepResult) -> Result<SagaChange, Blocker> {
        if self.saga.history.outcome.is_some() {
            return self.change_for_compensation(step, result);
        }

        let result = match result {
            // Shorten the message, since it may come from the program and have any length.
            StepResult::Fault(fault) if fault.is_permanent() => {
                StepResult::Fault(Fault::new(fault.code(), shortened(fault.message())))
            }
            result => result,
        };
        let stored = self.encode_result(self.step(step).plan.command(), result);
        stored.map(SagaChange::Completed).map_err(|why| self.unrecordable(step, &why))
    }

    /// Records a `change` from [`change_for`](Self::change_for), which ends `step` or its compensation.
    pub(super) fn complete(&mut self, step: u32, change: SagaChange, attempts: &mut Attempts) {
        // Make the note for operators first: it summarizes the step's failures, which are removed below.
        let note = self.note_of(step);

        let outcome = if let SagaChange::Completed(result) = &change {
            // The result of a child step is the child's answer, so the child has ended. After a timeout it is still
            // running, and `release` cancels it.
            if self.saga.history.children.contains(&step) && !result.is_timeout() {
                self.push(step, SagaChange::ChildEnded(result.is_success()));
            }
            self.release(step, attempts);
            state_after(result).as_str()
        } else {
            self.saga.failures.remove(step);
            self.repeat_compensation_later(step);
            "compensated"
        };

        self.sagas.metrics.count_step(outcome);
        let correlation_id = self.context.correlation.as_deref();
        tracing::debug!(
            saga = %self.saga.id,
            step = self.saga.history.step(step).plan.label(),
            outcome,
            correlation_id,
            "step ended"
        );
        self.push_noted(step, change, note);
    }

    /// Encodes `result` for the journal, or says why it is too large. `command` names the command that has returned the
    /// result, and is `None` if the step is not a command.
    pub(super) fn encode_result(
        &self,
        command: Option<&str>,
        result: StepResult,
    ) -> Result<StoredResult, String> {
        if let Some(command) = command {
            self.scheduler.commands.releases.catalog.admit_result(command, &result);
        }
        let stored = stored_result(&self.scheduler.catalog, command, result);
        let bytes = stored.payload.len();
        let limit = self.scheduler.node.limits.answer_bytes;
        if bytes <= limit {
            return Ok(stored);
        }
        Err(format!(
            "the answer has {bytes} bytes, and the limit is {limit} (`limits.answer_bytes`)"
        ))
    }

    /// Decodes a `deferred` result, one that arrived while the function did not await `step`. Upcasts it to the schema
    /// of this build.
    pub(super) fn upcast_result(&self, step: u32, deferred: &StoredResult) -> AttemptResult {
        current_result(&self.scheduler.catalog, &self.step(step).plan, deferred)
            .map_err(AttemptFailure::permanent_because)
    }

    /// The blocker for a result of `step` that this build cannot record.
    pub(super) fn unrecordable(&self, step: u32, why: &str) -> Blocker {
        Blocker::by_code(format!("cannot record {}{QUOTE}{why}", self.describe(step))).at(step)
    }

    /// Names `step` in an error or a log line. Once the run has an outcome, it names the step's compensation.
    pub(super) fn describe(&self, step: u32) -> String {
        let plan = &self.step(step).plan;
        match &plan.compensation {
            Some(command) if self.saga.history.outcome.is_some() => {
                format!("the {COMPENSATION}`{}` of step `{}`", command.name, plan.label())
            }
            _ => format!("step `{}`", plan.label()),
        }
    }

    /// The result of the timer or the time limit that has expired first.
    ///
    /// `before` is the wall time of an event that is about to be recorded. If it is given, a timer counts only if it
    /// was due before that event, and had already expired when the journal was last searched for awaited events.
    pub(super) fn next_timer(
        &self,
        before: Option<Timestamp>,
        function: Option<&Function>,
    ) -> Option<UnrecordedResult> {
        let expired = self.timers(function).filter(|timer| match before {
            Some(before) => {
                self.signals.read_at.has_reached(timer.due) && self.now.wall_at(timer.due) < before
            }
            None => self.has_fired(timer.due),
        });
        // The timers are on different clocks, so they are compared as wall times.
        let step = expired.min_by_key(|timer| (self.now.wall_at(timer.due), timer.step))?.step;
        let step = self.signals.overdue_step(step, &self.saga.history, function?);

        let plan = &self.step(step).plan;
        let result = if plan.kind() == StepKind::Timer {
            StepResult::Reply(Default::default())
        } else {
            let why = retry_policy::why_given_up(self, function, step);
            retry_policy::timeout(self, step, format!("step `{}` {}", plan.label(), why))
        };
        Some(UnrecordedResult { step, result: Ok(result) })
    }

    /// For each clock, the timer that is due first among the steps that the function awaits.
    pub(super) fn timers(&self, function: Option<&Function>) -> impl Iterator<Item = StepTimer> {
        let used_clocks = self.open.timers.iter().filter(|timers| !timers.is_empty());
        used_clocks.filter_map(move |timers| {
            let function = function?;
            let awaited = timers.iter().filter(|(_, step)| function.awaits(*step));
            let mut awaited = awaited
                .filter_map(|&(_, step)| Some(StepTimer { step, due: self.step(step).plan.due? }));

            // Skip an expired step that must first be withdrawn from another application. It ends with that
            // application's answer and not by its timer, and it must not hide the later timers.
            let is_being_withdrawn = |timer: &StepTimer| {
                self.needs_withdrawal_first(timer.step) && self.now.has_reached(timer.due)
            };
            awaited.find(|timer| !is_being_withdrawn(timer))
        })
    }

    /// True if the step's own time limit applies to its attempts, in place of the limits of the node. That is never so
    /// for a compensation, which runs without the function.
    pub(super) fn has_own_time_limit(&self, step: u32, function: Option<&Function>) -> bool {
        function.is_some() && self.step(step).plan.due.is_some()
    }

    /// True if the open `step` must be *withdrawn* before it can time out or be cancelled. To withdraw a step is to ask
    /// the application that runs it either to promise never to run it, or to return its answer.
    ///
    /// That is needed if another application may still run the step, and the step has no compensation. Such a step
    /// cannot be undone, so the saga must learn whether it has run. A step marked as `detached` is exempt.
    pub(super) fn needs_withdrawal_first(&self, step: u32) -> bool {
        let step = self.step(step);
        step.remote.as_ref().is_some_and(|remote| remote.holds_up())
            && step.plan.compensation.is_none()
    }

    /// True if the time limit of `step` has passed.
    pub(super) fn is_late(&self, step: u32) -> bool {
        let plan = &self.step(step).plan;
        !plan.is_queued && plan.due.is_some_and(|due| self.now.has_reached(due))
    }

    /// The earliest `saga.deadline`. `None` once the run has an outcome.
    pub(super) fn deadline(&self) -> Option<Time> {
        let history = &self.saga.history;
        if history.outcome.is_some() { None } else { history.deadline }
    }

    /// True if `due` has passed, and no awaited event or child's answer may still be unread. An unread event might be
    /// older than `due`, and would then have to win against the timer.
    pub(super) fn has_fired(&self, due: Time) -> bool {
        !self.signals.is_unread && self.now.has_reached(due)
    }
}
