//! How far the views of a service have folded. An offset goes in; the wait ends when all of them have reached it.

mod claims;
mod guard;
mod tags;
mod void_guards;

use std::sync::Arc;

use catga_core::Offset;
use catga_journal::Watermark;

pub(crate) use self::guard::{Gaps, Guard, GuardedViews, ViewReach};
pub(crate) use self::tags::DeclaredTags;
pub(crate) use self::void_guards::Decider;
use crate::base::race::yield_now;

/// The watermarks of the projections and tables that one service reads. Waits skip quarantined views.
#[derive(Clone, Debug, Default)]
pub(crate) struct Views {
    own: Arc<[Arc<Watermark>]>,
    pub(crate) guarded: Arc<GuardedViews>,
}

impl Views {
    pub(crate) fn new(watermarks: Vec<Arc<Watermark>>) -> Self {
        Self { own: watermarks.into(), guarded: Arc::default() }
    }

    /// Waits until all views are folded up to `offset` or quarantined.
    pub(crate) async fn reach(&self, offset: Offset) {
        for folded in &*self.own {
            folded.reach(offset).await;
        }
    }

    /// True if all views are folded up to `offset`. A quarantined one may never be.
    pub(crate) fn are_at(&self, offset: Offset) -> bool {
        self.own.iter().all(|folded| folded.get() >= offset)
    }

    /// Like [`are_at`](Self::are_at), but yields once if not. The folds were woken before the caller and have
    /// usually finished then, which is cheaper than waiting for them.
    pub(crate) async fn are_at_after_yield(&self, offset: Offset) -> bool {
        if self.are_at(offset) {
            return true;
        }
        yield_now().await;
        self.are_at(offset)
    }
}
