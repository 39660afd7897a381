use std::collections::BTreeSet;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::storage::segment::SegmentError;

/// The segments found corrupt, to be repaired. It outlives the archive, since a repair returns a
/// new one.
#[derive(Debug, Default)]
pub(crate) struct CorruptSegments {
    /// By first offset.
    segments: Mutex<BTreeSet<u64>>,
    noticed: Notify,
}

impl CorruptSegments {
    /// Reports that the segment with the first offset `first` cannot be read.
    #[cold]
    pub(crate) fn report(&self, first: u64, error: &SegmentError) {
        if self.segments.lock().insert(first) {
            tracing::error!(%error, "history segment is corrupt; fetching it from another node");
            self.noticed.notify_one();
        }
    }

    /// Marks the segment with the first offset `first` as repaired.
    pub(crate) fn mark_repaired(&self, first: u64) {
        self.segments.lock().remove(&first);
    }

    /// The first offsets of the corrupt segments.
    pub(crate) fn segments(&self) -> BTreeSet<u64> {
        self.segments.lock().clone()
    }

    /// Resolves once another segment was reported, since the last call.
    pub(crate) async fn noticed(&self) {
        self.noticed.notified().await;
    }
}
