use std::sync::Arc;

use catga_vocabulary::{MessageId, Offset};

use crate::chunked::ChunkedQueue;
use crate::sharded::ShardedMap;
use crate::{IdempotencyKey, Limits, RememberedKeys};

/// The maximum number of expired keys that one entry removes, to bound its cost. Lookups ignore the remaining ones.
const PURGED_PER_ENTRY: usize = 256;

/// The command that a key belongs to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyAlias {
    pub(crate) id: MessageId,
    pub(crate) offset: Offset,
    pub(crate) payload_hash: u64,
    /// The journal time at which it was recorded.
    pub(crate) since_ms: u64,
}

/// The idempotency keys that engine versions before [`KEYS_IN_STATE`](crate::KEYS_IN_STATE) have recorded. Each
/// checkpoint contains all of these keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    aliases: ShardedMap<Arc<IdempotencyKey>, KeyAlias>,
    /// Sorted by the time of recording, and so by expiry. A key that was recorded again after it had expired is
    /// here twice; its alias has the valid time.
    queue: ChunkedQueue<(u64, Arc<IdempotencyKey>)>,
}

impl Keys {
    /// The alias of the key, unless it has expired.
    pub(crate) fn find(
        &self,
        key: &IdempotencyKey,
        time_ms: u64,
        limits: &Limits,
    ) -> Option<&KeyAlias> {
        let alias = self.aliases.get(key)?;
        (!is_expired(alias.since_ms, time_ms, limits)).then_some(alias)
    }

    /// Removes some expired keys.
    pub(crate) fn purge(&mut self, time_ms: u64, limits: &Limits) {
        for _ in 0..PURGED_PER_ENTRY {
            if !self.queue.front().is_some_and(|(since, _)| is_expired(*since, time_ms, limits)) {
                break;
            }
            if let Some((since_ms, key)) = self.queue.pop_front()
                && self.aliases.get(&*key).is_some_and(|alias| alias.since_ms == since_ms)
            {
                self.aliases.remove(&*key);
            }
        }
    }

    /// Counts all keys, and the keys that have expired by `time_ms`.
    pub(crate) fn remembered(&self, time_ms: u64, limits: &Limits) -> RememberedKeys {
        let has_expired = |(since_ms, _): &(u64, _)| is_expired(*since_ms, time_ms, limits);
        let next_expiry_ms = self.queue.front().map_or(0, |(since_ms, _)| {
            since_ms.saturating_add(limits.key_retention_ms).saturating_sub(time_ms)
        });
        RememberedKeys {
            count: self.len(),
            expired: self.queue.count_while(has_expired),
            next_expiry_ms,
        }
    }

    /// Records an alias. Returns false if it replaces an expired one.
    pub(crate) fn record(&mut self, key: Arc<IdempotencyKey>, alias: KeyAlias) -> bool {
        self.queue.push_back((alias.since_ms, Arc::clone(&key)));
        self.aliases.put(&key, alias)
    }

    /// The number of keys, including expired ones that are not removed yet.
    pub(crate) fn len(&self) -> usize {
        self.aliases.len()
    }

    /// The remembered keys, oldest first.
    pub(crate) fn iter(
        &self,
        time_ms: u64,
        limits: &Limits,
    ) -> impl Iterator<Item = (&IdempotencyKey, &KeyAlias)> {
        self.queue.iter().filter_map(move |(since_ms, key)| {
            let alias = self.find(key, time_ms, limits)?;
            (alias.since_ms == *since_ms).then_some((&**key, alias))
        })
    }
}

fn is_expired(since_ms: u64, time_ms: u64, limits: &Limits) -> bool {
    time_ms.saturating_sub(since_ms) >= limits.key_retention_ms
}
