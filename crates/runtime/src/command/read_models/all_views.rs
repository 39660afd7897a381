//! Describes the projections, tables and indexes of a node, as far as the guards need to know them.
//!
//! The builder adds the views while it constructs the services. Each read names its view by a [`ViewId`].

use std::fmt::Debug;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use catga_journal::Watermark;
use catga_vocabulary::{Offset, ViewId, ViewSet};

use super::DeclaredEvents;

/// The number of nodes that this process has built.
static NODES: AtomicU32 = AtomicU32::new(0);

/// The views of a node.
#[derive(Debug)]
pub(crate) struct AllViews {
    /// Tells the reads of this node from those of another node in the same process.
    pub(super) node: u32,
    /// The views, by their numbers.
    pub(super) views: Vec<KnownView>,
    /// The events of each declared aggregate.
    pub(super) aggregates: Vec<DeclaredEvents>,
    /// True if a service reads a deferred table or `States`, for which commands do not wait.
    pub(crate) has_deferred: bool,
}

/// A projection, a table, or the indexes of an aggregate.
#[derive(Debug)]
pub(crate) struct KnownView {
    pub(crate) name: Arc<str>,
    pub(crate) events: DeclaredEvents,
    /// How far it has folded. `None` if each read first waits for the view to catch up.
    pub(crate) folded: Option<Arc<Watermark>>,
    /// Set once the view is known to lack events, or may be wrong.
    pub(crate) flaw: Arc<OnceLock<&'static str>>,
    /// `None` unless it is a table.
    pub(crate) gaps: Option<Arc<dyn Gaps>>,
}

/// The gaps of a table: the effects that it could not store. Its offset has moved past them.
pub(crate) trait Gaps: Debug + Send + Sync {
    /// True if one of the missing effects is at or before `offset`.
    fn has_any_upto(&self, offset: Offset) -> bool;
}

impl Default for AllViews {
    fn default() -> Self {
        Self {
            node: NODES.fetch_add(1, Ordering::Relaxed),
            views: Vec::new(),
            aggregates: Vec::new(),
            has_deferred: false,
        }
    }
}

impl AllViews {
    /// Adds `view`, unless an earlier service has it too. A table that is also read as a deferred one has two ids.
    pub(crate) fn add(&mut self, view: KnownView) -> ViewId {
        let is_same = |known: &KnownView| {
            known.name == view.name && known.folded.is_some() == view.folded.is_some()
        };
        let number = self.views.iter().position(is_same).unwrap_or(self.views.len());
        if number == self.views.len() {
            self.views.push(view);
        }
        ViewId { node: self.node, number }
    }

    /// Notes the events of a declared aggregate, whose tags a handler may require.
    pub(crate) fn add_aggregate(&mut self, events: DeclaredEvents) {
        self.aggregates.push(events);
    }

    /// The views that lack an effect up to `offset`. The result always includes [`ViewSet::STOPPED`].
    pub(crate) fn behind(&self, offset: Offset) -> ViewSet {
        let mut behind = ViewSet::STOPPED;
        for (number, view) in self.views.iter().enumerate() {
            // A table notes a gap before its offset passes that gap, so this order cannot miss one.
            let is_behind = view.folded.as_ref().is_some_and(|folded| folded.get() < offset)
                || view.gaps.as_ref().is_some_and(|gaps| gaps.has_any_upto(offset));
            if is_behind {
                let id = ViewId { node: self.node, number };
                behind.0 |= id.set().0;
            }
        }
        behind
    }
}
