use std::collections::BTreeMap;
use std::sync::Arc;

use catga_engine::{IdempotencyKey, KeyHead, MemoryState, RememberedKeys, State};
use catga_vocabulary::Offset;

/// The maximum number of expired keys that one entry removes, to bound its cost. An entry adds at most as many keys.
const REMOVED_PER_ENTRY: usize = 256;

/// The idempotency keys of a replica in memory, in the order in which they expire. On disk, merges of the index remove
/// expired keys.
#[derive(Debug, Default)]
pub(super) struct KeyExpiry(BTreeMap<(u64, Offset), Arc<IdempotencyKey>>);

impl KeyExpiry {
    pub(super) fn of(state: &MemoryState) -> Self {
        let mut keys = BTreeMap::new();
        for (key, head) in state.keys() {
            keys.insert(order(head), Arc::clone(key));
        }
        Self(keys)
    }

    /// Adds a key that is about to be put into `state`, in place of an expired one there.
    pub(super) fn add(&mut self, state: &MemoryState, key: &Arc<IdempotencyKey>, head: &KeyHead) {
        if let Some(expired) = state.get_key(key) {
            self.0.remove(&order(&expired));
        }
        self.0.insert(order(head), Arc::clone(key));
    }

    /// Removes some keys from `state` that have expired at `time_ms`.
    pub(super) fn expire(&mut self, state: &mut MemoryState, time_ms: u64) {
        for _ in 0..REMOVED_PER_ENTRY {
            match self.0.first_entry() {
                Some(first) if first.key().0 <= time_ms => state.remove_key(&first.remove()),
                _ => break,
            }
        }
    }

    /// Adds the key counts as of `time_ms` to `others`. Counts at most as many expired keys as the next entry removes.
    pub(super) fn count(&self, time_ms: u64, others: RememberedKeys) -> RememberedKeys {
        let Some(((next_ms, _), _)) = self.0.first_key_value() else { return others };
        let expired = self.0.keys().take_while(|(expires_ms, _)| *expires_ms <= time_ms);
        let others_ms = if others.count > 0 { others.next_expiry_ms } else { u64::MAX };
        RememberedKeys {
            count: others.count + self.0.len(),
            expired: others.expired + expired.take(REMOVED_PER_ENTRY).count(),
            next_expiry_ms: next_ms.saturating_sub(time_ms).min(others_ms),
        }
    }
}

fn order(head: &KeyHead) -> (u64, Offset) {
    (head.expires_ms, head.offset)
}
