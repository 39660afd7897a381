//! I12 for the schedules of handlers: no occurrence is lost or repeated, also if the schedule is changed.
//!
//! *Source.* The rules for `tx.schedule` in the manual. *Observed:* the events of each
//! [subscription](crate::workload::renewals). *When:* at the end, after the restart of all nodes, and after a restore.

use std::collections::{BTreeMap, BTreeSet};

use super::Invariant;
use crate::Violation;
use crate::workload::coverage::Case;
use crate::workload::history::Happened;
use crate::workload::renewals::TERM;
use crate::workload::world::World;

/// Checks that each subscription was renewed once in each second of its term. No job may still be pending.
pub(crate) fn check_occurrences(world: &World) -> Result<(), Violation> {
    let mut first_seconds = BTreeMap::new();
    let mut renewed = BTreeSet::new();
    let mut changes = 0;
    for what in world.history.lock().events() {
        let Happened::RenewalStepped(event) = what else { continue };
        let is_known = first_seconds.insert(event.number, event.first_second).is_some();
        let Some(second) = event.second else {
            changes += usize::from(is_known);
            continue;
        };
        if !renewed.insert((event.number, second)) {
            return Err(Invariant::Timers.broken(format!("{event:?} is repeated")));
        }
    }

    for (number, first) in first_seconds {
        world.oracle.known.lock().coverage.evaluated.count(Invariant::Timers);
        let lost = (first..first + TERM).find(|second| !renewed.contains(&(number, *second)));
        if let Some(lost) = lost {
            let what = format!("subscription {number} has lost the occurrence of second {lost}");
            return Err(Invariant::Timers.broken(what));
        }
    }
    world.count(Case::ChangedSchedule, changes);
    Ok(())
}
