//! Keeps a [shield](crate::command::read_models::Shields) on the leader while a balanced follower runs a handler again.
//!
//! A work item or a subscriber stays on its follower after a conflict. Its turn there delays only the effects of that
//! node, so the leader delays those of all other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_engine::Effect;
use catga_vocabulary::{Condition, NodeName};
use parking_lot::Mutex;

use crate::command::read_models::{Shield, ShieldNumber, Shields};

/// How long the leader waits for the next effect of the follower. It is short, since that effect may never come.
const SHIELD_MAX: Duration = Duration::from_millis(500);

/// A follower, and a view that its handler has read.
type Key = (NodeName, Arc<str>);

/// The shields of followers, at most one for each view.
#[derive(Debug, Default)]
pub(super) struct PeerShields(Mutex<BTreeMap<Key, Shield>>);

/// An effect of a follower that has a condition on a whole view. Dropping this ends its shield.
pub(super) struct GuardedEffect {
    key: Key,
    conditions: Vec<Condition>,
    /// `None` unless the follower's last effect for the view has conflicted.
    shield: Option<Shield>,
}

impl PeerShields {
    /// Takes the shield that was kept for `effect`. Returns `None` if the effect has no condition on a whole view.
    pub(super) fn take(&self, from: &NodeName, effect: &Effect) -> Option<Box<GuardedEffect>> {
        let view = effect.conditions.iter().find_map(|condition| match condition {
            Condition::EventsQuiet { view, .. } => Some(view),
            _ => None,
        })?;
        let key = (from.clone(), Arc::clone(view));
        let shield = self.0.lock().remove(&key);
        Some(Box::new(GuardedEffect { key, conditions: effect.conditions.clone(), shield }))
    }

    /// Keeps a shield for the next effect of the follower, after `effect` has conflicted.
    pub(super) fn keep(&self, effect: GuardedEffect, shields: &Arc<Shields>) {
        let GuardedEffect { key, conditions, shield } = effect;
        let renewed = shield.filter(|shield| shield.renew(&conditions));
        let shield = renewed.unwrap_or_else(|| shields.begin(&conditions, SHIELD_MAX));
        self.0.lock().insert(key, shield);
    }
}

impl GuardedEffect {
    pub(super) fn shield(&self) -> Option<ShieldNumber> {
        self.shield.as_ref().map(|shield| shield.number)
    }
}
