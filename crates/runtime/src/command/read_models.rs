//! Lets a command wait for the views of its service, and guards the decisions that a handler makes from views.
//!
//! A view is a projection or a table. It folds events after they are applied, so it may lag behind the journal. This
//! file has [`Views`], which waits until the views of one service have reached an offset. The folds themselves are in
//! the feature folder [`read_models`](crate::read_models). [`catching_up`] has the wait of code without a `Tx`.
//!
//! The children implement *guards*: each read of a handler with a `Tx` adds a condition to its effect. If an event has
//! changed what the handler read, the effect does not count and the handler runs again.
//!
//! - [`all_views`] describes the views of the node.
//! - [`reach`] finds the views that a service can read through other services.
//! - [`declared_events`] knows their events and tags, and so what `tx.require(tag)` narrows.
//! - [`list_tags`] finds the required tags that narrow a list.
//! - [`guard`] turns the reads of a handler into conditions.
//! - [`own_events`] refuses a read that lacks an event of its own transaction.
//! - [`turn`] queues the handlers whose guards have failed.
//! - [`shields`] delays the effects that would make such a handler fail again.

mod all_views;
mod catching_up;
mod declared_events;
mod guard;
mod list_tags;
mod own_events;
mod reach;
mod shields;
mod turn;

use std::sync::{Arc, OnceLock};

use catga_journal::Watermark;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::Offset;

pub(crate) use self::all_views::{AllViews, Gaps, KnownView};
pub(crate) use self::declared_events::DeclaredEvents;
pub(crate) use self::guard::{
    CONTENTION_REMEDY, Guards, check_required, incomplete_view, note_condition, note_stream,
};
pub(crate) use self::reach::ViewReach;
pub(crate) use self::shields::{Shield, ShieldNumber, Shields};
pub(crate) use self::turn::{Contest, Turn};
use crate::base::race::yield_now;

/// Some projections and tables, such as those that one service reads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Views {
    /// How far each of the views has folded.
    own: Arc<[Arc<Watermark>]>,
    /// For a service, also the views of the services that it can ask. Set once all services are built.
    reachable: Arc<OnceLock<Vec<Arc<Watermark>>>>,
    /// True if one of a service's own views is a projection.
    pub(crate) has_projection: bool,
}

impl Views {
    pub(crate) fn new(watermarks: Vec<Arc<Watermark>>) -> Self {
        Self { own: watermarks.into(), reachable: Arc::default(), has_projection: false }
    }

    fn reachable(&self) -> &[Arc<Watermark>] {
        match self.reachable.get() {
            Some(reachable) => reachable,
            None => &self.own,
        }
    }

    /// The offset of the reachable view that is furthest behind `applied`. The conditions of `tx.require` begin there
    /// at the latest, so that they also cover the reads of a task that shares an `Arc`.
    ///
    /// A quarantined view is left out: it rejects reads, and its offset would make each such effect conflict forever.
    pub(crate) fn slowest(&self, applied: Offset) -> Offset {
        let lagging = self.reachable().iter().filter_map(|folded| {
            let offset = folded.get();
            (offset < applied && !folded.is_closed()).then_some(offset)
        });
        match lagging.min() {
            Some(slowest) if !Failpoint::GuardIgnoresViews.is_active() => slowest,
            _ => applied,
        }
    }

    /// Waits until each view has folded up to `offset` or is quarantined (stopped for good after a failure).
    pub(crate) async fn reach(&self, offset: Offset) {
        for folded in &*self.own {
            folded.reach(offset).await;
        }
    }

    /// Waits until `applied` is at `offset`, and then for the views. False if the log has stopped before it.
    pub(crate) async fn reach_after(&self, applied: &Watermark, offset: Offset) -> bool {
        if !applied.reach(offset).await {
            return false;
        }
        self.reach(offset).await;
        true
    }

    /// As [`reach`](Self::reach), for all views that [`slowest`](Self::slowest) looks at.
    pub(crate) async fn reach_for_tags(&self, offset: Offset) {
        for folded in self.reachable() {
            folded.reach(offset).await;
        }
    }

    /// True if all views have folded up to `offset`. With a quarantined view, this may never become true.
    #[inline]
    pub(crate) fn are_at(&self, offset: Offset) -> bool {
        self.own.iter().all(|folded| folded.get() >= offset)
    }

    /// Like [`are_at`](Self::are_at), but if a view is behind, yields once and checks again.
    ///
    /// The tasks that fold the views were woken before the caller, so they have usually finished after one yield. That
    /// is cheaper than waiting on their watermarks.
    pub(crate) async fn are_at_after_yield(&self, offset: Offset) -> bool {
        if self.are_at(offset) {
            return true;
        }
        yield_now().await;
        self.are_at(offset)
    }
}
