//! Lowers the thresholds of a node, so that a short recording has all its formats, and notes which it has reached.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use catga_journal::observed::{self, Observer, Probe, Threshold};
use catga_journal::{Delivered, LogIndex};
use catga_vocabulary::NodeName;
use parking_lot::Mutex;

/// The observer of a recording, or of the checks of its crash states.
pub(super) struct Probes {
    /// Whether each state of a projection counts as large, and is written in small frames.
    streams_states: bool,
    reached: Mutex<BTreeSet<Probe>>,
}

impl Probes {
    /// Makes the node save its indexes after each change.
    pub(super) fn of_indexes() -> Arc<Self> {
        Arc::new(Self { streams_states: false, reached: Mutex::default() })
    }

    /// Also makes the node stream the states of its projections.
    pub(super) fn of_all_views() -> Arc<Self> {
        Arc::new(Self { streams_states: true, reached: Mutex::default() })
    }

    /// Observes the nodes that `run` starts.
    pub(super) fn observe<T>(self: &Arc<Self>, run: impl FnOnce() -> T) -> T {
        observed::observe(Some(self.clone()));
        let result = run();
        observed::observe(None);
        result
    }

    /// Returns those of `wanted` that no node has reached.
    pub(super) fn missing(&self, wanted: &[Probe]) -> Vec<Probe> {
        let reached = self.reached.lock();
        wanted.iter().copied().filter(|probe| !reached.contains(probe)).collect()
    }
}

impl Observer for Probes {
    fn applied(&self, _: &NodeName, _: &Delivered, _: bool) {}

    fn checkpoint(&self, _: &NodeName, _: LogIndex, _: &Bytes) {}

    fn reached(&self, probe: Probe) {
        self.reached.lock().insert(probe);
    }

    fn threshold(&self, threshold: Threshold) -> Option<usize> {
        match threshold {
            Threshold::LargeState => self.streams_states.then_some(1),
            Threshold::Frame => self.streams_states.then_some(16),
            Threshold::UnsavedIndexes => Some(1),
        }
    }
}
