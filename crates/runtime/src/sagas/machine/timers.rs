//! Finds the timers and the time limits of a saga that have expired.
//!
//! Both are the `due` of a step's plan. When it passes, a timer completes with an empty reply. Any other step, whose
//! `due` comes from `.within(…)` or from its last failed attempt, completes with the fault `step-timed-out`.

use catga_core::Timestamp;
use catga_core::saga::StepResult;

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
    /// `before` is the wall time of an event that is about to be recorded. If it is given, only a timer counts that was
    /// due before that event, and that had already expired when the signals were last read.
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

            // A step that is being withdrawn ends with the callee's answer. It must not hide the later timers.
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

    /// True if the open `step` may time out or be cancelled only after it is withdrawn from the application that runs
    /// it.
    ///
    /// That is so for a step without a compensation: it cannot be undone, so the saga must learn whether it has run.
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

    /// The earliest `saga.deadline`. None once the run has an outcome.
    pub(super) fn deadline(&self) -> Option<Time> {
        let history = &self.saga.history;
        if history.outcome.is_some() { None } else { history.deadline }
    }

    /// True if `due` has passed and all signals are read. An unread event may be earlier, and would then win.
    pub(super) fn has_fired(&self, due: Time) -> bool {
        !self.signals.is_unread && self.now.has_reached(due)
    }
}
