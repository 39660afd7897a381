//! Finds the timers and the time limits of a saga that have expired.
//!
//! Both are stored in the `due` field of a step's plan. When that time passes, a timer completes with an empty reply,
//! and any other step completes with the fault `step-timed-out`. A step gets a time limit from `.within(…)`, or when
//! its retry policy has no attempts left.

use catga_vocabulary::Timestamp;
use catga_vocabulary::saga::StepResult;

use super::attempts::UnrecordedResult;
use super::retry_policy;
use super::run::Run;
use crate::sagas::records::event::StepKind;
use crate::sagas::replay::function::Function;
use crate::scheduler::time::Time;

/// A timer, or the time limit of another step.
pub(super) struct StepTimer {
    pub(super) step: u32,
    pub(super) due: Time,
}

impl Run {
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
