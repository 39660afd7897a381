//! I2 and I18 for jobs that end badly: no job vanishes, and a follow-up runs exactly once.
//!
//! *Source.* The rules for `or_else` and for dead letters in the manual. *Observed:* the events of each
//! [charge](crate::workload::charges). *When:* at the end, after the restart of all nodes, and after a restore.

use std::collections::BTreeMap;

use super::Invariant;
use crate::Violation;
use crate::workload::charges::ChargeStep;
use crate::workload::coverage::Case;
use crate::workload::history::Happened;
use crate::workload::world::World;

/// Describes a charge that has no end in the history.
pub(crate) fn missing_end_of_charge(world: &World) -> Option<String> {
    let (number, _) = ends_by_charge(world).into_iter().find(|(_, ends)| ends.is_empty())?;
    Some(format!("charge {number} has no booking, no follow-up and no dead letter"))
}

/// Checks that no charge has ended twice.
pub(crate) fn check_follow_ups(world: &World) -> Result<(), Violation> {
    for (number, mut ends) in ends_by_charge(world) {
        world.oracle.known.lock().coverage.evaluated.count(Invariant::ExactlyOnce);
        // The operator repeats a request that has got no answer.
        ends.dedup_by(|next, former| next == former && *next == ChargeStep::WrittenOff);
        if ends.len() > 1 {
            return Err(Invariant::ExactlyOnce.broken(format!("charge {number} ends by {ends:?}")));
        }
        world.count(Case::FollowUp, usize::from(ends == [ChargeStep::MarkedFailed]));
    }
    Ok(())
}

/// The steps that follow the order of each charge.
fn ends_by_charge(world: &World) -> BTreeMap<u64, Vec<ChargeStep>> {
    let mut ends = BTreeMap::<u64, Vec<ChargeStep>>::new();
    for what in world.history.lock().events() {
        let Happened::ChargeStepped(event) = what else { continue };
        let steps = ends.entry(event.number).or_default();
        if event.step != ChargeStep::Ordered {
            steps.push(event.step);
        }
    }
    ends
}
