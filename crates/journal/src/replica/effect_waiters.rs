use std::collections::hash_map::Entry;
use std::future::pending;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use catga_engine::{Effect, FixedMap, FixedState, IdempotencyKey};
use catga_vocabulary::{MessageId, Offset};
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::oneshot;

use crate::Counted;
use crate::failpoints::Failpoint;

/// Calls that wait until the effect of a command counts here, whichever node proposed it.
///
/// Bounded by the number of calls in flight on the node.
#[derive(Debug, Default)]
pub(super) struct EffectWaiters {
    /// The number of waiters. A waiter is counted before it looks the command up under the state's
    /// lock, and the applier reads this while it holds that lock: one of the two sees the other.
    count: AtomicUsize,
    table: Mutex<WaiterTable>,
}

#[derive(Debug, Default)]
struct WaiterTable {
    by_ticket: FixedMap<u64, EffectWaiter>,
    /// The tickets for the hash of an id or a key, in order of arrival.
    by_hash: FixedMap<u64, SmallVec<u64, 2>>,
    last: u64,
}

#[derive(Debug)]
pub(super) struct EffectWaiter {
    pub(super) id: MessageId,
    pub(super) key: Option<IdempotencyKey>,
    pub(super) payload_hash: u64,
    counted: oneshot::Sender<Offset>,
}

/// Removes a waiter when its call is dropped.
struct WaiterGuard {
    effect_waiters: Arc<EffectWaiters>,
    ticket: u64,
}

impl EffectWaiters {
    /// Registers a waiter. The caller must then check whether the command has counted already.
    pub(super) fn register(
        self: &Arc<Self>,
        id: MessageId,
        key: Option<&IdempotencyKey>,
        payload_hash: u64,
    ) -> Counted {
        let (counted, offset) = oneshot::channel();
        let mut table = self.table.lock();
        table.last += 1;
        let ticket = table.last;
        for hash in hashes(id, key) {
            table.by_hash.entry(hash).or_default().push(ticket);
        }
        table
            .by_ticket
            .insert(ticket, EffectWaiter { id, key: key.cloned(), payload_hash, counted });
        self.count.store(table.by_ticket.len(), Ordering::Release);
        drop(table);
        let guard = WaiterGuard { effect_waiters: Arc::clone(self), ticket };
        Counted::new(async move {
            let _guard = guard;
            match offset.await {
                Ok(offset) => offset,
                Err(_) => pending().await,
            }
        })
    }

    pub(super) fn len(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// Lock-free, since the applier calls it for every entry.
    pub(super) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    pub(super) fn take(&self, effect: &Effect) -> Vec<EffectWaiter> {
        let mut table = self.table.lock();
        let mut due = Vec::new();
        // The same id or key with another payload is another command. Its caller learns that
        // from the verdict.
        let is_due = |waiter: &EffectWaiter| {
            waiter.payload_hash == effect.payload_hash
                && (waiter.id == effect.id || (waiter.key.is_some() && waiter.key == effect.key))
        };
        for hash in hashes(effect.id, effect.key.as_ref()) {
            let Some(tickets) = table.by_hash.get(&hash) else { continue };
            for ticket in tickets.clone() {
                if table.by_ticket.get(&ticket).is_some_and(is_due) {
                    due.extend(table.remove(ticket));
                }
            }
        }
        self.count.store(table.by_ticket.len(), Ordering::Release);
        due
    }

    /// After a snapshot was installed: takes the waiters for effects that it contains, with their
    /// offsets.
    pub(super) fn take_known(
        &self,
        offset_of: impl Fn(&EffectWaiter) -> Option<Offset>,
    ) -> Vec<(EffectWaiter, Offset)> {
        let mut table = self.table.lock();
        let mut tickets = table.by_ticket.keys().copied().collect::<Vec<_>>();
        let mut taken = Vec::new();
        tickets.sort_unstable();
        for ticket in tickets {
            if let Some(offset) = offset_of(&table.by_ticket[&ticket])
                && let Some(waiter) = table.remove(ticket)
            {
                taken.push((waiter, offset));
            }
        }
        self.count.store(table.by_ticket.len(), Ordering::Release);
        taken
    }

    fn forget(&self, ticket: u64) {
        let mut table = self.table.lock();
        table.remove(ticket);
        self.count.store(table.by_ticket.len(), Ordering::Release);
    }
}

impl WaiterTable {
    fn remove(&mut self, ticket: u64) -> Option<EffectWaiter> {
        let waiter = self.by_ticket.remove(&ticket)?;
        for hash in hashes(waiter.id, waiter.key.as_ref()) {
            if let Entry::Occupied(mut tickets) = self.by_hash.entry(hash) {
                tickets.get_mut().retain(|other| *other != ticket);
                if tickets.get().is_empty() {
                    tickets.remove();
                }
            }
        }
        Some(waiter)
    }
}

fn hashes(id: MessageId, key: Option<&IdempotencyKey>) -> impl Iterator<Item = u64> {
    std::iter::once(FixedState.hash_one(id)).chain(key.map(|key| FixedState.hash_one(key)))
}

impl EffectWaiter {
    /// Completes the wait: the command has counted at `offset`.
    pub(super) fn complete(self, offset: Offset) {
        // The receiver is gone if the call was dropped.
        let _ = self.counted.send(offset);
    }
}

impl Drop for WaiterGuard {
    fn drop(&mut self) {
        if Failpoint::WaitKept.is_active() {
            return;
        }
        self.effect_waiters.forget(self.ticket);
    }
}
