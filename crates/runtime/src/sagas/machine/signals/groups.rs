//! Makes the waits of a `saga.next_all`, which form a *group*, take all their events or none.
//!
//! Suppose a group waits for `Paid` and `Packed`, and a read finds only `Paid`. That event is not recorded, so the
//! saga's cursor stays before it. If the group times out, a later wait finds it again.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use catga_vocabulary::Timestamp;
use catga_vocabulary::saga::{RequestId, StepResult};

use super::reading::Signal;
use super::{Signals, matcher_of};
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::replay::function::Function;

impl Signals {
    /// Removes the events of each group from `signals`, unless each open wait of the group has an event there.
    ///
    /// A complete group moves to the place and the time of its last event. So no timer and no other signal comes
    /// between its events.
    pub(super) fn hold_back_groups(&mut self, signals: &mut Vec<Signal>, function: &Function) {
        let mut groups = BTreeMap::<RequestId, Vec<Signal>>::new();
        for signal in std::mem::take(signals) {
            match (group_of(Some(function), signal.step), time_of_event(&signal)) {
                // A fault ends its group at once.
                (Some(group), Some(time)) => {
                    self.group_arrivals.insert(signal.step, time);
                    groups.entry(group).or_default().push(signal);
                }
                _ => signals.push(signal),
            }
        }

        for (group, events) in groups {
            let is_in_group = |step: &&u32| group_of(Some(function), **step) == Some(group);
            if function.open.keys().filter(is_in_group).count() > events.len() {
                continue;
            }
            let places = events.iter().map(|event| (event.offset, event.index));
            let Some((offset, index)) = places.max() else { continue };
            let Some(time) = events.iter().filter_map(time_of_event).max() else { continue };
            for event in events {
                self.times.insert(event.step, time);
                signals.push(Signal { offset, index, ..event });
            }
        }
    }

    /// The step that gets the fault when the time limit of `step` has passed. In a group, that is the first wait which
    /// has no event, or else the one whose event came last. Any other step gets the fault itself.
    pub(in crate::sagas::machine) fn overdue_step(
        &self,
        step: u32,
        history: &RunHistory,
        function: &Function,
    ) -> u32 {
        let Some(group) = group_of(Some(function), step) else { return step };
        let due = history.step(step).plan.due;
        let expires_too = |other: &u32| {
            group_of(Some(function), *other) == Some(group) && history.step(*other).plan.due == due
        };
        let waits = function.open.keys().copied().filter(expires_too);
        let overdue = waits.min_by_key(|wait| self.group_arrivals.get(wait).copied().map(Reverse));
        overdue.unwrap_or(step)
    }
}

/// The group of the open wait `step`, if it has one.
pub(super) fn group_of(function: Option<&Function>, step: u32) -> Option<RequestId> {
    matcher_of(function, step)?.group
}

/// The number of the sorted `signals` that precede the first *rival*: a group or a single wait that has found an event
/// which an earlier one takes. A rival must search again afterwards.
pub(super) fn count_before_rival(signals: &[Signal], function: Option<&Function>) -> usize {
    let mut takers = BTreeMap::new();
    for (count, signal) in signals.iter().enumerate() {
        let Ok(StepResult::Event(event)) = &signal.result else { continue };
        let group = group_of(function, signal.step);
        let place = (event.meta.position.offset, event.meta.index);
        if *takers.entry(place).or_insert(group) != group {
            let is_in_group =
                |other: &Signal| group.is_some() && group_of(function, other.step) == group;
            return signals.iter().position(is_in_group).unwrap_or(count);
        }
    }
    signals.len()
}

/// `None` if the signal is no event.
fn time_of_event(signal: &Signal) -> Option<Timestamp> {
    match &signal.result {
        Ok(StepResult::Event(event)) => Some(event.meta.at),
        _ => None,
    }
}
