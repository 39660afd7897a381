//! I2 and I20 for last failures: each records at most one failure event, and each such event gets exactly one
//! reaction. The event is certain once a subscriber wants it. Work that a reaction has caused records none.
//!
//! *Source.* The rules for `catga::failures` in the manual. *Observed:* the failure events, and the effects of the
//! [reacting subscriber](crate::workload::exports::reactions). *When:* at the end, after the restart of all nodes, and
//! after a restore. [`send_states`](super::send_states) looks for the event of each send that has failed.

use std::collections::{BTreeMap, BTreeSet};

use catga::Message;
use catga::failures::SendFailure;
use catga::history::Offset;

use super::Invariant;
use crate::Violation;
use crate::workload::coverage::Case;
use crate::workload::exports::reactions::{
    ANNOUNCE, Apologize, COMPLAINTS, Reacted, announce_attempts_max, export_of_send,
};
use crate::workload::features::Feature;
use crate::workload::history::{FailureEvent, Happened, History};
use crate::workload::world::World;

/// True if the failures of work that was ordered at `offset` must be recorded.
///
/// In a run with releases, only the second release reacts. Once its subscriber has run, the journal knows it, and a node
/// of the first release must record the events too.
pub(super) fn is_wanted(world: &World, offset: Offset) -> bool {
    let wanted_since = world.exports.lock().wanted_since;
    !world.has(Feature::Releases) || wanted_since.is_some_and(|since| since < offset)
}

/// Describes a failure event or a reaction that is due, and is not in the history.
pub(crate) fn missing_reaction(world: &World) -> Option<String> {
    let history = world.history.lock();
    let mut unannounced = BTreeSet::new();
    for (_, failure) in history.failures() {
        if let FailureEvent::Delivery(failed) = failure
            && failed.subscriber == ANNOUNCE
        {
            unannounced.insert(failed.position.offset);
        }
    }
    for (offset, order) in history.orders() {
        if order.export.is_secret && is_wanted(world, offset) && !unannounced.contains(&offset) {
            return Some(format!("`announce` has recorded no failure for {order:?}"));
        }
    }

    let mut counts = counts_by_failure(&history).into_iter();
    let (failure, _) = counts.find(|(_, counts)| counts.reactions < counts.events)?;
    Some(format!("`amends` has not reacted to {failure}"))
}

/// Checks that the history has no failure event and no reaction too many.
pub(crate) fn check_failures(world: &World) -> Result<(), Violation> {
    let history = world.history.lock();
    let broken = |what: String| Err(Invariant::ExactlyOnce.broken(what));
    let counts = counts_by_failure(&history);
    for (failure, Counts { events, reactions }) in &counts {
        world.oracle.known.lock().coverage.evaluated.count(Invariant::ExactlyOnce);
        if reactions > events {
            return broken(format!("{failure} has {events} events and {reactions} reactions"));
        }
    }

    for (_, failure) in history.failures() {
        if is_caused_by_reaction(failure) {
            return broken(format!("a reaction has led to {failure:?}"));
        }
        if let FailureEvent::Send(failed) = failure
            && export_of_send(&failed.name).is_none()
        {
            continue;
        }
        if counts[&failure.id()].events > 1 {
            return broken(format!("{failure:?} is recorded twice"));
        }
        let case = match failure {
            FailureEvent::Delivery(failed) if failed.subscriber != ANNOUNCE => continue,
            FailureEvent::Delivery(failed) if failed.attempts > announce_attempts_max(world) => {
                return Err(Invariant::Deliveries.broken(format!("{failed:?} exceeds its policy")));
            }
            FailureEvent::Delivery(_) => Case::ReactionToDelivery,
            FailureEvent::Send(failed) => match failed.reason {
                SendFailure::Rejected => Case::ReactionToRejection,
                SendFailure::Expired => Case::ReactionToExpiry,
                _ => Case::ReactionToDeadSend,
            },
        };
        world.count(case, 1);
    }
    Ok(())
}

fn is_caused_by_reaction(failure: &FailureEvent) -> bool {
    match failure {
        FailureEvent::Delivery(failed) => {
            failed.subscriber == COMPLAINTS || failed.event == Reacted::NAME
        }
        FailureEvent::Send(failed) => failed.is::<Apologize>(),
    }
}

/// How often the history has one failure.
#[derive(Default)]
struct Counts {
    events: usize,
    reactions: usize,
}

fn counts_by_failure(history: &History) -> BTreeMap<String, Counts> {
    let mut counts = BTreeMap::<String, Counts>::new();
    for (_, failure) in history.failures() {
        counts.entry(failure.id()).or_default().events += 1;
    }
    for what in history.events() {
        if let Happened::Reacted(reacted) = what {
            counts.entry(reacted.failure.clone()).or_default().reactions += 1;
        }
    }
    counts
}
