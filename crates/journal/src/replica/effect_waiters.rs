use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use catga_core::{MessageId, Offset};
use catga_engine::{Effect, IdempotencyKey};
use parking_lot::Mutex;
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
    /// By ticket, in order of arrival.
    by_ticket: BTreeMap<u64, EffectWaiter>,
    by_id: BTreeSet<(MessageId, u64)>,
    by_key: BTreeSet<(IdempotencyKey, u64)>,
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
        table.by_id.insert((id, ticket));
        if let Some(key) = key {
            table.by_key.insert((key.clone(), ticket));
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
        let mut tickets = table.of_id(effect.id);
        if let Some(key) = effect.key.as_ref().filter(|_| !table.by_key.is_empty()) {
            tickets.extend(table.of_key(key));
        }
        for ticket in tickets {
            // The same id or key with another payload is another command. Its caller learns that
            // from the verdict.
            if table.by_ticket.get(&ticket).is_some_and(|it| it.payload_hash == effect.payload_hash)
            {
                due.extend(table.remove(ticket));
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
        let known = table
            .by_ticket
            .iter()
            .filter_map(|(ticket, waiter)| offset_of(waiter).map(|offset| (*ticket, offset)));
        let known: Vec<_> = known.collect();
        let taken = known
            .into_iter()
            .filter_map(|(ticket, offset)| table.remove(ticket).map(|waiter| (waiter, offset)));
        let taken = taken.collect();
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
    fn of_id(&self, id: MessageId) -> Vec<u64> {
        self.by_id.range((id, 0)..=(id, u64::MAX)).map(|(_, ticket)| *ticket).collect()
    }

    fn of_key(&self, key: &IdempotencyKey) -> Vec<u64> {
        let all = (key.clone(), 0)..=(key.clone(), u64::MAX);
        self.by_key.range(all).map(|(_, ticket)| *ticket).collect()
    }

    fn remove(&mut self, ticket: u64) -> Option<EffectWaiter> {
        let waiter = self.by_ticket.remove(&ticket)?;
        self.by_id.remove(&(waiter.id, ticket));
        if let Some(key) = &waiter.key {
            self.by_key.remove(&(key.clone(), ticket));
        }
        Some(waiter)
    }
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
