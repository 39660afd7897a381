//! Keeps a working table close to the journal, by moving its gate for commands.
//!
//! A table that is down holds back no command. A silent outage looks like a slow transaction, so the gate expires when
//! a transaction takes much longer than the last one predicts.

use std::time::Duration;

use catga_core::Offset;

use super::TableState;
use super::pace::Pace;
use crate::base::context::NodeContext;

/// The most transactions by which a table is behind. With twice as many, a query still meets its default deadline.
const TRANSACTIONS_BEHIND: u64 = 2;

/// Beyond its limit, a table must gain one effect on the journal for this many that it folds.
const FOLDED_PER_GAIN: u64 = 2;

/// The same after an outage, whose lag may be hours. A load that the table can bear is not slowed meanwhile. A greater
/// one is an overload, as when the outage was only the first slow transaction.
const FOLDED_PER_GAIN_IF_EXCUSED: u64 = 10;

/// What a projector remembers to place the gate of its table.
#[derive(Default)]
pub(super) struct LagLimit {
    pace: Pace,
    /// False while the table is built.
    has_caught_up: bool,
    /// True if the lag has passed the limit while the gate was open.
    is_excused: bool,
    /// True from a setback to the next success.
    has_failed: bool,
    /// The time and the offsets at which the present batch has begun.
    began_at: Duration,
    folded: Offset,
    stored: Offset,
    /// The end of the last batch that had no room for further events.
    pub(super) full_at: Offset,
}

impl LagLimit {
    /// The most effects by which the table should be behind.
    pub(super) fn effects(&self, node: &NodeContext) -> u64 {
        match node.limits.table_lag {
            0 => u64::MAX,
            limit => limit.min(self.pace.capacity.saturating_mul(TRANSACTIONS_BEHIND)),
        }
    }

    /// The most effects of the next transaction. Large ones cost less, so only a table that holds commands has a bound.
    pub(super) fn batch_effects(&self, node: &NodeContext) -> u64 {
        let holds_commands = self.has_caught_up && node.limits.table_lag > 0;
        if holds_commands { self.pace.batch_effects } else { u64::MAX }
    }

    /// Notes that the table begins the batch after `folded`.
    pub(super) fn begin(&mut self, table: &TableState, folded: Offset, node: &NodeContext) {
        (self.began_at, self.folded, self.stored) = (node.host.now(), folded, table.stored());
        if !self.has_failed {
            self.move_gate(table, folded, node);
        }
    }

    /// Notes that the table has reached `folded`.
    pub(super) fn advanced(&mut self, table: &TableState, folded: Offset, node: &NodeContext) {
        self.has_failed = false;
        if folded > self.folded {
            let took = node.host.now().saturating_sub(self.began_at);
            let is_transaction = table.stored() > self.stored;
            let is_full = folded == self.full_at;
            self.pace.measure(took, folded.0 - self.folded.0, is_transaction, is_full);
        }
        self.move_gate(table, folded, node);
    }

    /// Notes a setback. The gate outlasts a first one that is retried, or each lost connection would add to the lag.
    pub(super) fn failed(&mut self, table: &TableState, is_retried: bool) {
        if std::mem::replace(&mut self.has_failed, true) || !is_retried {
            table.gate.open();
        }
    }

    fn move_gate(&mut self, table: &TableState, folded: Offset, node: &NodeContext) {
        let now = node.host.now();
        let applied = node.journal.applied().get();
        let limit = self.effects(node);
        let lag = applied.0.saturating_sub(folded.0);
        self.has_caught_up |= lag <= limit;
        if !self.has_caught_up {
            return;
        }
        let was_open = table.gate.is_open_at(now) || table.stored() < self.stored;
        self.is_excused = lag > limit && (self.is_excused || was_open);
        let at_limit = folded.0.saturating_add(limit);
        // It leaves room for the commands that arrive during the next transaction.
        let most = (applied.0 + lag.min(self.pace.batch_effects)).saturating_add(limit);
        let allowed = if lag <= limit {
            at_limit
        } else if was_open {
            most
        } else {
            let bears_load = self.is_excused && !table.gate.throttles_for_long(now);
            let per_gain = if bears_load { FOLDED_PER_GAIN_IF_EXCUSED } else { FOLDED_PER_GAIN };
            let progress = folded.0.saturating_sub(self.folded.0);
            let earned = progress - progress.div_ceil(per_gain);
            table.gate.allowed().0.saturating_add(earned).clamp(at_limit, most)
        };
        // The gate of a follower stays open, so that a new leader begins with its lag excused.
        let expires =
            node.runs_here().then(|| now + self.pace.patience(lag, node.limits.stall_wait));
        table.gate.allow(Offset(allowed), limit, expires.unwrap_or_default());
    }
}
