//! Slows commands down when a table, which is a view in a database, cannot keep up with the journal.
//!
//! Each table has a [`TableGate`], which says up to which offset the journal may grow. The table's projector moves the
//! gate forward as it stores events. The indexes of an aggregate have such a gate too.
//!
//! | the gate | the journal | a new command |
//! |---|---|---|
//! | is open or has expired | is at any offset | runs |
//! | is closed | is within the allowed offset | runs |
//! | is closed | is beyond the allowed offset | waits, and then runs |
//! | is closed | is beyond the allowed offset plus a margin | is rejected, or waits if it must not be rejected |
//!
//! Every wait has a time limit. So no command is blocked forever by a table that hangs, has stopped, or itself waits
//! for a command.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_journal::Watermark;
use catga_vocabulary::Offset;
use parking_lot::Mutex;

use crate::base::context::NodeContext;

/// A table counts as slow once it has throttled commands for this long. A pause of the same length, with no command
/// throttled, restarts the count.
const LONG_PERIOD: Duration = Duration::from_secs(10);

/// The gates of all tables of a node.
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    gates: OnceLock<Vec<Arc<TableGate>>>,
}

/// The limit that one table sets on the growth of the journal.
#[derive(Debug, Default)]
pub(crate) struct TableGate {
    /// The name of the table.
    pub(super) table: &'static str,
    /// The offset up to which the journal may grow before commands wait. It moves back when the table becomes slower.
    allowed: AtomicU64,
    /// How many effects the journal may grow beyond `allowed` before new commands are rejected.
    margin: AtomicU64,
    /// From this time on the host's clock, the gate is open at any offset.
    expires: Mutex<Duration>,
    /// Counts the changes of the gate, to wake the commands that wait.
    changes: Watermark,
    /// The number of commands that have waited or were rejected at this gate.
    throttled: AtomicU64,
    /// The latest period in which the gate has throttled commands.
    period: Mutex<Option<ThrottledPeriod>>,
}

/// A time in which a gate has throttled commands, with no break as long as [`LONG_PERIOD`].
#[derive(Clone, Copy, Debug)]
struct ThrottledPeriod {
    /// When the first command of the period was throttled.
    first: Duration,
    /// When the latest command was throttled.
    last: Duration,
}

impl ThrottledPeriod {
    fn continues_at(&self, now: Duration) -> bool {
        now < self.last + LONG_PERIOD
    }

    fn is_long(&self) -> bool {
        self.first + LONG_PERIOD <= self.last
    }
}

impl Throttle {
    /// Called once, when the node starts.
    pub(crate) fn set_gates(&self, gates: Vec<Arc<TableGate>>) {
        let _ = self.gates.set(gates);
    }

    /// True if a command may have to [wait](Self::wait). Every command runs this check, so it takes no lock and reads
    /// no clock.
    #[inline]
    pub(super) fn is_needed(&self, node: &NodeContext) -> bool {
        self.gates().iter().any(|gate| gate.excess(node) > 0)
    }

    /// Finds a closed gate whose allowed offset the journal has passed by more than the gate's margin. Making commands
    /// wait has not slowed the callers enough in that case, so new commands are rejected.
    pub(super) fn overrun_gate(&self, node: &NodeContext) -> Option<&TableGate> {
        let mut gates = self.gates().iter().map(Arc::as_ref);
        gates.find(|gate| {
            gate.excess(node) > gate.margin.load(Relaxed) && gate.closed_until(node).is_some()
        })
    }

    /// Waits until every gate allows the offset that the journal has at the time of the call.
    ///
    /// The wait takes at most `limits.queue_wait`, and at most half of the time to `deadline`. The command runs
    /// afterwards in any case.
    #[cold]
    pub(super) async fn wait(&self, node: &NodeContext, deadline: Duration) {
        let now = node.host.now();
        let applied = node.journal.applied().get();
        let wait_max = node.limits.queue_wait.min(deadline.saturating_sub(now) / 2);
        let wait_until = now + wait_max;

        for gate in self.gates() {
            // Read before the gate is checked, so that a change in between ends the wait below.
            let mut seen_changes = gate.changes.get();
            if gate.blocks_until(node, applied).is_some() {
                gate.count_throttled(now);
            }
            while let Some(expires) = gate.blocks_until(node, applied) {
                let changed = gate.changes.reach(seen_changes.next());
                if node.deadlines.by(wait_until.min(expires), changed).await.is_err() {
                    // The gate has expired, or the command has waited as long as it may.
                    break;
                }
                seen_changes = gate.changes.get();
            }
        }
    }

    /// Like [`wait`](Self::wait), for events that the node records without a command. Without this wait, copying many
    /// events from another application, or replaying them, would leave a table so far behind that all callers are
    /// rejected.
    pub(crate) async fn wait_in_background(&self, node: &NodeContext) {
        if self.is_needed(node) {
            Box::pin(self.wait(node, Duration::MAX)).await;
        }
    }

    fn gates(&self) -> &[Arc<TableGate>] {
        self.gates.get().map_or(&[], Vec::as_slice)
    }
}

impl TableGate {
    /// Creates an open gate for `table`.
    pub(crate) fn new(table: &'static str) -> Self {
        Self { table, allowed: AtomicU64::new(u64::MAX), ..Self::default() }
    }

    /// Lets the journal grow up to `offset`. Beyond that offset commands wait, and `margin` effects further they are
    /// rejected. At the time `expires`, the gate opens by itself.
    pub(crate) fn allow(&self, offset: Offset, margin: u64, expires: Duration) {
        self.allowed.store(offset.0, Relaxed);
        self.margin.store(margin, Relaxed);
        self.expire_at(expires);
    }

    /// Opens the gate, and releases the commands that wait at it.
    pub(crate) fn open(&self) {
        // This spares each command the look at the clock.
        self.allowed.store(u64::MAX, Relaxed);
        self.expire_at(Duration::ZERO);
    }

    /// Sets the time at which the gate opens, and wakes the waiting commands so that they check the gate again.
    fn expire_at(&self, expires: Duration) {
        *self.expires.lock() = expires;
        // Reading and advancing the counter need not be atomic, since only the table's projector changes its gate.
        self.changes.advance(self.changes.get().next());
    }

    /// The offset up to which the journal may grow before commands wait.
    pub(crate) fn allowed(&self) -> Offset {
        Offset(self.allowed.load(Relaxed))
    }

    pub(crate) fn is_open_at(&self, now: Duration) -> bool {
        now >= *self.expires.lock()
    }

    /// The number of commands that have waited or were rejected at this gate.
    pub(crate) fn throttled(&self) -> u64 {
        self.throttled.load(Relaxed)
    }

    /// True if the gate has been throttling commands for at least [`LONG_PERIOD`], and still is. The node then reports
    /// the finding `table-slow`.
    pub(crate) fn throttles_for_long(&self, now: Duration) -> bool {
        self.period.lock().is_some_and(|period| period.is_long() && period.continues_at(now))
    }

    /// Counts a command that has to wait or is rejected at this gate.
    pub(super) fn count_throttled(&self, now: Duration) {
        self.throttled.fetch_add(1, Relaxed);

        let mut period = self.period.lock();
        let first = match *period {
            Some(current) if current.continues_at(now) => current.first,
            _ => now,
        };
        *period = Some(ThrottledPeriod { first, last: now });
    }

    /// The number of effects by which the journal has grown beyond the allowed offset.
    fn excess(&self, node: &NodeContext) -> u64 {
        node.journal.applied().get().0.saturating_sub(self.allowed().0)
    }

    /// The time at which the gate expires, or `None` if it does not block a command that arrived at `offset`.
    fn blocks_until(&self, node: &NodeContext, offset: Offset) -> Option<Duration> {
        let expires = self.closed_until(node)?;
        (self.allowed() < offset).then_some(expires)
    }

    /// The time at which the gate expires, or `None` if it is open.
    ///
    /// The gates of a follower are always open. Closing them would only starve the follower's own callers, while the
    /// callers of the other nodes keep the journal growing.
    fn closed_until(&self, node: &NodeContext) -> Option<Duration> {
        let expires = *self.expires.lock();
        let is_closed = node.host.now() < expires && node.runs_here();
        is_closed.then_some(expires)
    }
}
