//! Slows commands down to the speed of a table, so that a working table stays close to the journal.
//!
//! The *lag* of a table is the number of effects that it has yet to fold. The table's *gate* says up to which offset
//! the journal may grow before commands wait. The projector moves the gate before and after each batch:
//!
//! | the lag | the journal may grow |
//! |---|---|
//! | has never been within the limit, as in a rebuild | freely |
//! | is within the limit | until the lag reaches the limit |
//! | is beyond the limit, and the gate was open | from its present offset, by one transaction plus the limit |
//! | is beyond the limit, and *excused* since the gate was open when it arose | by 9 effects for 10 that are folded |
//! | is beyond the limit otherwise | by 1 effect for 2 that are folded |
//!
//! A table that is down holds back no command: its gate is opened. A silent outage looks like a slow transaction, so
//! the gate also opens by itself when a transaction takes much longer than the last one predicts.

use std::time::Duration;

use catga_core::Offset;

use super::TableState;
use super::pace::{BatchSample, Pace};
use crate::base::context::NodeContext;

/// The limit of the lag, in transactions. Even at twice this lag, a query that waits for the table still meets its
/// default deadline.
const TRANSACTIONS_BEHIND: u64 = 2;

/// While its lag is beyond the limit, a table must gain one effect on the journal for this many effects that it folds.
const FOLDED_PER_GAIN: u64 = 2;

/// Replaces [`FOLDED_PER_GAIN`] for an excused lag, such as that of an outage, which may have lasted for hours. While
/// the table catches up, a load that it can bear is then not slowed down.
///
/// If commands are throttled for long even at this rate, the table is overloaded, and the stricter rate applies. That
/// happens if the apparent outage was only the first slow transaction.
const FOLDED_PER_GAIN_IF_EXCUSED: u64 = 10;

/// What a projector remembers in order to move the gate of its table.
#[derive(Default)]
pub(super) struct LagLimit {
    pace: Pace,
    /// False until the lag is within the limit for the first time, as while the table is being built.
    has_caught_up: bool,
    /// True if the lag is beyond the limit, and got there while the gate was open.
    is_excused: bool,
    /// True from a setback until the next success.
    has_failed: bool,
    batch_start: BatchStart,
    /// The end of the last batch that had no room for further events.
    pub(super) full_batch_end: Offset,
}

/// The time and the table's offsets at the beginning of the current batch.
#[derive(Default)]
struct BatchStart {
    time: Duration,
    folded: Offset,
    /// The position in the database.
    stored: Offset,
}

impl LagLimit {
    /// The limit of the lag: the most effects by which the table should be behind.
    pub(super) fn effects(&self, node: &NodeContext) -> u64 {
        match node.limits.table_lag {
            // The limit is switched off.
            0 => u64::MAX,
            limit => limit.min(self.pace.capacity.saturating_mul(TRANSACTIONS_BEHIND)),
        }
    }

    /// The most effects that the next transaction may have. Large transactions cost less for each effect, so there is a
    /// bound only if commands may have to wait for the transaction.
    pub(super) fn batch_effects(&self, node: &NodeContext) -> u64 {
        let may_hold_commands = self.has_caught_up && node.limits.table_lag > 0;
        if may_hold_commands { self.pace.batch_effects } else { u64::MAX }
    }

    /// Records that the table begins the batch after `folded`, and moves the gate.
    pub(super) fn begin(&mut self, table: &TableState, folded: Offset, node: &NodeContext) {
        self.batch_start = BatchStart { time: node.host.now(), folded, stored: table.stored() };
        // Otherwise each retry during an outage would close the gate again.
        if !self.has_failed {
            self.move_gate(table, folded, node);
        }
    }

    /// Records that the batch has succeeded and the table has reached `folded`, and moves the gate.
    pub(super) fn advanced(&mut self, table: &TableState, folded: Offset, node: &NodeContext) {
        self.has_failed = false;
        let start = &self.batch_start;
        if folded > start.folded {
            self.pace.measure(BatchSample {
                took: node.host.now().saturating_sub(start.time),
                effects: folded.0 - start.folded.0,
                is_transaction: table.stored() > start.stored,
                is_full: folded == self.full_batch_end,
            });
        }
        self.move_gate(table, folded, node);
    }

    /// Records that the batch has failed, and opens the gate.
    ///
    /// The exception is a first failure that `is_retried`. If that opened the gate, each lost connection would add to
    /// the lag.
    pub(super) fn failed(&mut self, table: &TableState, is_retried: bool) {
        let has_failed_before = std::mem::replace(&mut self.has_failed, true);
        if has_failed_before || !is_retried {
            table.gate.open();
        }
    }

    /// Sets the offset up to which the journal may grow, and the time at which the gate opens by itself.
    fn move_gate(&mut self, table: &TableState, folded: Offset, node: &NodeContext) {
        let now = node.host.now();
        let applied = node.journal.applied().get();
        let limit = self.effects(node);
        let lag = applied.0.saturating_sub(folded.0);
        self.has_caught_up |= lag <= limit;
        if !self.has_caught_up {
            return;
        }

        // A database that has lost transactions has a lag that no gate could prevent, so that counts as an open gate.
        let was_open = table.gate.is_open_at(now) || table.stored() < self.batch_start.stored;
        self.is_excused = lag > limit && (self.is_excused || was_open);

        let lowest = folded.0.saturating_add(limit);
        // This leaves room for the commands that arrive during the next transaction.
        let highest = (applied.0 + lag.min(self.pace.batch_effects)).saturating_add(limit);
        let allowed = if lag <= limit {
            lowest
        } else if was_open {
            highest
        } else {
            let growth = self.earned_growth(table, folded, now);
            table.gate.allowed().0.saturating_add(growth).clamp(lowest, highest)
        };

        // The gate of a follower expires at once. So if the node becomes the leader, it begins with an excused lag.
        let expires = if node.runs_here() {
            now + self.pace.overdue_after(lag, node.limits.stall_wait)
        } else {
            Duration::ZERO
        };
        table.gate.allow(Offset(allowed), limit, expires);
    }

    /// The number of effects by which the journal may grow in return for the current batch, while the lag is beyond the
    /// limit. It is less than the table has folded, so that the lag shrinks.
    fn earned_growth(&self, table: &TableState, folded: Offset, now: Duration) -> u64 {
        let bears_load = self.is_excused && !table.gate.throttles_for_long(now);
        let folded_per_gain = if bears_load { FOLDED_PER_GAIN_IF_EXCUSED } else { FOLDED_PER_GAIN };
        let progress = folded.0.saturating_sub(self.batch_start.folded.0);
        progress - progress.div_ceil(folded_per_gain)
    }
}
