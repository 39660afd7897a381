//! Slows commands to the pace of the tables. Each table says up to which offset the journal may grow; a command that
//! arrives beyond that offset waits, or is rejected.
//!
//! Every wait ends by itself, so a table that hangs, ends or needs a command blocks none for ever.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_core::Offset;
use catga_journal::Watermark;
use parking_lot::Mutex;

use crate::base::context::NodeContext;

/// The gates of the tables of a node.
#[derive(Debug, Default)]
pub(crate) struct Throttle(OnceLock<Vec<Arc<TableGate>>>);

/// How far one table lets the journal grow.
#[derive(Debug, Default)]
pub(crate) struct TableGate {
    pub(super) table: &'static str,
    allowed: Watermark,
    /// From this time on, the gate is open at any offset.
    expires: Mutex<Duration>,
    /// The commands that have waited or were rejected.
    throttled: AtomicU64,
}

impl Throttle {
    /// Called once, when the node starts.
    pub(crate) fn set_gates(&self, gates: Vec<Arc<TableGate>>) {
        let _ = self.0.set(gates);
    }

    /// True if a command may have to [wait](Self::wait). It takes no lock and reads no clock.
    #[inline]
    pub(super) fn is_needed(&self, node: &NodeContext) -> bool {
        self.gates().iter().any(|gate| gate.excess(node) > 0)
    }

    /// The gate of a table that is twice as far behind as it may be. Waits have not slowed the callers enough then.
    pub(super) fn overrun(&self, node: &NodeContext) -> Option<&TableGate> {
        let mut gates = self.gates().iter().map(Arc::as_ref);
        gates.find(|gate| {
            gate.excess(node) > node.limits.table_lag && gate.closed_until(node).is_some()
        })
    }

    /// Waits until all gates allow the present offset, at most for `limits.queue_wait` and half of the time to
    /// `deadline`.
    #[cold]
    pub(super) async fn wait(&self, node: &NodeContext, deadline: Duration) {
        let (now, applied) = (node.host.now(), node.journal.applied().get());
        let latest = now + node.limits.queue_wait.min(deadline.saturating_sub(now) / 2);
        for gate in self.gates().iter().filter(|gate| gate.allowed.get() < applied) {
            if let Some(expires) = gate.closed_until(node) {
                gate.count();
                let _ = node.deadlines.by(latest.min(expires), gate.allowed.reach(applied)).await;
            }
        }
    }

    /// As [`wait`](Self::wait), for events that the node records without a command. Otherwise a copy or a replay would
    /// take a table so far behind that all callers are rejected.
    pub(crate) async fn wait_in_background(&self, node: &NodeContext) {
        if self.is_needed(node) {
            Box::pin(self.wait(node, Duration::MAX)).await;
        }
    }

    fn gates(&self) -> &[Arc<TableGate>] {
        self.0.get().map_or(&[], Vec::as_slice)
    }
}

impl TableGate {
    /// An open gate.
    pub(crate) fn new(table: &'static str) -> Self {
        Self { table, ..Self::default() }
    }

    /// Closes the gate beyond `offset`, until the time `expires`.
    pub(crate) fn allow(&self, offset: Offset, expires: Duration) {
        *self.expires.lock() = expires;
        self.allowed.advance(offset);
    }

    /// Opens the gate, also for the commands that have arrived up to `applied`.
    pub(crate) fn open(&self, applied: Offset) {
        self.allow(applied, Duration::ZERO);
    }

    pub(crate) fn is_open_at(&self, now: Duration) -> bool {
        now >= *self.expires.lock()
    }

    pub(crate) fn throttled(&self) -> u64 {
        self.throttled.load(Relaxed)
    }

    pub(super) fn count(&self) {
        self.throttled.fetch_add(1, Relaxed);
    }

    /// The number of effects beyond the allowed offset.
    fn excess(&self, node: &NodeContext) -> u64 {
        node.journal.applied().get().0.saturating_sub(self.allowed.get().0)
    }

    /// None if the gate is open. That of a follower always is: it would only starve its own callers, while those of
    /// the other nodes go on.
    fn closed_until(&self, node: &NodeContext) -> Option<Duration> {
        let expires = *self.expires.lock();
        (node.host.now() < expires && node.runs_here()).then_some(expires)
    }
}
