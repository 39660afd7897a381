//! Tracks the waits that have received an event which the saga's function may then have dropped.
//!
//! Suppose a `join` waits for `Paid` and `Packed`. It receives `Paid`, and then loses a `select` to a timer, so the
//! function drops the `join`. `Paid` cannot be delivered again, since the dropped future may have used it. So the saga
//! pauses before it waits for `Paid` again.
//!
//! Whether an event was really dropped is decided by a trial replay, in `Function::has_dropped`. This file spares
//! most sagas that replay, by selecting the waits that are **in doubt**. A wait is in doubt if both of these hold, as
//! they do for each wait in a future that has lost a `select`:
//!
//! - Another step has **outlasted** the wait: that step was open when the event arrived, and ended only when a later
//!   result came. In the example, `Packed` outlasts `Paid`.
//! - Some later result has arrived, and it was a failure, or the function has then dropped a step. In the example, the
//!   timer fires, and the function drops `Packed`.
//!
//! A child saga that has replied counts as a wait too. Its command and input take the place of the event and stream.

use std::collections::BTreeMap;

use catga_vocabulary::payload_hash;
use catga_vocabulary::saga::StepRequest;

use crate::sagas::records::event::Plan;

/// The state from which the waits in doubt are computed. The history of a run updates it as it folds its events.
///
/// Time is measured in results. The **order** of a result is its index among all results of the run.
#[derive(Debug, Default)]
pub(crate) struct DroppedEvents {
    /// For each event type and stream (see [`key_of`]), the last wait that has received such an event. A new wait with
    /// the same key removes the entry.
    latest: BTreeMap<u64, CompletedWait>,
    /// The completed waits that no step has outlasted so far, as the orders of their results, ascending.
    not_outlasted: Vec<u32>,
    /// The order of the latest result at the time when the function last dropped a step.
    last_drop: Option<u32>,
    /// The waits that came into doubt under a release that only warned. They do not pause the saga.
    pub(crate) excused: Vec<u32>,
}

/// A wait that has received its event.
#[derive(Clone, Copy, Debug)]
struct CompletedWait {
    step: u32,
    /// The order of the wait's result.
    order: u32,
}

impl DroppedEvents {
    /// Notes a new wait.
    pub(crate) fn began(&mut self, wait: &Plan) {
        self.latest.remove(&key_of(&wait.operation, wait.digest));
    }

    /// Notes that the `wait` of `step` has received an event, as the result with this `order`.
    pub(crate) fn got(&mut self, step: u32, wait: &Plan, order: u32) {
        self.latest.insert(key_of(&wait.operation, wait.digest), CompletedWait { step, order });
        self.not_outlasted.push(order);
    }

    /// True if the end of a step may put a wait in doubt. Otherwise the caller need not call [`ended`](Self::ended).
    pub(crate) fn awaits_ends(&self) -> bool {
        !self.not_outlasted.is_empty()
    }

    /// Notes that a step has ended, and so has outlasted the waits that received their events while it was open.
    ///
    /// `from` is the order of the latest result when the step was planned, and `until` that of the latest result when
    /// it ended. The step has outlasted the waits whose orders lie strictly between the two.
    pub(crate) fn ended(&mut self, from: Option<u32>, until: Option<u32>) {
        let at_end = self.not_outlasted.pop_if(|order| Some(*order) == until);
        while self.not_outlasted.pop_if(|order| Some(*order) > from).is_some() {}
        if let Some(order) = at_end {
            self.not_outlasted.push(order);
        }
    }

    /// Notes that the function has dropped a step. The parameters are those of [`ended`](Self::ended).
    pub(crate) fn dropped(&mut self, from: Option<u32>, until: Option<u32>) {
        self.ended(from, until);
        self.last_drop = until;
    }

    /// Moves the waits that are in doubt to [`excused`](Self::excused).
    pub(crate) fn excuse_all(&mut self) {
        let in_doubt: Vec<_> = self.in_doubt().collect();
        self.latest.retain(|_, wait| !in_doubt.contains(&wait.step));
        self.excused.extend(in_doubt);
    }

    /// False if no wait is in doubt. It is cheaper than the exact answer.
    pub(crate) fn may_have_doubts(&self) -> bool {
        self.last_drop.is_some() && !self.latest.is_empty()
    }

    /// Finds the previous wait for the same event type and stream as the new `wait`, and returns its step if it is in
    /// doubt.
    pub(crate) fn repeated_by(&self, wait: &StepRequest) -> Option<u32> {
        let previous = self.latest.get(&key_of(wait.operation, wait.digest))?;
        self.is_in_doubt(previous).then_some(previous.step)
    }

    /// The steps of the waits that are in doubt, and that no later wait has repeated.
    pub(crate) fn in_doubt(&self) -> impl Iterator<Item = u32> {
        self.latest.values().filter(|wait| self.is_in_doubt(wait)).map(|wait| wait.step)
    }

    fn is_in_doubt(&self, wait: &CompletedWait) -> bool {
        let precedes_a_drop = Some(wait.order) < self.last_drop;
        precedes_a_drop && self.not_outlasted.binary_search(&wait.order).is_err()
    }
}

/// Identifies what a wait waits for. `operation` is the event's name, and `digest` the hash of the stream's name.
fn key_of(operation: &str, digest: u64) -> u64 {
    payload_hash(operation.as_bytes()) ^ digest
}
