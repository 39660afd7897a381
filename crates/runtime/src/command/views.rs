//! Lets a command wait for the views of its service, and guards the decisions that a handler makes from views.
//!
//! A view is a projection or a table. It folds events after they are applied, so it may lag behind the journal. This
//! file has [`Views`], which waits until the views of one service have reached an offset. The folds themselves are in
//! the feature folder [`views`](crate::views). [`catching_up`] has the wait of code without a `Tx`.
//!
//! The children implement *guards*. A handler that decides from a view calls `tx.require(tag)`. If the view had not yet
//! folded some event with that tag, the effect does not count and the handler runs again.
//!
//! - [`guard`] chooses the offset after which an event with the tag makes the handler run again.
//! - [`all_views`] describes the views of the node for the guards.
//! - [`reach`] works out which views the guard of each service covers, while the node is built.
//! - [`tag_checks`] looks for mistakes in the required tags, with the help of the next three.
//! - [`tags`] finds a required tag that matches no event.
//! - [`void_guards`] watches the handlers that require a tag and do not record it.
//! - [`claims`] makes two handlers conflict if they take the same value, such as a user name, under different tags.

mod all_views;
mod catching_up;
mod claims;
mod guard;
mod reach;
mod tag_checks;
mod tags;
mod void_guards;

use std::sync::Arc;

use catga_core::Offset;
use catga_journal::Watermark;

pub(crate) use self::all_views::Gaps;
pub(crate) use self::guard::{Guard, GuardedViews};
pub(crate) use self::reach::ViewReach;
pub(crate) use self::tags::DeclaredTags;
pub(crate) use self::void_guards::Decider;
use crate::base::race::yield_now;

/// The projections and tables that one service reads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Views {
    /// How far each of the service's own views has folded.
    own: Arc<[Arc<Watermark>]>,
    /// True if one of the service's own views is a projection.
    pub(crate) has_projection: bool,
    /// The views that `Tx::require` covers in the service. They include the views of the other services that it can
    /// query.
    pub(crate) guarded: Arc<GuardedViews>,
}

impl Views {
    /// Creates a `Views` that is only used to wait for `watermarks`. Its `guarded` set is empty.
    pub(crate) fn new(watermarks: Vec<Arc<Watermark>>) -> Self {
        Self { own: watermarks.into(), has_projection: false, guarded: Arc::default() }
    }

    /// Waits until each view has folded up to `offset` or is quarantined (stopped for good after a failure).
    pub(crate) async fn reach(&self, offset: Offset) {
        for folded in &*self.own {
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
