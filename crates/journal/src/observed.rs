//! Lets a simulator observe the replicas of its thread: each applied entry, counted effect and checkpoint. Has
//! an effect only in builds with the feature `failpoints`.

use bytes::Bytes;
use catga_vocabulary::{NewEvent, NodeName, Offset};

use crate::{Delivered, LogIndex};

/// Observes the replicas of a thread.
pub trait Observer: Send + Sync {
    /// The replica of `node` has applied an entry. `is_own` is true if this replica proposed the entry.
    fn applied(&self, node: &NodeName, entry: &Delivered, is_own: bool);

    /// A replica has counted the effect at `offset`, which has `events`.
    fn counted(&self, offset: Offset, events: &[NewEvent]) {
        let _ = (offset, events);
    }

    /// The replica of `node` writes a checkpoint with `engine`, up to the entry at `index`.
    fn checkpoint(&self, node: &NodeName, index: LogIndex, engine: &Bytes);

    /// A leader has found that a follower lacks entries that it acknowledged.
    fn entries_lost(&self) {}

    /// A node has reached `probe`.
    #[doc(hidden)]
    fn reached(&self, probe: Probe) {
        let _ = probe;
    }

    /// The bytes that replace `threshold`, if the simulated data is too small for the real one.
    #[doc(hidden)]
    fn threshold(&self, threshold: Threshold) -> Option<usize> {
        let _ = threshold;
        None
    }
}

/// Work that no answer of a node shows, and that a simulation must reach.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Probe {
    CompressedSegment,
    DroppedWrite,
    MergedSegment,
    WroteStreamedState,
    ReadStreamedState,
    ReadSeveralFrames,
    RestoredView,
    FetchedView,
    SavedIndexes,
    ResumedIndexes,
}

impl Probe {
    /// Tells the observer of this thread, if `is_reached`.
    #[inline]
    pub fn report_if(self, is_reached: bool) {
        if is_reached {
            show(|observer| observer.reached(self));
        }
    }
}

/// A size at which the checkpoint of a projection takes another form, or the indexes of an aggregate are saved.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Threshold {
    LargeState,
    Frame,
    UnsavedIndexes,
}

impl Threshold {
    /// Returns `bytes`, unless the observer of this thread replaces them.
    #[inline]
    pub fn or(self, mut bytes: usize) -> usize {
        show(|observer| bytes = observer.threshold(self).unwrap_or(bytes));
        bytes
    }
}

#[cfg(feature = "failpoints")]
thread_local! {
    /// Per thread, since a simulation runs on a single one.
    static HERE: std::cell::RefCell<Option<std::sync::Arc<dyn Observer>>> =
        const { std::cell::RefCell::new(None) };
}

/// Sets or removes the observer of this thread.
#[cfg(feature = "failpoints")]
pub fn observe(observer: Option<std::sync::Arc<dyn Observer>>) {
    HERE.set(observer);
}

/// Reports that a follower lacks entries that it acknowledged.
pub fn entries_lost() {
    show(|observer| observer.entries_lost());
}

/// Calls the observer of this thread, if there is one.
#[inline]
pub(crate) fn show(what: impl FnOnce(&dyn Observer)) {
    #[cfg(feature = "failpoints")]
    if let Some(observer) = HERE.with_borrow(Clone::clone) {
        what(&*observer);
    }
    #[cfg(not(feature = "failpoints"))]
    let _ = what;
}
