//! A table keeps a digest (a hash) of the SQL statements that it has run. This file splits it into one digest for each
//! range of offsets.
//!
//! Once an event is forgotten, a digest that covers the event can no longer be computed from the history. With one
//! digest for each range, the other ranges can still be checked.

use catga_vocabulary::{Offset, Statement};

use super::StatementDigest;

/// The maximum number of ranges. It is small, since each transaction stores all ranges, at about 25 bytes each.
const RANGES_MAX: usize = 32;

/// The digests of consecutive ranges of offsets, oldest first. Each range ends where the next one begins.
///
/// Newer ranges are shorter than older ones, since old events are forgotten first.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct StatementRanges(Vec<StatementDigest>);

impl Default for StatementRanges {
    fn default() -> Self {
        Self(vec![StatementDigest::default()])
    }
}

impl StatementRanges {
    /// Restores the ranges from a table's stored `Proof`. If `ranges` is empty, because the proof was stored without
    /// them, the `whole` digest becomes the only range.
    pub(crate) fn of(whole: StatementDigest, ranges: &[StatementDigest]) -> Self {
        Self(if ranges.is_empty() { vec![whole] } else { ranges.to_vec() })
    }

    /// The same ranges without statements.
    pub(crate) fn emptied(&self) -> Self {
        Self(self.0.iter().map(|range| StatementDigest::empty(Offset(range.after))).collect())
    }

    pub(crate) fn digests(&self) -> &[StatementDigest] {
        &self.0
    }

    /// One digest of all ranges.
    pub(crate) fn whole(&self) -> StatementDigest {
        self.0.iter().copied().reduce(StatementDigest::join).unwrap_or_default()
    }

    /// Begins a new range for the events after the offset `after`. Call this before adding any statement of those
    /// events.
    pub(crate) fn begin(&mut self, after: Offset) {
        if self.0.last().is_some_and(|last| last.after < after.0) {
            self.0.push(StatementDigest::empty(after));
        }
        if self.0.len() > RANGES_MAX {
            self.join_shortest_pair(after);
        }
    }

    /// Joins the pair of neighbouring ranges with the smallest ratio of combined length to age. A pair's age is the
    /// distance from its start to `newest`. The last range has no end yet, so it is never joined.
    fn join_shortest_pair(&mut self, newest: Offset) {
        let length_per_age = |first: &usize| {
            let start = self.0[*first].after;
            let end = self.0[first + 2].after;
            let age = newest.0.abs_diff(start).max(1);
            // Scaled, so that the integer division keeps some precision.
            end.abs_diff(start).saturating_mul(1024) / age
        };
        let first = (0..self.0.len() - 2).min_by_key(length_per_age).unwrap_or(0);

        let second = self.0.remove(first + 1);
        self.0[first] = self.0[first].join(second);
    }

    /// Adds a `statement` of the event at `offset` and `index` to the range that covers the offset, if there is one.
    pub(crate) fn add(&mut self, offset: Offset, index: u32, statement: &Statement) {
        if let Some(range) = self.0.iter_mut().rfind(|range| range.after < offset.0) {
            range.add(offset, index, statement);
        }
    }
}
