//! Measures how fast a table folds. Rows differ in cost by a factor of thousands, so no count of effects suits all.

use std::time::Duration;

use super::batch::EVENTS_MAX;

/// A transaction should take at most this long, since queries and held commands wait for its end.
const TRANSACTION_TIME: Duration = Duration::from_millis(1500);

/// A smaller transaction is mostly overhead, so it does not show that a table is slow.
const EFFECTS_MIN: u64 = 64;

/// A transaction is overdue after this many times its predicted duration, plus [`GRACE`].
const TOLERANCE: u32 = 3;

const GRACE: Duration = Duration::from_secs(1);

/// The pace of one table.
pub(super) struct Pace {
    /// The effects that it has lately folded in [`TRANSACTION_TIME`].
    pub(super) batch_effects: u64,
    /// The effects that it can fold in that time. They have no bound until a large transaction shows one.
    pub(super) capacity: u64,
    /// The duration and the effects of the last transaction, of this node or of another.
    last: (Duration, u64),
}

impl Default for Pace {
    fn default() -> Self {
        Self { batch_effects: EFFECTS_MIN, capacity: u64::MAX, last: Default::default() }
    }
}

impl Pace {
    /// Notes that the table has passed `effects` in the time `took`. Without rows, that needs no transaction. A few
    /// large effects can fill one.
    pub(super) fn measure(
        &mut self,
        took: Duration,
        effects: u64,
        is_transaction: bool,
        is_full: bool,
    ) {
        let is_small = effects < EFFECTS_MIN && !is_full;
        // Every journal has such effects now and then. They say nothing about rows.
        if is_small && !is_transaction {
            return;
        }
        let fitting = (effects as f64 * TRANSACTION_TIME.div_duration_f64(took)) as u64;
        self.batch_effects = fitting.max(EFFECTS_MIN);
        self.capacity = if is_small { self.capacity.max(fitting) } else { self.batch_effects };
        if is_transaction {
            self.last = (took, effects);
        }
    }

    /// How long the next transaction may take. A small transaction predicts far too long a time for a large one:
    /// `stall_wait` bounds that.
    pub(super) fn patience(&self, lag: u64, stall_wait: Duration) -> Duration {
        let (took, effects) = self.last;
        let next = lag.min(self.batch_effects).min(EVENTS_MAX as u64);
        let growth = next.div_ceil(effects.max(1)) as u32;
        let same_size = took * TOLERANCE;
        GRACE + (same_size * growth).min(stall_wait).max(same_size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_effects_show_a_slow_table_only_if_they_fill_a_transaction() {
        let capacities = [false, true].map(|is_full| {
            let mut pace = Pace::default();
            pace.measure(TRANSACTION_TIME / 4, 40, true, is_full);
            pace.capacity
        });
        assert_eq!(capacities, [u64::MAX, 160]);
    }
}
