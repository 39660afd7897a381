//! Describes all projections and tables of a node, as far as the guards (the conditions of `Tx::require`) need to know
//! them.
//!
//! The views are numbered in the order in which the builder adds them. A view's number selects its bit in a
//! [`ViewSet`]. Such a set tracks which views a handler has read.

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use catga_core::{NewEvent, Offset, Tag, ViewSet};
use catga_journal::Watermark;
use parking_lot::Mutex;

use super::claims::Claims;
use super::tags::DeclaredTags;
use super::void_guards::VoidGuards;

/// The highest bit that stands for views. All views numbered 62 or higher share it. The bit above it is
/// [`ViewSet::STOPPED`].
const LAST_BIT: usize = 62;

/// The views of a node. All services share one `AllViews`.
#[derive(Clone, Debug, Default)]
pub(super) struct AllViews {
    /// How far each view has folded, by the number of the view.
    pub(super) numbered: Vec<Arc<Watermark>>,
    pub(super) tables: Vec<TableGaps>,
    pub(super) has_deferred_table: bool,
    /// The view that stands for the `States` of each aggregate, with the name of the aggregate.
    pub(super) states: Vec<(ViewSet, &'static str)>,
    pub(super) completeness: Vec<Completeness>,
    /// The tags of each view, and those of each declared aggregate.
    pub(super) tags: Vec<TagSource>,
    pub(super) void_guards: Arc<Mutex<VoidGuards>>,
    pub(super) claims: Arc<Mutex<Claims>>,
}

/// A table, and the effects that are missing from its rows.
#[derive(Clone, Debug)]
pub(super) struct TableGaps {
    pub(super) table: ViewSet,
    pub(super) gaps: Arc<dyn Gaps>,
}

/// Tells whether a view is incomplete, which means that it lacks events that the journal has forgotten.
#[derive(Clone, Debug)]
pub(super) struct Completeness {
    pub(super) view: ViewSet,
    /// Set to an explanation once the view is known to be incomplete.
    pub(super) lacks: Arc<OnceLock<String>>,
}

/// The tags that the events of one view or one aggregate declare.
#[derive(Clone, Debug)]
pub(super) struct TagSource {
    /// `None` for an aggregate, whose tags count for all services.
    pub(super) view: Option<ViewSet>,
    pub(super) tags: DeclaredTags,
}

/// The gaps of a table: the effects that it could not store, and has skipped and set aside as dead letters.
///
/// The table's offset has moved past these effects. So `Tx::require`, which looks only at the events after that offset,
/// would not notice that the table lacks them.
pub(crate) trait Gaps: Debug + Send + Sync {
    /// True if one of the missing effects has an event with `tag`.
    fn lacks(&self, tag: &Tag) -> bool;

    /// True if one of the missing effects is at or before `offset`.
    fn has_any_upto(&self, offset: Offset) -> bool;

    /// No gap has been closed after this offset. A gap is closed when its effect is stored after all, or is discarded.
    fn filled_at(&self) -> Offset;
}

impl AllViews {
    /// True if one of the `read` views may fold `event`, or if no view was read.
    pub(super) fn folds(&self, read: ViewSet, event: &NewEvent) -> bool {
        read.0 == 0 || self.folds_named(read, &event.name)
    }

    /// True if one of the `read` views may fold the events that have the name `event`.
    pub(super) fn folds_named(&self, read: ViewSet, event: &str) -> bool {
        self.tags.iter().any(|source| {
            let is_read = source.view.is_some_and(|view| overlaps(view, read));
            is_read && source.tags.may_fold(event)
        })
    }

    /// True if one of the `read` views lacks forgotten events.
    pub(super) fn is_incomplete(&self, read: ViewSet) -> bool {
        let mut views = self.completeness.iter();
        views.any(|Completeness { view, lacks }| overlaps(*view, read) && lacks.get().is_some())
    }
}

/// The bit in a [`ViewSet`] that stands for the view with this `number`.
pub(super) fn bit(number: usize) -> u64 {
    1 << number.min(LAST_BIT)
}

/// True if the two sets have a view in common.
#[inline]
pub(super) fn overlaps(left: ViewSet, right: ViewSet) -> bool {
    left.0 & right.0 != 0
}
