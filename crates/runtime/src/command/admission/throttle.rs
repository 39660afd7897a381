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

/// Waits with shorter breaks than this count as one period, and a period of this length is a finding.
const LASTING: Duration = Duration::from_secs(10);

/// How far one table lets the journal grow.
#[derive(Debug, Default)]
pub(crate) struct TableGate {
    pub(super) table: &'static str,
    /// An offset. It moves back when the table becomes slower.
    allowed: AtomicU64,
    /// The number of effects beyond that offset from which commands are rejected.
    margin: AtomicU64,
    /// From this time on, the gate is open at any offset.
    expires: Mutex<Duration>,
    /// Counts the changes of the gate, to wake the commands that wait.
    changes: Watermark,
    /// The commands that have waited or were rejected.
    throttled: AtomicU64,
    /// The first and the last time of the newest period with such commands.
    period: Mutex<Option<(Duration, Duration)>>,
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
            gate.excess(node) > gate.margin.load(Relaxed) && gate.closed_until(node).is_some()
        })
    }

    /// Waits until all gates allow the present offset, at most for `limits.queue_wait` and half of the time to
    /// `deadline`.
    #[cold]
    pub(super) async fn wait(&self, node: &NodeContext, deadline: Duration) {
        let now = node.host.now();
        let applied = node.journal.applied().get();
        let latest = now + node.limits.queue_wait.min(deadline.saturating_sub(now) / 2);
        for gate in self.gates() {
            let holds = || gate.closed_until(node).filter(|_| gate.allowed() < applied);
            let mut seen = gate.changes.get();
            if holds().is_some() {
                gate.count(now);
            }
            while let Some(expires) = holds() {
                let changed = gate.changes.reach(seen.next());
                if node.deadlines.by(latest.min(expires), changed).await.is_err() {
                    break;
                }
                seen = gate.changes.get();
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

    /// Closes the gate beyond `offset`, until the time `expires`. `margin` effects further, it rejects commands.
    pub(crate) fn allow(&self, offset: Offset, margin: u64, expires: Duration) {
        self.allowed.store(offset.0, Relaxed);
        self.margin.store(margin, Relaxed);
        self.expire_at(expires);
    }

    /// Opens the gate, also for the commands that wait.
    pub(crate) fn open(&self) {
        self.expire_at(Duration::ZERO);
    }

    /// Only the projector of the table changes its gate.
    fn expire_at(&self, expires: Duration) {
        *self.expires.lock() = expires;
        self.changes.advance(self.changes.get().next());
    }

    pub(crate) fn allowed(&self) -> Offset {
        Offset(self.allowed.load(Relaxed))
    }

    pub(crate) fn is_open_at(&self, now: Duration) -> bool {
        now >= *self.expires.lock()
    }

    pub(crate) fn throttled(&self) -> u64 {
        self.throttled.load(Relaxed)
    }

    /// True if the gate has held back commands for some time, and still does.
    pub(crate) fn throttles_for_long(&self, now: Duration) -> bool {
        self.period
            .lock()
            .is_some_and(|(first, last)| first + LASTING <= last && now < last + LASTING)
    }

    pub(super) fn count(&self, now: Duration) {
        self.throttled.fetch_add(1, Relaxed);
        let mut period = self.period.lock();
        let continued = period.filter(|(_, last)| now < *last + LASTING);
        *period = Some((continued.map_or(now, |(first, _)| first), now));
    }

    /// The number of effects beyond the allowed offset.
    fn excess(&self, node: &NodeContext) -> u64 {
        node.journal.applied().get().0.saturating_sub(self.allowed().0)
    }

    /// None if the gate is open. That of a follower always is: it would only starve its own callers, while those of
    /// the other nodes go on.
    fn closed_until(&self, node: &NodeContext) -> Option<Duration> {
        let expires = *self.expires.lock();
        (node.host.now() < expires && node.runs_here()).then_some(expires)
    }
}
