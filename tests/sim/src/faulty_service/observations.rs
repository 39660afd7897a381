use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use super::NodeDeliveries;

/// Records the faulty service's activity on all nodes. It survives their crashes.
#[derive(Debug, Default)]
pub(crate) struct Observations(pub(crate) Mutex<ObservedState>);

#[derive(Debug, Default)]
pub(crate) struct ObservedState {
    /// Commands that panicked and succeed on the next attempt.
    pub(crate) panicked: BTreeSet<String>,
    /// Number of deliveries by event.
    pub(crate) taken: BTreeMap<String, u64>,
    /// Deliveries to the per-node subscribers, by node name.
    pub(crate) deliveries: BTreeMap<String, NodeDeliveries>,
    pub(crate) panics: u64,
    /// Handlers that never returned.
    pub(crate) hangs: u64,
    pub(crate) broken_deliveries: u64,
}

impl Observations {
    /// Updates the deliveries to the per-node subscribers of `node`.
    pub(crate) fn deliveries<T>(
        &self,
        node: &str,
        change: impl FnOnce(&mut NodeDeliveries) -> T,
    ) -> T {
        change(self.0.lock().deliveries.entry(node.to_owned()).or_default())
    }
}
