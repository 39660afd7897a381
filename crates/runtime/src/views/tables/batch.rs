use catga_core::sorted::VecMap;
use catga_core::{Offset, RecordedEvent};

/// The maximum number of events in one transaction. It is large, to amortize commits while a table is filled.
pub(super) const EVENTS_MAX: usize = 8192;

/// The maximum size of the events in one transaction. The last page may exceed it.
pub(super) const BYTES_MAX: usize = 8 << 20;

/// The maximum number of effects in one transaction. It bounds what a restart rereads if few have matching events.
const OFFSETS_MAX: u64 = 100_000;

/// The events of consecutive effects, for one transaction.
#[derive(Debug)]
pub(super) struct Batch {
    /// The offset before the batch.
    after: Offset,
    /// The offset that the batch reaches.
    pub(super) upto: Offset,
    pub(super) events: Vec<RecordedEvent>,
    bytes: usize,
    /// The errors of the database so far.
    failed: VecMap<Step, String>,
}

/// The folding of one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    /// The offset at which it happens: that of the event, or that of an operator's request.
    pub(super) at: Offset,
    /// The offset and the index of the event.
    pub(super) event: (Offset, u32),
}

impl Batch {
    /// An empty batch after the offset `after`.
    pub(super) fn new(after: Offset) -> Self {
        Self { after, upto: after, events: Vec::new(), bytes: 0, failed: VecMap::new() }
    }

    /// True if no further page belongs into this batch.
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

    /// Drops what follows the first `effects`. True if the batch has that many.
    pub(super) fn cut_to(&mut self, effects: u64) -> bool {
        let end = Offset(self.after.0.saturating_add(effects));
        self.end_at(self.upto.min(end));
        self.upto == end
    }

    /// The error of the database at `step`, if it has failed.
    pub(super) fn error_at(&self, step: Step) -> Option<&String> {
        self.failed.get(&step)
    }

    /// Notes that a statement of `step` has failed. The batch ends there, so that each failure repeats few statements.
    pub(super) fn fail(&mut self, step: Step, error: String) {
        self.failed.insert(step, error);
        self.end_at(step.at);
    }

    /// Bisects for a constraint that has failed at the commit of `steps`, which does not identify the statement.
    pub(super) fn fail_commit(&mut self, steps: &[Step], error: String) {
        let (Some(first), Some(last)) = (steps.first(), steps.last()) else { return };
        if first.at == last.at {
            return self.fail(*first, error);
        }
        // Keep the effects up to the middle statement, but always drop the last effect.
        self.end_at(steps[steps.len() / 2].at.min(Offset(last.at.0 - 1)));
    }

    fn end_at(&mut self, upto: Offset) {
        self.events.truncate(self.events.partition_point(|it| it.meta.position.offset <= upto));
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
        let mut steps =
            [1, 2, 3, 3, 3, 3].map(|at| Step { at: Offset(at), event: (Offset(at), 0) }).to_vec();
        let mut ends = Vec::new();
        while batch.error_at(steps[0]).is_none() {
            batch.fail_commit(&steps, "it fails".to_owned());
            steps.retain(|step| step.at <= batch.upto);
            ends.push(batch.upto.0);
        }
        assert_eq!(ends, [2, 1, 1]);
    }
}
