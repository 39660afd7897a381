//! Chooses the steps that get an attempt now.

use std::collections::BTreeSet;

use catga_core::Due;

use super::Machine;
use crate::command::catalog::Handler;
use crate::jobs::saga::event::{Plan, SagaChange, StepKind};

/// The maximum number of a saga's steps that run at once. A step that waits for its retry does not count.
pub(super) const PARALLEL_MAX: usize = 256;

impl Machine {
    /// The steps or the compensation for which an attempt is due. Commands with a `Tx` run one by one.
    pub(super) fn runnable(&self) -> impl Iterator<Item = u32> {
        let (history, record) = (&self.saga.history, &self.saga.record);
        let is_due = move |step: &u32| {
            !self.attempts.contains_key(step)
                && self
                    .saga
                    .failures
                    .get(*step)
                    .is_none_or(|it| self.now.has_reached(it.next_attempt))
        };
        let (first, free) = if self.function.is_some() && self.cancel.is_none() {
            let command = self.awaited_in(&self.open.commands).find(is_due);
            let taken = self.running().count() + usize::from(command.is_some());
            (command, PARALLEL_MAX.saturating_sub(taken))
        } else {
            let compensation = history.next_compensation().filter(|_| record.block.is_none());
            let is_local = |step: &u32| !history.step(*step).has_remote_compensation();
            (compensation.map(|(step, _)| step).filter(is_local).filter(is_due), 0)
        };
        first.into_iter().chain(self.awaited_in(&self.open.external).filter(is_due).take(free))
    }

    /// The open steps of a group that the function awaits.
    pub(super) fn awaited_in(&self, group: &BTreeSet<u32>) -> impl Iterator<Item = u32> {
        let function = self.function.as_deref();
        let steps = group.iter().copied().take_while(move |_| function.is_some());
        steps.filter(move |step| function.is_some_and(|function| function.awaits(*step)))
    }

    /// True if a new step may have to wait for its first attempt: behind other steps, or for the next owner.
    pub(super) fn may_be_queued(&self, kind: StepKind, operation: &str) -> bool {
        let is_imported = || {
            self.agenda
                .catalog
                .get(operation)
                .is_ok_and(|it| matches!(it.handler, Handler::Imported(_)))
        };
        let is_crowded = match kind {
            StepKind::Command if is_imported() => self.saga.history.unsettled.len() >= PARALLEL_MAX,
            StepKind::Command => !self.open.commands.is_empty() || !self.open.retries.is_empty(),
            // A command may take one of the slots.
            _ if kind.is_external() => {
                self.open.external.len() + self.open.retries.len() + 1 >= PARALLEL_MAX
            }
            _ => return false,
        };
        is_crowded || self.agenda.is_draining()
    }

    /// Lets the `within` of a queued step run from now.
    pub(super) fn dequeue(&mut self, step: u32) {
        let plan = &self.saga.history.step(step).plan;
        if plan.is_queued
            && let Some((_, request)) = self.function.as_ref().and_then(|it| it.open.get(&step))
        {
            let due =
                request.within.map(|within| self.now.time_of(Due::After(within))).or(plan.due);
            let plan = Plan { due, is_queued: false, ..plan.clone() };
            self.push(step, SagaChange::Planned(Box::new(plan)));
        }
    }
}
