//! Indexes the steps of a saga that are not completed, by what they wait for. A run may have thousands of steps, and
//! with this index no decision has to walk them all.

use std::collections::BTreeSet;

use crate::sagas::records::event::StepKind;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::{RecordedStep, RunHistory};
use crate::sagas::replay::function::Function;
use crate::scheduler::time::Clock;

/// The numbers of the steps that are not completed yet, in groups. [`awaited_in`] selects those that the function is
/// currently awaiting.
///
/// A step that waits for an event, a child or another application is in no group. It appears in `timers` if it has a
/// time limit.
#[derive(Debug, Default)]
pub(super) struct OpenSteps {
    /// The steps that need an attempt at a `saga.run` call, or at a command without a `Tx`.
    pub(super) external: BTreeSet<u32>,
    /// The steps that need an attempt at a command with a `Tx`.
    pub(super) commands: BTreeSet<u32>,
    /// The failed steps, as `(journal time of the retry in ms, step)`. At that time, a step returns to `external` or
    /// `commands`.
    pub(super) retries: BTreeSet<(u64, u32)>,
    /// The steps whose result arrived while the function was not awaiting them, and was stored in a `Deferred` event.
    /// They complete once the function awaits them.
    pub(super) deferred: BTreeSet<u32>,
    /// For each [`Clock`], the timers and the running time limits, as `(due time in ms, step)`.
    pub(super) timers: [BTreeSet<(i128, u32)>; Clock::ALL.len()],
}

impl OpenSteps {
    /// Indexes the steps of `saga`. That includes the abandoned steps, which a new release may await again.
    pub(super) fn of(saga: &Instance) -> Self {
        let mut open = Self::default();
        for (step, number) in saga.history.steps.iter().zip(0..) {
            if step.plan.kind().has_result() && step.completion.is_none() {
                open.insert(number, step);
                open.set_aside_until_retry(number, saga);
            }
        }
        open
    }

    pub(super) fn insert(&mut self, number: u32, step: &RecordedStep) {
        if let Some(group) = self.group_of(step) {
            group.insert(number);
        }
        // A *queued* step, one that waits for its first attempt, gets no timer yet: its time limit begins with that
        // attempt.
        if let Some(due) = step.plan.due
            && !step.plan.is_queued
        {
            self.timers[due.clock() as usize].insert((due.signed_ms(), number));
        }
    }

    /// Removes a step. `step` must still have the state in which it was inserted.
    pub(super) fn remove(&mut self, number: u32, step: &RecordedStep) {
        if let Some(group) = self.group_of(step) {
            group.remove(&number);
        }
        if let Some(due) = step.plan.due {
            self.timers[due.clock() as usize].remove(&(due.signed_ms(), number));
        }
    }

    /// Moves a step from its group to [`retries`](Self::retries), if it has failed and waits for its next attempt.
    pub(super) fn set_aside_until_retry(&mut self, number: u32, saga: &Instance) {
        if let Some(failures) = saga.failures.get(number)
            && (self.commands.remove(&number) || self.external.remove(&number))
        {
            self.retries.insert((failures.next_attempt.ms, number));
        }
    }

    /// Moves the steps whose retries are due at the journal time `now_ms` back to their groups.
    pub(super) fn resume_retries(&mut self, now_ms: u64, history: &RunHistory) {
        while let Some(&(due_ms, number)) = self.retries.first()
            && due_ms <= now_ms
        {
            self.retries.remove(&(due_ms, number));
            // The step may have timed out or been abandoned while it waited.
            if history.step(number).is_open() {
                self.insert(number, history.step(number));
            }
        }
    }

    fn group_of(&mut self, step: &RecordedStep) -> Option<&mut BTreeSet<u32>> {
        let kind = step.plan.kind();
        if step.deferred.is_some() {
            Some(&mut self.deferred)
        } else if step.is_remote() {
            // `RunHistory::unsettled` lists the steps that wait for another application.
            None
        } else if kind == StepKind::Command {
            Some(&mut self.commands)
        } else if kind.is_external() {
            Some(&mut self.external)
        } else {
            None
        }
    }
}

/// The steps of `group` that the saga's function awaits. There are none if `function` is `None`: it has not started, it
/// has ended, or the saga is blocked.
pub(super) fn awaited_in(
    group: &BTreeSet<u32>,
    function: Option<&Function>,
) -> impl Iterator<Item = u32> {
    // Without a function, this ends at the first step instead of walking the group.
    let steps = group.iter().copied().take_while(move |_| function.is_some());
    steps.filter(move |step| function.is_some_and(|function| function.awaits(*step)))
}
