//! Lets forgetting wait for the checkpoint in the database.
//!
//! A node that loads the checkpoint applies the rest of the log, and only then adopts the views. If the log forgets a
//! payment that the checkpoint's view of sales has not folded, that node lacks the sale for ever.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_core::{Offset, StreamName};
use catga_journal::Journal;

use crate::views::provenance::Provenance;
use crate::views::stored_view::StoredView;

/// How far the accepted checkpoint has the views of this node that need forgotten events.
pub(crate) struct ViewCoverage(Vec<CoveredView>);

struct CoveredView {
    view: Arc<dyn StoredView>,
    /// The offset of its newest event that waits only for the checkpoint. Retention has released that event, so each
    /// later backup has a copy of the view that includes it.
    wanted: AtomicU64,
    /// The accepted checkpoint needs no event of the view up to this offset.
    covered: AtomicU64,
}

/// For each view, the offset up to which a checkpoint that begins now has it; none if a rebuild would be complete.
pub(super) struct Needs(Vec<Option<u64>>);

impl ViewCoverage {
    pub(super) fn new(views: &[Arc<dyn StoredView>]) -> Self {
        let mut covered = Vec::new();
        for view in views {
            // A table without files is in a database itself.
            if view.provenance().needs_forgotten && !view.file_names().is_empty() {
                covered.push(CoveredView {
                    view: view.clone(),
                    wanted: AtomicU64::new(0),
                    covered: AtomicU64::new(0),
                });
            }
        }
        Self(covered)
    }

    /// Asks for a checkpoint that lets the events of `stream` up to `offset` be forgotten, which nothing else holds.
    /// Returns a view that the accepted checkpoint does not have that far.
    pub(crate) fn request(&self, stream: &StreamName, offset: Offset) -> Option<&Provenance> {
        let mut behind = None;
        for CoveredView { view, wanted, covered } in &self.0 {
            let provenance = view.provenance();
            if offset.0 > covered.load(Ordering::Relaxed) && provenance.forgotten.watches(stream) {
                wanted.fetch_max(offset.0, Ordering::Relaxed);
                behind = Some(provenance);
            }
        }
        behind
    }

    pub(super) async fn needs(&self, journal: &dyn Journal) -> Needs {
        let mut needs = Vec::new();
        for CoveredView { view, wanted, .. } in &self.0 {
            let wanted = wanted.load(Ordering::Relaxed);
            let is_needed = wanted > 0 || view.provenance().forgotten.may_exist(journal).await;
            needs.push(is_needed.then_some(wanted));
        }
        Needs(needs)
    }

    /// True if an event waits for a new checkpoint, or if the stored one with the files `attached` lacks a view.
    pub(super) async fn needs_more_than(&self, attached: &[String], journal: &dyn Journal) -> bool {
        let is_awaited = self
            .0
            .iter()
            .any(|view| view.wanted.load(Ordering::Relaxed) > view.covered.load(Ordering::Relaxed));
        if is_awaited {
            return true;
        }
        let needs = self.needs(journal).await;
        self.lacking(&needs, attached).is_some()
    }

    /// A needed view whose files are not among those `attached`.
    pub(super) fn lacking(&self, needs: &Needs, attached: &[String]) -> Option<String> {
        for (CoveredView { view, .. }, need) in self.0.iter().zip(&needs.0) {
            if need.is_some() && !view.file_names().iter().all(|name| attached.contains(name)) {
                return Some(view.provenance().to_string());
            }
        }
        None
    }

    /// Notes that a checkpoint is accepted which began with these `needs`.
    pub(super) fn cover(&self, needs: &Needs) {
        for (view, need) in self.0.iter().zip(&needs.0) {
            view.covered.store(need.unwrap_or(0), Ordering::Relaxed);
        }
    }

    /// Notes that the newest checkpoint is not the accepted one, so that its views may be older.
    pub(super) fn uncover(&self) {
        for view in &self.0 {
            view.covered.store(0, Ordering::Relaxed);
        }
    }

    /// Notes that another node leads, which forgets the waiting events.
    pub(super) fn reset(&self) {
        self.uncover();
        for view in &self.0 {
            view.wanted.store(0, Ordering::Relaxed);
        }
    }
}
