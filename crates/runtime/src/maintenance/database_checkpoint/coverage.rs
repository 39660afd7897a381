//! Makes retention wait until the views in the database's checkpoint include the events that are to be forgotten.
//!
//! A node that starts from the checkpoint first applies the rest of the log, and only then installs the checkpoint's
//! copies of the views. Suppose that the copy of the view `sales` has not folded a certain payment, and that an effect
//! in the rest of the log forgets this payment. The node could then never fold the payment, and `sales` would lack it
//! for ever.
//!
//! So two offsets are tracked for each view. Retention raises `wanted` to the offset up to which it wants to forget.
//! Once the next checkpoint is written and *accepted* (read back and verified), `covered` rises to that offset, and
//! retention may forget the events.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_journal::Journal;
use catga_vocabulary::{Offset, StreamName};

use crate::read_models::provenance::Provenance;
use crate::read_models::stored_view::StoredView;

/// Tracks, for each view, how far its copy in the accepted checkpoint has folded.
pub(crate) struct ViewCoverage {
    /// The views of this node that cannot be rebuilt completely once some of their events are forgotten.
    views: Vec<CoveredView>,
}

struct CoveredView {
    view: Arc<dyn StoredView>,
    /// The offset of the newest event that retention wants to forget, and that waits for nothing but a checkpoint.
    ///
    /// This node has already [released](crate::read_models::copies) that event, that is, agreed to forget it. A checkpoint is
    /// written as a backup, which takes only view copies that include all released events. So any later checkpoint
    /// covers this offset.
    wanted: AtomicU64,
    /// The copy of the view in the accepted checkpoint includes all events up to this offset.
    covered: AtomicU64,
}

/// Says which views a new checkpoint must contain. It has one element for each of [`ViewCoverage::views`].
///
/// An element is the offset that the view's copy will cover. It is `None` if the view needs no copy, because a rebuild
/// from the history would be complete.
pub(super) struct NeededViews(Vec<Option<u64>>);

impl ViewCoverage {
    pub(super) fn new(all_views: &[Arc<dyn StoredView>]) -> Self {
        let mut views = Vec::new();
        for view in all_views {
            // Skip the views that need no forgotten events, and those with no files to copy, such as a table in
            // PostgreSQL or a projection without checkpoints.
            if view.provenance().needs_forgotten && !view.file_names().is_empty() {
                views.push(CoveredView {
                    view: view.clone(),
                    wanted: AtomicU64::new(0),
                    covered: AtomicU64::new(0),
                });
            }
        }
        Self { views }
    }

    /// Asks whether the accepted checkpoint allows the events of `stream` up to `offset` to be forgotten.
    ///
    /// Returns `None` if it does. Otherwise this requests a new checkpoint, and returns one of the views whose copy
    /// lacks these events. Call this only for events that no other reader needs.
    pub(crate) fn request(&self, stream: &StreamName, offset: Offset) -> Option<&Provenance> {
        let mut behind = None;
        // The loop does not stop at the first view that is behind, since the next checkpoint must cover all of them.
        for CoveredView { view, wanted, covered } in &self.views {
            let provenance = view.provenance();
            if offset.0 > covered.load(Ordering::Relaxed) && provenance.forgotten.watches(stream) {
                wanted.fetch_max(offset.0, Ordering::Relaxed);
                behind = Some(provenance);
            }
        }
        behind
    }

    /// Returns the views that a checkpoint must have if it begins now. A view is needed if retention wants to forget
    /// some of its events, or may have forgotten some already.
    pub(super) async fn needed_views(&self, journal: &dyn Journal) -> NeededViews {
        let mut offsets = Vec::new();
        for CoveredView { view, wanted, .. } in &self.views {
            let wanted = wanted.load(Ordering::Relaxed);
            let is_needed = wanted > 0 || view.provenance().forgotten.may_exist(journal).await;
            offsets.push(is_needed.then_some(wanted));
        }
        NeededViews(offsets)
    }

    /// True if retention waits for a new checkpoint, or if the newest checkpoint lacks a needed view. `view_files`
    /// names the view files in that checkpoint.
    pub(super) async fn needs_new_checkpoint(
        &self,
        view_files: &[String],
        journal: &dyn Journal,
    ) -> bool {
        if self.views.iter().any(CoveredView::blocks_retention) {
            return true;
        }
        let needed = self.needed_views(journal).await;
        self.missing_view(&needed, view_files).is_some()
    }

    /// Names the first `needed` view whose files are not all among `view_files`.
    pub(super) fn missing_view(
        &self,
        needed: &NeededViews,
        view_files: &[String],
    ) -> Option<String> {
        for (CoveredView { view, .. }, offset) in self.views.iter().zip(&needed.0) {
            let is_needed = offset.is_some();
            if is_needed && !view.file_names().iter().all(|name| view_files.contains(name)) {
                return Some(view.provenance().to_string());
            }
        }
        None
    }

    /// Notes that a new checkpoint was accepted. `needed` must have been read before that checkpoint began.
    pub(super) fn cover(&self, needed: &NeededViews) {
        for (view, offset) in self.views.iter().zip(&needed.0) {
            view.covered.store(offset.unwrap_or(0), Ordering::Relaxed);
        }
    }

    /// Notes that this process has not accepted the newest checkpoint, for example because another leader has written
    /// it. The views in that checkpoint may be older, so no event counts as covered.
    pub(super) fn uncover(&self) {
        for view in &self.views {
            view.covered.store(0, Ordering::Relaxed);
        }
    }

    /// Notes that this node does not lead. The requests of retention are dropped too, since forgetting the events is up
    /// to the leader.
    pub(super) fn reset(&self) {
        self.uncover();
        for view in &self.views {
            view.wanted.store(0, Ordering::Relaxed);
        }
    }
}

impl CoveredView {
    /// True if retention waits for a newer copy of this view.
    fn blocks_retention(&self) -> bool {
        self.wanted.load(Ordering::Relaxed) > self.covered.load(Ordering::Relaxed)
    }
}
