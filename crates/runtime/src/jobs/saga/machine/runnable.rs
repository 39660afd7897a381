//! Chooses the steps that get an attempt now.

use catga_core::Due;

use super::Machine;
use super::open_steps::Group;
use crate::jobs::saga::event::{Plan, SagaChange};

/// The maximum number of a saga's steps that run at once. A step that waits for its retry does not count.
const PARALLEL_MAX: usize = 256;

impl Machine<'_> {
    /// The steps or the compensation for which an attempt is due. Commands with a `Tx` run one by one.
    pub(super) fn runnable(&self) -> impl Iterator<Item = u32> {
        let (history, record) = (&self.saga.history, &self.saga.record);
        let is_due = move |step: &u32| {
            !self.attempts.contains_key(step)
                && record.failures.get(step).is_none_or(|it| self.now.has_reached(it.next_attempt))
        };
        let steps = self.cancel.is_none().then(|| {
            let command = self.awaited_in(Group::Command).find(is_due);
            let taken = self.running().count() + usize::from(command.is_some());
            let external = self.awaited_in(Group::External).filter(is_due);
            command.into_iter().chain(external.take(PARALLEL_MAX.saturating_sub(taken)))
        });
        let compensation = history.next_compensation().filter(|_| record.block.is_none());
        steps.into_iter().flatten().chain(compensation.map(|(step, _)| step).filter(is_due))
    }

    /// The open steps of a group that the function awaits.
    pub(super) fn awaited_in(&self, group: Group) -> impl Iterator<Item = u32> {
        self.function.iter().flat_map(move |function| {
            self.open.steps(group).filter(move |step| function.awaits(*step))
        })
    }

    /// Stops the `within` of the new steps that got no slot, so that they do not time out before they begin.
    pub(super) fn queue_unstarted(&mut self, command: Option<u32>) {
        for step in std::mem::take(&mut self.open.new_with_limit) {
            let has_begun = command == Some(step)
                || self.attempts.contains_key(&step)
                || self.saga.record.failures.contains_key(&step);
            if !has_begun && self.function.as_ref().is_some_and(|function| function.awaits(step)) {
                self.open.queue(step, self.saga.history.step(step));
            }
        }
    }

    /// Lets the `within` of a queued step run from now.
    pub(super) fn dequeue(&mut self, step: u32) {
        if self.open.is_queued(step)
            && let Some((_, request)) = self.function.as_ref().and_then(|it| it.open.get(&step))
        {
            let plan = self.saga.history.step(step).plan.clone();
            let due =
                request.within.map(|within| self.now.time_of(Due::After(within))).or(plan.due);
            self.push(step, SagaChange::Planned(Box::new(Plan { due, ..plan })));
        }
    }
}
