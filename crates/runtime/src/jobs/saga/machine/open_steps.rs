//! An index of the steps without a result, so that no decision walks all steps of a saga.

use std::collections::BTreeSet;

use crate::jobs::agenda::time::Clock;
use crate::jobs::saga::event::StepKind;
use crate::jobs::saga::run_history::{RecordedStep, RunHistory};

/// What a step waits for. A step may be in several groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    /// An attempt at a call, or at a command without a `Tx`.
    External,
    /// An attempt at a command with a `Tx`.
    Command,
    /// An event or a child.
    Wait,
    /// The function, which must await its recorded result.
    Deferred,
    /// A time on this clock.
    Timer(Clock),
    /// Its first attempt, for which it has no slot yet. Its `within` does not run meanwhile.
    Queued,
}

/// The steps that a function may hold. Whether it awaits them is for the caller to check.
#[derive(Debug, Default)]
pub(super) struct OpenSteps {
    /// The group, the time of a timer, and the step.
    entries: BTreeSet<(Group, i128, u32)>,
    /// The steps with a `within` that may have to be queued, until attempts are started the next time.
    pub(super) new_with_limit: Vec<u32>,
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
        self.entries.extend(entries(number, step));
        if step.plan.due.is_some() && attempt_group(step).is_some() {
            self.new_with_limit.push(number);
        }
    }

    pub(super) fn remove(&mut self, number: u32, step: &RecordedStep) {
        for entry in entries(number, step).chain([(Group::Queued, 0, number)]) {
            self.entries.remove(&entry);
        }
    }

    /// Stops the timer of a step that waits for its attempt, until the step is planned again.
    pub(super) fn queue(&mut self, number: u32, step: &RecordedStep) {
        if let Some(due) = step.plan.due.filter(|_| attempt_group(step).is_some()) {
            self.entries.remove(&(Group::Timer(due.clock()), due.signed_ms(), number));
            self.entries.insert((Group::Queued, 0, number));
        }
    }

    pub(super) fn is_queued(&self, number: u32) -> bool {
        self.entries.contains(&(Group::Queued, 0, number))
    }

    /// The steps of a group, by time and then by number.
    pub(super) fn steps(&self, group: Group) -> impl Iterator<Item = u32> {
        self.entries
            .range((group, i128::MIN, 0)..=(group, i128::MAX, u32::MAX))
            .map(|entry| entry.2)
    }
}

fn entries(number: u32, step: &RecordedStep) -> impl Iterator<Item = (Group, i128, u32)> {
    let groups = [
        attempt_group(step),
        step.plan.kind().is_wait().then_some(Group::Wait),
        step.deferred.is_some().then_some(Group::Deferred),
    ];
    let timer = step.plan.due.map(|due| (Group::Timer(due.clock()), due.signed_ms(), number));
    groups.into_iter().flatten().map(move |group| (group, 0, number)).chain(timer)
}

fn attempt_group(step: &RecordedStep) -> Option<Group> {
    match step.plan.kind() {
        _ if step.deferred.is_some() => None,
        StepKind::Command => Some(Group::Command),
        kind => kind.is_external().then_some(Group::External),
    }
}
