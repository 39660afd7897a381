//! Checks that no node runs two attempts at the same step without a `Tx` at once. Attempts on two nodes may overlap.

use std::collections::BTreeMap;

use super::coverage::Case;
use super::world::World;
use crate::Invariant;

/// All attempts, by the id of their step.
pub(super) type Attempts = BTreeMap<u64, Vec<Begun>>;

pub(super) struct Begun {
    node: String,
    is_running: bool,
}

/// Runs until it is dropped, which a crash does too. That of a frozen node still runs.
pub(super) struct Attempt<'a> {
    world: &'a World,
    id: u64,
    index: usize,
}

impl<'a> Attempt<'a> {
    pub(super) fn begin(world: &'a World, id: u64, node: &str) -> Self {
        world.host.trace().note(format_args!("{node} begins an attempt at step {id}"));
        let mut attempts = world.attempts.lock();
        let all = attempts.entry(id).or_default();
        if all.iter().any(|begun| begun.is_running && begun.node == node) {
            let what = format!("{node} runs two attempts at step {id} at once");
            world.report(Invariant::ExactlyOnce.broken(what));
        }
        world.count(Case::MovedAttempt, all.last().is_some_and(|last| last.node != node).into());
        all.push(Begun { node: node.to_owned(), is_running: true });
        Self { world, id, index: all.len() - 1 }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.world.attempts.lock().entry(self.id).or_default()[self.index].is_running = false;
    }
}
