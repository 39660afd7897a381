//! Notes the waits whose events a function may have dropped, as in a `join` that loses a `select`.
//!
//! Such an event cannot be delivered again, since the dropped future may have used it. A wait is in doubt if another
//! step has outlasted it, and the function has dropped a step afterwards. That holds for each wait in a future that has
//! lost, and spares most sagas the trial which decides. A child that has replied counts as a wait, by its command and input.

use catga_core::payload_hash;
use catga_core::sorted::VecMap;

use crate::sagas::records::event::Plan;

/// A part of the fold of a run. Times are the orders of results.
#[derive(Debug, Default)]
pub(crate) struct DroppedEvents {
    /// For each type and stream, the wait that has got the last event and its time, until another wait begins.
    latest: VecMap<u64, (u32, u32)>,
    /// The times of the events that no step is known to have outlasted, ascending.
    not_outlasted: Vec<u32>,
    /// The result upon which the function has last dropped a step.
    last_drop: Option<u32>,
}

impl DroppedEvents {
    /// Notes a new wait.
    pub(crate) fn began(&mut self, wait: &Plan) {
        self.latest.remove(&key_of(wait));
    }

    /// Notes that the wait `number` has got an event.
    pub(crate) fn got(&mut self, number: u32, wait: &Plan, at: u32) {
        self.latest.insert(key_of(wait), (number, at));
        self.not_outlasted.push(at);
    }

    /// True if the end of a step may put a wait in doubt.
    pub(crate) fn awaits_ends(&self) -> bool {
        !self.not_outlasted.is_empty()
    }

    /// Notes that a step which began upon the result `from` has ended with the latest result `until`.
    pub(crate) fn ended(&mut self, from: Option<u32>, until: Option<u32>) {
        let latest = self.not_outlasted.pop_if(|at| Some(*at) == until);
        while self.not_outlasted.pop_if(|at| Some(*at) > from).is_some() {}
        self.not_outlasted.extend(latest);
    }

    /// The same for a step that the function has dropped.
    pub(crate) fn dropped(&mut self, from: Option<u32>, until: Option<u32>) {
        self.ended(from, until);
        self.last_drop = until;
    }

    /// The wait in doubt that the new `wait` repeats.
    pub(crate) fn repeated_by(&self, wait: &Plan) -> Option<u32> {
        self.doubted(*self.latest.get(&key_of(wait))?)
    }

    pub(crate) fn in_doubt(&self) -> impl Iterator<Item = u32> {
        self.latest.values().filter_map(|wait| self.doubted(*wait))
    }

    fn doubted(&self, (number, at): (u32, u32)) -> Option<u32> {
        (Some(at) < self.last_drop && self.not_outlasted.binary_search(&at).is_err())
            .then_some(number)
    }
}

/// The digest of a wait is the hash of its stream.
fn key_of(wait: &Plan) -> u64 {
    payload_hash(wait.operation.as_bytes()) ^ wait.digest
}
