//! An index of the steps without a result, so that no decision walks all steps of a saga.

use catga_core::sorted::VecSet;

use crate::sagas::records::event::StepKind;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::{RecordedStep, RunHistory};
use crate::sagas::replay::function::Function;
use crate::scheduler::time::Clock;

/// The steps that a function may hold, by what they wait for. Whether it awaits them is for the caller to check.
#[derive(Debug, Default)]
pub(super) struct OpenSteps {
    /// The steps that need an attempt at a call, or at a command without a `Tx`.
    pub(super) external: VecSet<u32>,
    /// The steps that need an attempt at a command with a `Tx`.
    pub(super) commands: VecSet<u32>,
    /// The steps that are in neither group until the journal time of their retry.
    pub(super) retries: VecSet<(u64, u32)>,
    /// The steps with a recorded result, which the function must await.
    pub(super) deferred: VecSet<u32>,
    /// The time and the step of each timer and each running `within`, for each [`Clock`].
    pub(super) timers: [VecSet<(i128, u32)>; Clock::ALL.len()],
}

impl OpenSteps {
    /// Includes the abandoned steps, which a new release may await again.
    pub(super) fn of(saga: &Instance) -> Self {
        let mut open = Self::default();
        for (step, number) in saga.history.steps.iter().zip(0..) {
            if step.plan.kind().has_result() && step.completion.is_none() {
                open.insert(number, step);
                open.set_aside(number, saga);
            }
        }
        open
    }

    pub(super) fn insert(&mut self, number: u32, step: &RecordedStep) {
        if let Some(group) = self.group_of(step) {
            group.insert(number);
        }
        if let Some(due) = step.plan.due.filter(|_| !step.plan.is_queued) {
            self.timers[due.clock() as usize].insert((due.signed_ms(), number));
        }
    }

    pub(super) fn remove(&mut self, number: u32, step: &RecordedStep) {
        if let Some(group) = self.group_of(step) {
            group.remove(&number);
        }
        if let Some(due) = step.plan.due {
            self.timers[due.clock() as usize].remove(&(due.signed_ms(), number));
        }
    }

    /// Takes a step out of its group if it waits for a retry.
    pub(super) fn set_aside(&mut self, number: u32, saga: &Instance) {
        if let Some(failures) = saga.failures.get(number)
            && (self.commands.remove(&number) || self.external.remove(&number))
        {
            self.retries.insert((failures.next_attempt.ms, number));
        }
    }

    /// Puts the steps whose retries are due at `now_ms` back.
    pub(super) fn resume_retries(&mut self, now_ms: u64, history: &RunHistory) {
        while let Some(&(ms, number)) = self.retries.first().filter(|(ms, _)| *ms <= now_ms) {
            self.retries.remove(&(ms, number));
            if history.step(number).is_open() {
                self.insert(number, history.step(number));
            }
        }
    }

    fn group_of(&mut self, step: &RecordedStep) -> Option<&mut VecSet<u32>> {
        match step.plan.kind() {
            _ if step.deferred.is_some() => Some(&mut self.deferred),
            _ if step.is_remote() => None,
            StepKind::Command => Some(&mut self.commands),
            kind => kind.is_external().then_some(&mut self.external),
        }
    }
}

/// The open steps of a group that the function awaits.
pub(super) fn awaited_in(
    group: &VecSet<u32>,
    function: Option<&Function>,
) -> impl Iterator<Item = u32> {
    let steps = group.iter().copied().take_while(move |_| function.is_some());
    steps.filter(move |step| function.is_some_and(|function| function.awaits(*step)))
}
