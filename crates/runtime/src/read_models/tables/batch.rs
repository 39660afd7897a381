//! Collects the events that a table writes in one transaction, and remembers which of them the database has rejected.
//!
//! If a statement fails, the projector records the error in the batch and folds the batch again. In that second pass,
//! the effect with the failed statement becomes a dead letter: the table records it as failed, and goes on without its
//! rows.

use std::collections::BTreeMap;

use catga_vocabulary::{Offset, RecordedEvent};

/// The maximum number of events in one transaction. It is large, to amortize commits while a table is filled.
pub(super) const EVENTS_MAX: usize = 8192;

/// The maximum size of the payloads in one transaction. A batch grows by whole pages read from the journal, so its last
/// page may exceed this limit.
pub(super) const BYTES_MAX: usize = 8 << 20;

/// The maximum number of effects in one transaction. If few effects have events for the table, this limit bounds how
/// much a restart has to read again.
const OFFSETS_MAX: u64 = 100_000;

/// The events of consecutive effects, for one transaction.
#[derive(Debug)]
pub(super) struct Batch {
    /// The offset before the batch.
    after: Offset,
    /// The offset that the batch reaches.
    pub(super) upto: Offset,
    /// The events that the table folds, and operators' requests to retry or discard a dead letter.
    pub(super) events: Vec<RecordedEvent>,
    /// The size of the payloads that were added.
    bytes: usize,
    /// The errors that the database has returned in earlier attempts to write this batch.
    errors: BTreeMap<FoldStep, String>,
}

/// Identifies one call of a fold within a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FoldStep {
    /// The offset that the transaction had reached at the call, which usually equals `effect`. The two differ for an
    /// effect that is folded late: if effect 10 has failed and an operator's retry is handled at offset 50, then `at`
    /// is 50 and `effect` is 10.
    pub(super) at: Offset,
    /// The offset of the effect that has the event.
    pub(super) effect: Offset,
    /// The index of the event within its effect.
    pub(super) index: u32,
}

impl Batch {
    /// An empty batch after the offset `after`.
    pub(super) fn new(after: Offset) -> Self {
        Self { after, upto: after, events: Vec::new(), bytes: 0, errors: BTreeMap::new() }
    }

    /// True if the batch has reached a limit, so that no further page may be added.
    pub(super) fn is_full(&self) -> bool {
        self.events.len() >= EVENTS_MAX
            || self.bytes >= BYTES_MAX
            || self.upto.0 - self.after.0 >= OFFSETS_MAX
    }

    /// Adds `events`, a page that ends at `upto`.
    pub(super) fn add(&mut self, events: Vec<RecordedEvent>, upto: Offset) {
        self.bytes += events.iter().map(|event| event.payload.len()).sum::<usize>();
        self.events.extend(events);
        self.upto = upto;
    }

    /// Shortens the batch to at most the given number of `effects`. Returns true if the batch then has that many.
    pub(super) fn cut_to(&mut self, effects: u64) -> bool {
        let end = Offset(self.after.0.saturating_add(effects));
        self.end_at(self.upto.min(end));
        self.upto == end
    }

    /// The error of the database, if a statement of `step` has failed in an earlier attempt.
    pub(super) fn error_at(&self, step: FoldStep) -> Option<&String> {
        self.errors.get(&step)
    }

    /// Records that a statement of `step` has failed, and drops the effects after that step from the batch.
    ///
    /// Each failure makes the projector write the batch again. Without the cut, a batch with many failures would repeat
    /// its first statements many times.
    pub(super) fn fail(&mut self, step: FoldStep, error: String) {
        self.errors.insert(step, error);
        self.end_at(step.at);
    }

    /// Handles a constraint that has failed only at the commit. `steps` says, for each statement that ran, which fold
    /// call produced it.
    ///
    /// Such an error does not say which statement is at fault. So this halves the batch for the next attempt, until the
    /// failing transaction has a single effect. That effect is then recorded as failed.
    pub(super) fn fail_commit(&mut self, steps: &[FoldStep], error: String) {
        let Some(first) = steps.first() else { return };
        let Some(last) = steps.last() else { return };
        if first.at == last.at {
            self.fail(*first, error);
            return;
        }

        // Cut after the effect of the middle statement. If that is the last effect, cut before it instead, so that the
        // batch always shrinks.
        let middle = steps[steps.len() / 2];
        let before_last = Offset(last.at.0 - 1);
        self.end_at(middle.at.min(before_last));
    }

    /// Drops the events after `upto`.
    fn end_at(&mut self, upto: Offset) {
        let kept = self.events.partition_point(|event| event.meta.position.offset <= upto);
        self.events.truncate(kept);
        self.upto = upto;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_full_after_many_effects_without_rows() {
        let mut batch = Batch::new(Offset(7));
        batch.add(Vec::new(), Offset(OFFSETS_MAX));
        assert!(!batch.is_full());
        batch.add(Vec::new(), Offset(OFFSETS_MAX + 7));
        assert!(batch.is_full());
    }

    #[test]
    fn bisection_finds_the_effect_whose_commit_fails() {
        let mut batch = Batch::new(Offset::ZERO);
        let step_at = |at| FoldStep { at: Offset(at), effect: Offset(at), index: 0 };
        let mut steps = [1, 2, 3, 3, 3, 3].map(step_at).to_vec();
        let mut ends = Vec::new();
        while batch.error_at(steps[0]).is_none() {
            batch.fail_commit(&steps, "it fails".to_owned());
            steps.retain(|step| step.at <= batch.upto);
            ends.push(batch.upto.0);
        }
        assert_eq!(ends, [2, 1, 1]);
    }
}
