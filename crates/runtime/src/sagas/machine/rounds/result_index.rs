//! Caches, for each event that a saga has received, the offset at which the saga recorded it as a step's result.
//!
//! A [search](super) finds out whether another saga has received an event, by looking for a result that
//! contains the event. It adds all results that it reads to this cache. A later search can then skip the ranges that
//! are known not to contain its event. Without the cache, each repetition of some work, such as a monthly saga, would
//! read the results of all repetitions before it.

use std::collections::BTreeSet;

use catga_vocabulary::Offset;

use crate::sagas::records::event::EventCursor;

/// With more entries than this, the next search begins a new index.
const ENTRIES_MAX: usize = 65_536;

/// The step results that contain an event. It covers only the ranges of the journal that searches have read.
#[derive(Debug, Default)]
pub(super) struct ResultIndex {
    results: BTreeSet<IndexedResult>,
    /// The ranges that were read.
    pub(super) read: OffsetRanges,
    /// The ranges that were read before retention had forgotten any of their results. For these, the index has every
    /// result that was ever recorded.
    pub(super) complete: OffsetRanges,
}

/// One result of a step. The order of the fields keeps the results with the same event together, oldest first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct IndexedResult {
    event_offset: u64,
    event_version: u64,
    /// The offset of the effect that has the result.
    recorded_at: Offset,
}

/// A set of offsets, as sorted ranges that neither overlap nor touch.
#[derive(Debug, Default)]
pub(super) struct OffsetRanges(BTreeSet<OffsetRange>);

/// The offsets in `(after, upto]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct OffsetRange {
    after: Offset,
    upto: Offset,
}

impl ResultIndex {
    pub(super) fn is_full(&self) -> bool {
        self.results.len() + self.read.0.len() + self.complete.0.len() > ENTRIES_MAX
    }

    /// Notes that the effect at `recorded_at` has a result with `event`.
    pub(super) fn add(&mut self, event: EventCursor, recorded_at: Offset) {
        self.results.insert(IndexedResult::new(event, recorded_at));
    }

    /// The offset to which a search for `event` may skip from `after`. A read would find no result with `event` in
    /// between.
    pub(super) fn skip_read(&self, event: EventCursor, after: Offset) -> Offset {
        self.skip(&self.read, event, after)
    }

    /// Returns an offset up to which no result has ever contained `event`, counting forgotten results too.
    pub(super) fn skip_complete(&self, event: EventCursor) -> Offset {
        self.skip(&self.complete, event, Offset(event.offset))
    }

    /// Skips from `after` to the end of the range that contains it, but stops just before a result with `event`.
    fn skip(&self, ranges: &OffsetRanges, event: EventCursor, after: Offset) -> Offset {
        let range_end = ranges.last_from(after).map_or(after, |range| after.max(range.upto));

        let from = IndexedResult::new(event, after.next());
        let beyond = IndexedResult::new(event, range_end.next());
        match self.results.range(from..).next() {
            Some(next) if *next < beyond => Offset(next.recorded_at.0 - 1),
            _ => range_end,
        }
    }
}

impl IndexedResult {
    fn new(event: EventCursor, recorded_at: Offset) -> Self {
        Self { event_offset: event.offset, event_version: event.version, recorded_at }
    }
}

impl OffsetRanges {
    /// Adds the range `(after, upto]`, and merges it with the ranges that it overlaps or touches.
    pub(super) fn add(&mut self, mut after: Offset, mut upto: Offset) {
        while let Some(other) = self.last_from(upto)
            && other.upto >= after
        {
            self.0.remove(&other);
            after = after.min(other.after);
            upto = upto.max(other.upto);
        }
        if after < upto {
            self.0.insert(OffsetRange { after, upto });
        }
    }

    /// The last range that begins at `offset` or before it.
    fn last_from(&self, offset: Offset) -> Option<OffsetRange> {
        let bound = OffsetRange { after: offset, upto: Offset(u64::MAX) };
        self.0.range(..=bound).next_back().copied()
    }
}
