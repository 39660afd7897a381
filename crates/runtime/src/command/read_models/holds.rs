//! Delays the effects that would break the conditions of a handler which runs again.
//!
//! Suppose that a handler counts the bookings, while other commands cancel bookings without reading anything. Nothing
//! makes those commands queue, so under load one of them would come between each count and its commit. The handler
//! therefore begins a *hold* on its conditions. An effect that would break one of them is proposed only after the hold.
//!
//! An effect that has a hold of its own waits only for older holds, so holds cannot wait for each other. Correctness
//! depends only on the conditions: an effect that passes a hold merely causes another run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::{Condition, NewEvent, TxReads};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use crate::base::context::NodeContext;

/// The holds of a node. Each belongs to a command, a delivery or a peer, whose limits also bound their number.
#[derive(Debug)]
pub(crate) struct Holds {
    node: Arc<NodeContext>,
    /// True if `table` has a hold. Each effect reads this, and only then takes the lock.
    is_any: AtomicBool,
    table: Mutex<HoldTable>,
}

#[derive(Debug, Default)]
struct HoldTable {
    next_number: u64,
    open: BTreeMap<HoldNumber, OpenHold>,
}

/// Orders the holds by their age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HoldNumber(u64);

#[derive(Debug)]
struct OpenHold {
    conditions: Vec<Condition>,
    /// The hold lapses at this time, since its handler may be slow, or no longer be polled.
    until: Duration,
    ended: Arc<SetOnce<()>>,
}

/// One hold. Dropping it lets the delayed effects go on.
#[derive(Debug)]
pub(crate) struct Hold {
    holds: Arc<Holds>,
    pub(crate) number: HoldNumber,
    /// How long it lasts after each renewal.
    lasts: Duration,
}

impl Holds {
    pub(crate) fn new(node: Arc<NodeContext>) -> Self {
        Self { node, is_any: AtomicBool::new(false), table: Mutex::default() }
    }

    /// False if no effect needs to wait.
    #[inline]
    pub(crate) fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Relaxed)
    }

    /// Begins a hold on `conditions`, which lapses after `lasts`.
    pub(crate) fn begin(self: &Arc<Self>, conditions: &[Condition], lasts: Duration) -> Hold {
        let open = OpenHold {
            conditions: conditions.to_vec(),
            until: self.node.host.now().saturating_add(lasts),
            ended: Arc::new(SetOnce::new()),
        };
        let mut table = self.table.lock();
        let number = HoldNumber(table.next_number);
        table.next_number += 1;
        table.open.insert(number, open);
        self.is_any.store(true, Ordering::Relaxed);
        Hold { holds: Arc::clone(self), number, lasts }
    }

    /// Returns the wait of an effect with `events`; `None` if it may be proposed at once. `own` is the hold of that
    /// effect. The wait ends at `deadline` at the latest.
    ///
    /// It covers only the present holds, so that a series of them cannot delay the effect for long.
    #[inline]
    pub(crate) fn wait<'a>(
        &'a self,
        events: &[NewEvent],
        own: Option<HoldNumber>,
        deadline: Duration,
    ) -> Option<BoxFuture<'a, ()>> {
        if self.is_any() { self.wait_for_present(events, own, deadline) } else { None }
    }

    #[cold]
    fn wait_for_present<'a>(
        &'a self,
        events: &[NewEvent],
        own: Option<HoldNumber>,
        deadline: Duration,
    ) -> Option<BoxFuture<'a, ()>> {
        // A handler with a `Tx` awaits this effect, and may have the hold itself.
        if TxReads::are_collected() {
            return None;
        }

        let now = self.node.host.now();
        let mut table = self.table.lock();
        table.open.retain(|_, hold| hold.until > now);
        self.is_any.store(!table.open.is_empty(), Ordering::Relaxed);

        let mut ends = Vec::new();
        for (number, hold) in &table.open {
            let is_older = own.is_none_or(|own| *number < own);
            if is_older && events.iter().any(|event| hold.delays(event)) {
                ends.push((hold.until.min(deadline), Arc::clone(&hold.ended)));
            }
        }
        drop(table);

        if ends.is_empty() {
            return None;
        }
        Some(Box::pin(async move {
            for (until, ended) in ends {
                let _ = self.node.deadlines.by(until, ended.wait()).await;
            }
        }))
    }
}

impl OpenHold {
    fn delays(&self, event: &NewEvent) -> bool {
        self.conditions.iter().any(|condition| condition.is_broken_by(event))
    }
}

impl Hold {
    /// Keeps the hold for another run, with the `conditions` of the last one. Returns false if it has lapsed.
    pub(crate) fn renew(&self, conditions: &[Condition]) -> bool {
        let now = self.holds.node.host.now();
        let mut table = self.holds.table.lock();
        let Some(hold) = table.open.get_mut(&self.number).filter(|hold| hold.until > now) else {
            return false;
        };
        hold.conditions = conditions.to_vec();
        hold.until = now.saturating_add(self.lasts);
        true
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut table = self.holds.table.lock();
        let removed = table.open.remove(&self.number);
        self.holds.is_any.store(!table.open.is_empty(), Ordering::Relaxed);
        drop(table);

        if let Some(hold) = removed {
            let _ = hold.ended.set(());
        }
    }
}
