//! Chooses the offset for `Tx::require`: an event with the required tag after that offset makes the effect conflict.
//!
//! A handler that decides from a view calls `tx.require(tag)`. Its effect then counts only if no event with the tag was
//! recorded after a certain offset. That is the offset of the slowest view that the handler may read. For example, if
//! the journal is at 100 and a view is at 97, an event with the tag at 98 makes the handler run again.
//!
//! A service's *guard* computes that offset from a set of views, which it is said to *cover*. These are the service's
//! own views, and the views of the services that it can query. If a handler turns out to read any other view, the guard
//! covers that view from then on. It does not simply cover all views of the node, since one lagging table would then
//! delay the commands of all services.
//!
//! If no offset is safe, because a view may have lacked events, the guard demands that the tag was never used, or fails
//! the attempt.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use catga_core::{Condition, Fault, FaultCode, Offset, Staged, ViewSet};
use catga_journal::Watermark;
use catga_journal::failpoints::Failpoint;

use super::all_views::{AllViews, TableGaps, bit, overlaps};

/// The views that the conditions of one service cover.
#[derive(Debug, Default)]
pub(crate) struct GuardedViews {
    /// The covered views, as the bits of a [`ViewSet`]. The set only grows.
    pub(super) covered: AtomicU64,
    /// All views of the node. Set once all services are built.
    pub(super) all: Arc<OnceLock<AllViews>>,
}

/// How far the covered views had folded when one run of a handler began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Guard {
    /// The offset of the covered view that was furthest behind. An event with a required tag after this offset is a
    /// conflict.
    pub(crate) offset: Offset,
    /// The views from which `offset` was computed, as the bits of a [`ViewSet`].
    covered: u64,
}

impl GuardedViews {
    /// True if any service of the node reads a deferred table or `States`: views that commands do not wait for.
    pub(crate) fn has_deferred_table(&self) -> bool {
        self.all.get().is_some_and(|all| all.has_deferred_table)
    }

    /// Makes the guard for an attempt that begins now. The node has applied the journal up to `applied`.
    ///
    /// A quarantined view (one that has stopped after a failure) is left out. It rejects reads, so no decision can rest
    /// on it. It also never advances, so its offset would make each effect with a `Tx::require` conflict forever.
    pub(crate) fn begin(&self, applied: Offset) -> Guard {
        let covered = self.covered.load(Ordering::Relaxed);
        let lagging = self.members(covered).filter_map(|folded| {
            let offset = folded.get();
            (offset < applied && !folded.is_closed()).then_some(offset)
        });
        let offset = match lagging.min() {
            Some(slowest) if !Failpoint::GuardIgnoresViews.is_active() => slowest,
            _ => applied,
        };
        Guard { offset, covered }
    }

    /// Makes the `conditions` of an attempt cover the views that its handler has `read`.
    ///
    /// Returns true if one of the conditions is on a tag.
    ///
    /// # Errors
    /// When the attempt requires a tag, and has read a table that has stopped or that lacks an event with the tag.
    pub(crate) fn finish(
        &self,
        guard: Guard,
        read: ViewSet,
        conditions: &mut [Condition],
    ) -> Result<bool, Fault> {
        if !conditions.iter().any(|condition| matches!(condition, Condition::TagQuiet { .. })) {
            return Ok(false);
        }
        if overlaps(read, ViewSet::STOPPED) {
            return Err(Fault::new(
                FaultCode::ProjectionQuarantined,
                "the handler has read a table that has stopped, so `Tx::require` cannot guard its \
                 decision; `/health` names the table",
            ));
        }

        // The handler may have missed events if it has read a view that the guard did not cover: that view may have
        // been behind the guard's offset.
        let mut may_have_missed = read.0 & !guard.covered != 0;
        for TableGaps { table, gaps } in self.tables() {
            if !overlaps(*table, read) {
                continue;
            }
            let is_lacking = |condition: &Condition| match condition {
                Condition::TagQuiet { tag, .. } => gaps.lacks(tag),
                _ => false,
            };
            if conditions.iter().any(is_lacking) {
                return Err(Fault::new(
                    FaultCode::ProjectionQuarantined,
                    "the handler has read a table whose dead letters hold back an event with the tag of \
                     `Tx::require`; `/health` names the table",
                ));
            }
            // The handler may also have missed events if a gap (an effect that the table had skipped) was closed during
            // the attempt. The gap may still have been open when the handler read the table.
            may_have_missed |= gaps.filled_at() > guard.offset;
        }

        if may_have_missed {
            // It is unknown how stale the handler's data was. So let the effect count only if no event has ever had one
            // of the required tags. Also cover the views that the handler has read, so that a rerun after a conflict
            // gets a proper offset.
            self.covered.fetch_or(read.0, Ordering::Relaxed);
            require_unused(conditions);
        }
        Ok(true)
    }

    /// Tightens the conditions if the attempt has `read` an incomplete view, and records events or sends. An incomplete
    /// view lacks events that the journal has forgotten. The effect then counts only if no event has ever had one of
    /// the required tags.
    ///
    /// Returns true if it has tightened the conditions.
    pub(crate) fn distrust_incomplete(&self, read: ViewSet, staged: &mut Staged) -> bool {
        let has_read_incomplete = self.all.get().is_some_and(|all| all.is_incomplete(read));
        let is_distrusted = has_read_incomplete && !records_nothing(staged);
        if is_distrusted {
            require_unused(&mut staged.conditions);
        }
        is_distrusted
    }

    /// The fault of a handler whose guard relies on an incomplete view.
    #[cold]
    pub(crate) fn incomplete_view() -> Fault {
        Fault::new(
            FaultCode::ProjectionQuarantined,
            "the handler has read a view that lacks forgotten events, so `Tx::require` cannot guard its decision; \
             `/health` names the view",
        )
    }

    /// Waits until each covered view has folded up to `offset` or is quarantined.
    pub(crate) async fn reach(&self, offset: Offset) {
        let members: Vec<_> = self.members(self.covered.load(Ordering::Relaxed)).collect();
        for folded in members {
            folded.reach(offset).await;
        }
    }

    /// Returns all views of the node that lack an effect up to `offset`, whether this guard covers them or not.
    ///
    /// The result always includes [`ViewSet::STOPPED`], the bit that stands for any stopped table.
    pub(crate) fn behind(&self, offset: Offset) -> ViewSet {
        let mut behind = ViewSet::STOPPED;
        let Some(all) = self.all.get() else { return behind };
        for (number, folded) in all.numbered.iter().enumerate() {
            if folded.get() < offset {
                behind.0 |= bit(number);
            }
        }

        // A table also lacks the effects that it has skipped: its gaps. Read them after the offsets. A table notes a
        // gap before its offset passes that gap, so this order cannot miss one.
        for TableGaps { table, gaps } in &all.tables {
            if gaps.has_any_upto(offset) {
                behind.0 |= table.0;
            }
        }
        behind
    }

    /// The watermarks of the views whose bits are in `set`.
    fn members(&self, set: u64) -> impl Iterator<Item = &Arc<Watermark>> {
        let candidates: &[Arc<Watermark>] = match self.all.get() {
            // A service without views skips the scan.
            Some(all) if set != 0 => &all.numbered,
            _ => &[],
        };
        let numbered = candidates.iter().enumerate();
        numbered.filter(move |(number, _)| set & bit(*number) != 0).map(|(_, folded)| folded)
    }

    /// All tables of the node.
    fn tables(&self) -> &[TableGaps] {
        self.all.get().map_or(&[], |all| &all.tables)
    }
}

/// True if the transaction has neither events nor sends.
#[inline]
pub(super) fn records_nothing(staged: &Staged) -> bool {
    staged.events.is_empty() && staged.sends.is_empty()
}

/// Changes each condition on a tag so that it holds only if no event has ever had the tag.
fn require_unused(conditions: &mut [Condition]) {
    for condition in conditions {
        if let Condition::TagQuiet { after, .. } = condition {
            *after = Offset::ZERO;
        }
    }
}
