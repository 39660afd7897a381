//! Makes the waits of a `saga.next_all`, which form a *group*, take all their events or none.
//!
//! Suppose a group waits for `Paid` and `Packed`, and a read finds only `Paid`. That event is not recorded, so the
//! saga's cursor stays before it. If the group times out, a later wait finds it again.

use std::collections::BTreeMap;

use catga_core::Timestamp;
use catga_core::saga::{RequestId, StepResult};

use super::reading::Signal;
use super::{Signals, matcher_of};
use crate::sagas::replay::function::Function;

impl Signals {
    /// Removes the events of each group from `signals`, unless each open wait of the group has an event there.
    ///
    /// A complete group moves to the place and the time of its last event. So no timer and no other signal comes
    /// between its events.
    pub(super) fn hold_back_groups(&mut self, signals: &mut Vec<Signal>, function: &Function) {
        let mut groups = BTreeMap::<RequestId, Vec<Signal>>::new();
        for signal in std::mem::take(signals) {
            match group_of(Some(function), signal.step) {
                // A fault ends its group at once.
                Some(group) if time_of_event(&signal).is_some() => {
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
