//! Measures how fast a table folds effects. The speed determines how far the table may fall behind the journal, and how
//! large its batches are.
//!
//! The rows of different tables differ in cost by a factor of thousands, so no fixed number of effects would suit all
//! tables.

use std::time::Duration;

use super::batch::EVENTS_MAX;

/// A transaction should take at most this long, since queries and throttled commands wait for its end.
const TRANSACTION_TIME: Duration = Duration::from_millis(1500);

/// A transaction with fewer effects than this is mostly overhead, so its duration does not show that a table is slow.
const EFFECTS_MIN: u64 = 64;

/// A transaction is overdue after this many times its predicted duration, plus [`GRACE`].
const TOLERANCE: u32 = 3;

/// A fixed extra time that every transaction gets before it is overdue.
const GRACE: Duration = Duration::from_secs(1);

/// The measured speed of one table.
pub(super) struct Pace {
    /// How long a transaction should take at most.
    transaction_time: Duration,
    /// How many effects fit into `transaction_time` at the speed of the latest batch; at least [`EFFECTS_MIN`].
    pub(super) batch_effects: u64,
    /// How many effects the table can fold in `transaction_time`. Unlike `batch_effects`, this is never lowered by a
    /// small transaction. It is unlimited until a large transaction has been measured.
    pub(super) capacity: u64,
    /// The duration of the last transaction, which this node or another has written.
    last_duration: Duration,
    /// The number of effects in that transaction.
    last_effects: u64,
}

/// The measurement of one batch.
pub(super) struct BatchSample {
    pub(super) took: Duration,
    /// The number of effects by which the table has advanced.
    pub(super) effects: u64,
    /// False if no transaction was needed, since the effects changed no rows.
    pub(super) is_transaction: bool,
    /// True if the batch had no room for further events. A few large effects can fill a batch.
    pub(super) is_full: bool,
}

impl Default for Pace {
    fn default() -> Self {
        Self::new(TRANSACTION_TIME)
    }
}

impl Pace {
    pub(super) fn new(transaction_time: Duration) -> Self {
        Self {
            transaction_time,
            batch_effects: EFFECTS_MIN,
            capacity: u64::MAX,
            last_duration: Duration::ZERO,
            last_effects: 0,
        }
    }

    /// Updates the speed from the batch that has just ended.
    pub(super) fn measure(&mut self, sample: BatchSample) {
        let BatchSample { took, effects, is_transaction, is_full } = sample;
        let is_small = effects < EFFECTS_MIN && !is_full;
        // Ignore a small batch that needed no transaction. Every journal has a few effects that change no rows, and
        // they say nothing about the speed of the database.
        if is_small && !is_transaction {
            return;
        }

        let fitting_effects =
            (effects as f64 * self.transaction_time.div_duration_f64(took)) as u64;
        self.batch_effects = fitting_effects.max(EFFECTS_MIN);
        self.capacity =
            if is_small { self.capacity.max(fitting_effects) } else { self.batch_effects };
        if is_transaction {
            self.last_duration = took;
            self.last_effects = effects;
        }
    }

    /// Returns the time after which the next transaction is overdue, if the table is `lag` effects behind.
    ///
    /// The prediction scales the duration of the last transaction by the size of the next one. That gives far too long
    /// a time if a large transaction follows a small one, so the scaling stops at `stall_wait`.
    pub(super) fn overdue_after(&self, lag: u64, stall_wait: Duration) -> Duration {
        let next_effects = lag.min(self.batch_effects).min(EVENTS_MAX as u64);
        let growth = next_effects.div_ceil(self.last_effects.max(1)) as u32;

        let for_same_size = self.last_duration * TOLERANCE;
        let for_next_size = (for_same_size * growth).min(stall_wait);
        GRACE + for_next_size.max(for_same_size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_effects_show_a_slow_table_only_if_they_fill_a_transaction() {
        let capacities = [false, true].map(|is_full| {
            let mut pace = Pace::default();
            let took = TRANSACTION_TIME / 4;
            pace.measure(BatchSample { took, effects: 40, is_transaction: true, is_full });
            pace.capacity
        });
        assert_eq!(capacities, [u64::MAX, 160]);
    }
}
