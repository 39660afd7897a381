//! Keeps a working table within `limits.table_lag` effects of the journal, by moving its gate for commands.
//!
//! A table that is down holds back no command. A silent outage looks like a slow transaction, so the gate expires when
//! a transaction takes much longer than the last one predicts.

use std::time::Duration;

use catga_core::Offset;

use super::TableState;
use super::batch::EVENTS_MAX;
use crate::base::context::NodeContext;

/// A transaction is overdue after this many times its predicted duration, plus [`GRACE`].
const TOLERANCE: u32 = 3;

const GRACE: Duration = Duration::from_secs(1);

/// After an outage, a table must gain one effect on the journal for this many that it folds. So its lag returns to the
/// limit under any load.
const FOLDED_PER_GAIN: u64 = 10;

/// What a projector remembers to place the gate of its table.
#[derive(Default)]
pub(super) struct LagLimit {
    /// False while the table is built.
    has_caught_up: bool,
    /// True from a setback to the next success.
    is_down: bool,
    /// The lag from the times when the gate was open. It does not count against the limit.
    excused: u64,
    /// The duration and the effects of the last transaction, of this node or of another.
    last_transaction: (Duration, u64),
    /// The time and the offsets at which the present batch has begun.
    began_at: Duration,
    folded: Offset,
    stored: Offset,
}

impl LagLimit {
    /// Notes that the table begins the batch after `folded`.
    pub(super) fn begin(&mut self, table: &TableState, folded: Offset, node: &NodeContext) {
        (self.began_at, self.folded, self.stored) = (node.host.now(), folded, table.stored());
        if !self.is_down {
            self.update(table, folded, node);
        }
    }

    /// Notes that the table has reached `folded`.
    pub(super) fn advanced(&mut self, table: &TableState, folded: Offset, node: &NodeContext) {
        self.is_down = false;
        if table.stored() > self.stored && folded > self.folded {
            let took = node.host.now().saturating_sub(self.began_at);
            self.last_transaction = (took, folded.0 - self.folded.0);
        }
        self.update(table, folded, node);
    }

    /// Notes that the table has failed or stopped.
    pub(super) fn failed(&mut self, table: &TableState, node: &NodeContext) {
        (self.is_down, self.last_transaction) = (true, Default::default());
        table.gate.open(node.journal.applied().get());
    }

    fn update(&mut self, table: &TableState, folded: Offset, node: &NodeContext) {
        let (now, limit) = (node.host.now(), node.limits.table_lag);
        if limit == 0 {
            return table.gate.open(Offset(u64::MAX));
        }
        let lag = node.journal.applied().get().0.saturating_sub(folded.0);
        let progress = folded.0.saturating_sub(self.folded.0);
        // The lag just before the commit. The next transaction may need as much.
        let peak = lag + progress;
        let has_lost_rows = table.stored() < self.stored;
        if lag <= limit {
            (self.has_caught_up, self.excused) = (true, 0);
        } else if table.gate.is_open_at(now) || has_lost_rows {
            self.excused = peak;
        } else {
            self.excused =
                self.excused.saturating_sub(progress.div_ceil(FOLDED_PER_GAIN)).min(peak);
        }
        if self.has_caught_up {
            let allowed = Offset((folded.0 + self.excused).saturating_add(limit));
            // The gate of a follower stays open, so that a new leader begins with its lag excused.
            let expires =
                node.runs_here().then(|| now + self.patience(lag, node.limits.stall_wait));
            table.gate.allow(allowed, expires.unwrap_or_default());
        }
    }

    /// How long the next transaction may take. A small transaction is mostly overhead, and predicts far too long a
    /// time for a large one: `stall_wait` bounds that.
    fn patience(&self, lag: u64, stall_wait: Duration) -> Duration {
        let (took, effects) = self.last_transaction;
        let growth = lag.min(EVENTS_MAX as u64).div_ceil(effects.max(1)) as u32;
        let same_size = took * TOLERANCE;
        GRACE + (same_size * growth).min(stall_wait).max(same_size)
    }
}
