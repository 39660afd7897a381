//! Slows commands down to the speed of a table, so that a working table stays close to the journal.
//!
//! The *lag* of a table is the number of effects that it has yet to fold. The table's *gate* says up to which offset
//! the journal may grow before commands wait. While the gate is *open*, no command waits. A lag beyond the limit is
//! *excused* if it built up while the gate was open, for example during an outage.
//!
//! The projector moves the gate before and after each batch:
//!
//! | the lag | the journal may grow |
//! |---|---|
//! | has never been within the limit, as in a rebuild | freely |
//! | is within the limit | until the lag reaches the limit |
//! | is beyond the limit, and the gate was open until now | by one transaction's worth of effects plus the limit |
//! | is beyond the limit, and excused | by 9 effects for every 10 that the table folds |
//! | is beyond the limit otherwise | by 1 effect for every 2 that the table folds |
//!
//! A table that is down holds back no command: its gate is opened. A database that hangs reports no error, and just
//! looks like a slow transaction. So the gate also opens by itself when a transaction takes much longer than expected
//! from the previous one.
//!
//! The [indexes](crate::read_models::indexes) of an aggregate count as a table here, and each of their batches as a
//! transaction.

use std::time::Duration;

use catga_vocabulary::Offset;

use super::pace::{BatchSample, Pace};
use crate::base::context::NodeContext;
use crate::command::admission::TableGate;

/// The lag limit, as a number of full transactions' worth of effects. Even at twice this lag, a query that waits for
/// the table still meets its default deadline.
const TRANSACTIONS_BEHIND: u64 = 2;

/// While the lag is beyond the limit, it must shrink by one effect for every this many effects that the table folds.
/// With 2, a table that folds 100 effects lets the journal grow by 50.
const FOLDED_PER_GAIN: u64 = 2;

/// Replaces [`FOLDED_PER_GAIN`] for an excused lag, such as that of an outage, which may have lasted for hours. The
/// gentler rate lets commands run at full speed while the table catches up, as long as the table is somewhat faster
/// than they are.
///
/// If commands are throttled for long even at this rate, the table is overloaded, and the stricter rate applies. For
/// example, the first slow transaction of an overloaded table can look like an outage, and so excuse the lag.
const FOLDED_PER_GAIN_IF_EXCUSED: u64 = 10;

/// What a projector remembers in order to move the gate of its table.
#[derive(Default)]
pub(in crate::read_models) struct LagLimit {
    pace: Pace,
    /// False until the lag is within the limit for the first time, as while the table is being built.
    has_caught_up: bool,
    /// True if the lag is beyond the limit, and got there while the gate was open.
    is_excused: bool,
    /// True from a failed batch until the next successful one.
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
    /// The offset up to which the database had stored the table's rows.
    stored: Offset,
}

impl LagLimit {
    /// A limit for transactions that take at most `transaction_time`.
    pub(in crate::read_models) fn new(transaction_time: Duration) -> Self {
        Self { pace: Pace::new(transaction_time), ..Self::default() }
    }

    /// The lag limit: the table should be at most this many effects behind the journal.
    pub(in crate::read_models) fn effects(&self, node: &NodeContext) -> u64 {
        match node.limits.table_lag {
            // The limit is switched off.
            0 => u64::MAX,
            limit => limit.min(self.pace.capacity.saturating_mul(TRANSACTIONS_BEHIND)),
        }
    }

    /// The most effects that the next transaction may have. Large transactions cost less for each effect, so there is a
    /// bound only if commands may have to wait for the transaction.
    pub(in crate::read_models) fn batch_effects(&self, node: &NodeContext) -> u64 {
        let may_hold_commands = self.has_caught_up && node.limits.table_lag > 0;
        if may_hold_commands { self.pace.batch_effects } else { u64::MAX }
    }

    /// Records that the table begins the batch after `folded`, and moves the gate. Its database has the rows up to
    /// `stored`.
    pub(in crate::read_models) fn begin(
        &mut self,
        gate: &TableGate,
        folded: Offset,
        stored: Offset,
        node: &NodeContext,
    ) {
        self.batch_start = BatchStart { time: node.host.now(), folded, stored };
        // Leave the gate alone after a failure, or each retry during an outage would close it again.
        if !self.has_failed {
            self.move_gate(gate, folded, stored, node);
        }
    }

    /// Records that the batch has succeeded and the table has reached `folded`, and moves the gate.
    pub(in crate::read_models) fn advanced(
        &mut self,
        gate: &TableGate,
        folded: Offset,
        stored: Offset,
        node: &NodeContext,
    ) {
        self.has_failed = false;
        let start = &self.batch_start;
        if folded > start.folded {
            self.pace.measure(BatchSample {
                took: node.host.now().saturating_sub(start.time),
                effects: folded.0 - start.folded.0,
                is_transaction: stored > start.stored,
                is_full: folded == self.full_batch_end,
            });
        }
        self.move_gate(gate, folded, stored, node);
    }

    /// Records that the batch has failed, and opens the gate.
    ///
    /// The exception is the first failure in a row, if the batch will be retried (`is_retried`). Opening the gate then
    /// would let commands run ahead, and increase the lag, whenever a connection is briefly lost.
    pub(super) fn failed(&mut self, gate: &TableGate, is_retried: bool) {
        let has_failed_before = std::mem::replace(&mut self.has_failed, true);
        if has_failed_before || !is_retried {
            gate.open();
        }
    }

    /// Sets the offset up to which the journal may grow, and the time at which the gate opens by itself.
    fn move_gate(&mut self, gate: &TableGate, folded: Offset, stored: Offset, node: &NodeContext) {
        let now = node.host.now();
        let applied = node.journal.applied().get();
        let limit = self.effects(node);
        let lag = applied.0.saturating_sub(folded.0);
        self.has_caught_up |= lag <= limit;
        if !self.has_caught_up {
            return;
        }

        // If the database has lost transactions, treat the gate as having been open: no gate could have prevented that
        // lag.
        let was_open = gate.is_open_at(now) || stored < self.batch_start.stored;
        self.is_excused = lag > limit && (self.is_excused || was_open);

        let lowest = folded.0.saturating_add(limit);
        // This leaves room for the commands that arrive during the next transaction.
        let highest = (applied.0 + lag.min(self.pace.batch_effects)).saturating_add(limit);
        let allowed = if lag <= limit {
            lowest
        } else if was_open {
            highest
        } else {
            let growth = self.earned_growth(gate, folded, now);
            gate.allowed().0.saturating_add(growth).clamp(lowest, highest)
        };

        // On a follower, the gate opens again at once, since commands run on the leader. If the node later becomes the
        // leader, any lag beyond the limit therefore starts out excused.
        let expires = if node.runs_here() {
            now + self.pace.overdue_after(lag, node.limits.stall_wait)
        } else {
            Duration::ZERO
        };
        gate.allow(Offset(allowed), limit, expires);
    }

    /// The number of effects by which the journal may grow in return for the current batch, while the lag is beyond the
    /// limit. It is less than the table has folded, so that the lag shrinks.
    fn earned_growth(&self, gate: &TableGate, folded: Offset, now: Duration) -> u64 {
        let bears_load = self.is_excused && !gate.throttles_for_long(now);
        let folded_per_gain = if bears_load { FOLDED_PER_GAIN_IF_EXCUSED } else { FOLDED_PER_GAIN };
        let progress = folded.0.saturating_sub(self.batch_start.folded.0);
        progress - progress.div_ceil(folded_per_gain)
    }
}
