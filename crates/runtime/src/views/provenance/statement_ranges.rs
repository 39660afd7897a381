//! Divides the digest of a table's statements by offsets, so that a forgotten event spoils only the digest of its range.

use catga_core::{Offset, Statement};

use super::StatementDigest;

/// The most ranges. Each transaction stores them, in about 25 bytes each.
const RANGES_MAX: usize = 32;

/// Digests, oldest first. Each ends where the next begins. Newer ranges are shorter, since old events are forgotten
/// first.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct StatementRanges(Vec<StatementDigest>);

impl Default for StatementRanges {
    fn default() -> Self {
        Self(vec![StatementDigest::default()])
    }
}

impl StatementRanges {
    /// An earlier release has stored the `whole` without `ranges`.
    pub(crate) fn of(whole: StatementDigest, ranges: &[StatementDigest]) -> Self {
        Self(if ranges.is_empty() { vec![whole] } else { ranges.to_vec() })
    }

    /// The same ranges without statements.
    pub(crate) fn emptied(&self) -> Self {
        Self(self.0.iter().map(|it| StatementDigest::empty(Offset(it.after))).collect())
    }

    pub(crate) fn digests(&self) -> &[StatementDigest] {
        &self.0
    }

    pub(crate) fn whole(&self) -> StatementDigest {
        self.0.iter().copied().reduce(StatementDigest::join).unwrap_or_default()
    }

    /// Begins a range for the events `after` an offset. No statement so far may be of such an event.
    pub(crate) fn begin(&mut self, after: Offset) {
        if self.0.last().is_some_and(|last| last.after < after.0) {
            self.0.push(StatementDigest::empty(after));
        }
        if self.0.len() > RANGES_MAX {
            // Joins the two neighbours that are shortest for their age.
            let share = |at: &usize| {
                let from = self.0[*at].after;
                let to = self.0[at + 2].after;
                to.abs_diff(from).saturating_mul(1024) / after.0.abs_diff(from).max(1)
            };
            let at = (0..self.0.len() - 2).min_by_key(share).unwrap_or(0);
            let next = self.0.remove(at + 1);
            self.0[at] = self.0[at].join(next);
        }
    }

    /// Adds a `statement` of the event at this offset and index.
    pub(crate) fn add(&mut self, place: (Offset, u32), statement: &Statement) {
        if let Some(range) = self.0.iter_mut().rfind(|it| it.after < place.0.0) {
            range.add(place, statement);
        }
    }
}
