//! Delays the effects that would break the conditions of a handler which runs again.
//!
//! Suppose that a handler counts the bookings, while other commands cancel bookings without reading anything. Nothing
//! makes those commands queue, so under load one of them would come between each count and its commit. The handler
//! therefore begins a *shield* on its conditions. An effect that would break one of them is proposed only after the
//! shield.
//!
//! An effect that has a shield of its own waits only for older shields, so shields cannot wait for each other.
//! Correctness depends only on the conditions: an effect that passes a shield merely causes another run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::{Condition, NewEvent, TxReads};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use crate::base::context::NodeContext;

/// The shields of a node. Each belongs to a command, a delivery or a peer, whose limits also bound their number.
#[derive(Debug)]
pub(crate) struct Shields {
    node: Arc<NodeContext>,
    /// True if `table` has a shield. Each effect reads this, and only then takes the lock.
    is_any: AtomicBool,
    table: Mutex<ShieldTable>,
}

#[derive(Debug, Default)]
struct ShieldTable {
    next_number: u64,
    open: BTreeMap<ShieldNumber, OpenShield>,
}

/// Orders the shields by their age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShieldNumber(u64);

#[derive(Debug)]
struct OpenShield {
    conditions: Vec<Condition>,
    /// The shield lapses at this time, since its handler may be slow, or no longer be polled.
    until: Duration,
    ended: Arc<SetOnce<()>>,
}

/// One shield. Dropping it lets the delayed effects go on.
#[derive(Debug)]
pub(crate) struct Shield {
    shields: Arc<Shields>,
    pub(crate) number: ShieldNumber,
    /// How long it lasts after each renewal.
    lasts: Duration,
}

impl Shields {
    pub(crate) fn new(node: Arc<NodeContext>) -> Self {
        Self { node, is_any: AtomicBool::new(false), table: Mutex::default() }
    }

    /// False if no effect needs to wait.
    #[inline]
    pub(crate) fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Relaxed)
    }

    /// Begins a shield on `conditions`, which lapses after `lasts`.
    pub(crate) fn begin(self: &Arc<Self>, conditions: &[Condition], lasts: Duration) -> Shield {
        let open = OpenShield {
            conditions: conditions.to_vec(),
            until: self.node.host.now().saturating_add(lasts),
            ended: Arc::new(SetOnce::new()),
        };
        let mut table = self.table.lock();
        let number = ShieldNumber(table.next_number);
        table.next_number += 1;
        table.open.insert(number, open);
        self.is_any.store(true, Ordering::Relaxed);
        Shield { shields: Arc::clone(self), number, lasts }
    }

    /// Returns the wait of an effect with `events`; `None` if it may be proposed at once. `own` is the shield of that
    /// effect. The wait ends at `deadline` at the latest.
    ///
    /// It covers only the present shields, so that a series of them cannot delay the effect for long.
    #[inline]
    pub(crate) fn wait<'a>(
        &'a self,
        events: &[NewEvent],
        own: Option<ShieldNumber>,
        deadline: Duration,
    ) -> Option<BoxFuture<'a, ()>> {
        if self.is_any() { self.wait_for_present(events, own, deadline) } else { None }
    }

    #[cold]
    fn wait_for_present<'a>(
        &'a self,
        events: &[NewEvent],
        own: Option<ShieldNumber>,
        deadline: Duration,
    ) -> Option<BoxFuture<'a, ()>> {
        // A handler with a `Tx` awaits this effect, and may have the shield itself.
        if TxReads::are_collected() {
            return None;
        }

        let now = self.node.host.now();
        let mut table = self.table.lock();
        table.open.retain(|_, shield| shield.until > now);
        self.is_any.store(!table.open.is_empty(), Ordering::Relaxed);

        let mut ends = Vec::new();
        for (number, shield) in &table.open {
            let is_older = own.is_none_or(|own| *number < own);
            if is_older && events.iter().any(|event| shield.delays(event)) {
                ends.push((shield.until.min(deadline), Arc::clone(&shield.ended)));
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

impl OpenShield {
    fn delays(&self, event: &NewEvent) -> bool {
        self.conditions.iter().any(|condition| condition.is_broken_by(event))
    }
}

impl Shield {
    /// Keeps the shield for another run, with the `conditions` of the last one. Returns false if it has lapsed.
    pub(crate) fn renew(&self, conditions: &[Condition]) -> bool {
        let now = self.shields.node.host.now();
        let mut table = self.shields.table.lock();
        let Some(shield) = table.open.get_mut(&self.number).filter(|shield| shield.until > now)
        else {
            return false;
        };
        shield.conditions = conditions.to_vec();
        shield.until = now.saturating_add(self.lasts);
        true
    }
}

impl Drop for Shield {
    fn drop(&mut self) {
        let mut table = self.shields.table.lock();
        let removed = table.open.remove(&self.number);
        self.shields.is_any.store(!table.open.is_empty(), Ordering::Relaxed);
        drop(table);

        if let Some(shield) = removed {
            let _ = shield.ended.set(());
        }
    }
}
