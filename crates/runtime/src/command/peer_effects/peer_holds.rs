//! Keeps a [hold](crate::command::read_models::Holds) on the leader while a balanced follower runs a handler again.
//!
//! A work item or a subscriber stays on its follower after a conflict. Its turn there delays only the effects of that
//! node, so the leader delays those of all other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_engine::Effect;
use catga_vocabulary::{Condition, NodeName};
use parking_lot::Mutex;

use crate::command::read_models::{Hold, HoldNumber, Holds};

/// How long the leader waits for the next effect of the follower. It is short, since that effect may never come.
const HOLD_MAX: Duration = Duration::from_millis(500);

/// A follower, and a view that its handler has read.
type Key = (NodeName, Arc<str>);

/// The holds of followers, at most one for each view.
#[derive(Debug, Default)]
pub(super) struct PeerHolds(Mutex<BTreeMap<Key, Hold>>);

/// An effect of a follower that has a condition on a whole view. Dropping this ends its hold.
pub(super) struct GuardedEffect {
    key: Key,
    conditions: Vec<Condition>,
    /// `None` unless the follower's last effect for the view has conflicted.
    hold: Option<Hold>,
}

impl PeerHolds {
    /// Takes the hold that was kept for `effect`. Returns `None` if the effect has no condition on a whole view.
    pub(super) fn take(&self, from: &NodeName, effect: &Effect) -> Option<Box<GuardedEffect>> {
        let view = effect.conditions.iter().find_map(|condition| match condition {
            Condition::EventsQuiet { view, .. } => Some(view),
            _ => None,
        })?;
        let key = (from.clone(), Arc::clone(view));
        let hold = self.0.lock().remove(&key);
        Some(Box::new(GuardedEffect { key, conditions: effect.conditions.clone(), hold }))
    }

    /// Keeps a hold for the next effect of the follower, after `effect` has conflicted.
    pub(super) fn keep(&self, effect: GuardedEffect, holds: &Arc<Holds>) {
        let GuardedEffect { key, conditions, hold } = effect;
        let renewed = hold.filter(|hold| hold.renew(&conditions));
        let hold = renewed.unwrap_or_else(|| holds.begin(&conditions, HOLD_MAX));
        self.0.lock().insert(key, hold);
    }
}

impl GuardedEffect {
    pub(super) fn hold(&self) -> Option<HoldNumber> {
        self.hold.as_ref().map(|hold| hold.number)
    }
}
