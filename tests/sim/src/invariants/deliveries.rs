//! I20: each subscriber and each outbox gets every event at least once, and those of one stream in their order. A
//! subscriber with a `Tx` records its effect exactly once.
//!
//! *Source.* The guarantees of the subscribers and bridges in the manual. *Observed:* the mails, the caches of the
//! nodes, the topic of the outbox and the events of the tally. *When:* at the end.

use std::collections::{BTreeMap, BTreeSet};

use super::Invariant;
use crate::workload::history::{Happened, History};
use crate::{Coverage, Violation};

/// Returns the token of a change that is not among the `delivered` ones, unless it `is_excused`.
pub(crate) fn missing_delivery(
    history: &History,
    delivered: &[u64],
    is_excused: impl Fn(u64) -> bool,
) -> Option<u64> {
    let delivered: BTreeSet<_> = delivered.iter().collect();
    let mut tokens = history.changes().map(|changed| changed.token);
    tokens.find(|token| !delivered.contains(token) && !is_excused(*token))
}

/// Returns the token of a payment that the second release has recorded, and that is not among the `receipts` of its
/// new subscriber.
pub(crate) fn missing_receipt(history: &History, receipts: &BTreeSet<u64>) -> Option<u64> {
    history.events().find_map(|what| match what {
        Happened::Paid { token, is_upcast: false, .. } if !receipts.contains(token) => Some(*token),
        _ => None,
    })
}

/// Checks that each delivery to `reader` has an event. The first ones are in the order of each stream, and
/// there is no other one unless it `may_repeat`.
pub(crate) fn check_delivery_order(
    history: &History,
    (reader, delivered): (&str, &[u64]),
    may_repeat: bool,
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    let places = history.changes().enumerate().map(|(place, it)| (it.token, (it.account, place)));
    let places: BTreeMap<_, _> = places.collect();
    let (mut seen, mut last_places) = (BTreeSet::new(), BTreeMap::new());
    for token in delivered {
        coverage.evaluated.count(Invariant::Deliveries);
        let broken = |why| Err(Invariant::Deliveries.broken(format!("{reader} got {token} {why}")));
        let Some(&(account, place)) = places.get(token) else { return broken("without an event") };
        match seen.insert(token) {
            true if last_places.insert(account, place) > Some(place) => {
                return broken("too late");
            }
            false if !may_repeat => return broken("twice"),
            _ => {}
        }
    }
    Ok(())
}
