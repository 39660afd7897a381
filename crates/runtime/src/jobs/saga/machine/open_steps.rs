//! An index of the steps without a result, so that no decision walks all steps of a saga.

use std::collections::BTreeSet;

use crate::jobs::agenda::time::Clock;
use crate::jobs::saga::event::StepKind;
use crate::jobs::saga::run_history::{RecordedStep, RunHistory};

/// The steps that a function may hold, by what they wait for. Whether it awaits them is for the caller to check.
#[derive(Debug, Default)]
pub(super) struct OpenSteps {
    /// The steps that need an attempt at a call, or at a command without a `Tx`.
    pub(super) external: BTreeSet<u32>,
    /// The steps that need an attempt at a command with a `Tx`.
    pub(super) commands: BTreeSet<u32>,
    /// The steps with a recorded result, which the function must await.
    pub(super) deferred: BTreeSet<u32>,
    /// The time and the step of each timer and each running `within`, for each [`Clock`].
    pub(super) timers: [BTreeSet<(i128, u32)>; Clock::ALL.len()],
}

impl OpenSteps {
    /// Includes the abandoned steps, which a new release may await again.
    pub(super) fn of(history: &RunHistory) -> Self {
        let mut open = Self::default();
        for (step, number) in history.steps.iter().zip(0..) {
            if step.plan.kind().has_result() && step.completion.is_none() {
                open.insert(number, step);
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

    fn group_of(&mut self, step: &RecordedStep) -> Option<&mut BTreeSet<u32>> {
        match step.plan.kind() {
            _ if step.deferred.is_some() => Some(&mut self.deferred),
            StepKind::Command => Some(&mut self.commands),
            kind => kind.is_external().then_some(&mut self.external),
        }
    }
}
