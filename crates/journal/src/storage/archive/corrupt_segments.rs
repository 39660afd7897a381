use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::storage::segment::SegmentError;

/// The segments found corrupt, to be repaired. It outlives the archive, since a repair returns a
/// new one.
#[derive(Debug, Default)]
pub(crate) struct CorruptSegments {
    /// By first offset, with the error once the scrub has confirmed it.
    segments: Mutex<BTreeMap<u64, Option<String>>>,
    noticed: Notify,
}

impl CorruptSegments {
    /// Reports that the segment with the first offset `first` cannot be read.
    #[cold]
    pub(crate) fn report(&self, first: u64, error: &SegmentError) {
        let mut segments = self.segments.lock();
        if let Entry::Vacant(entry) = segments.entry(first) {
            entry.insert(None);
            tracing::error!(%error, "history segment is corrupt");
            self.noticed.notify_one();
        }
    }

    /// Notes the `error` with which the scrub has read a reported segment; none if it could read it.
    pub(crate) fn confirm(&self, first: u64, error: Option<&SegmentError>) {
        if let Some(confirmed) = self.segments.lock().get_mut(&first) {
            *confirmed = error.map(ToString::to_string);
        }
    }

    /// The errors that the scrub has confirmed. Each names its file.
    pub(crate) fn confirmed(&self) -> Vec<String> {
        self.segments.lock().values().flatten().cloned().collect::<Vec<_>>()
    }

    /// Marks the segment with the first offset `first` as repaired.
    pub(crate) fn mark_repaired(&self, first: u64) {
        self.segments.lock().remove(&first);
    }

    /// The first offsets of the corrupt segments.
    pub(crate) fn segments(&self) -> BTreeSet<u64> {
        self.segments.lock().keys().copied().collect()
    }

    /// Resolves once another segment was reported, since the last call.
    pub(crate) async fn noticed(&self) {
        self.noticed.notified().await;
    }
}
