//! Reports *twins*: two event types that are recorded with the same name, version and stream category.
//!
//! That happens when a declaration is copied together with its `name`. If `OrderPaid` and `OrderRefunded` are both
//! recorded as `order.paid`, the history cannot tell them apart, and the readers of each type get both.

use std::collections::BTreeSet;

use catga_core::EventIdentity;
use parking_lot::Mutex;

use crate::base::message_type::without_path;
use crate::{Finding, FindingCode};

/// The event types that a node reads or has recorded.
#[derive(Debug, Default)]
pub(crate) struct TwinEvents(Mutex<BTreeSet<EventIdentity>>);

impl TwinEvents {
    pub(crate) fn add(&self, event: EventIdentity) {
        self.0.lock().insert(event);
    }

    /// One finding for each group of twins.
    pub(super) fn findings(&self) -> Vec<Finding> {
        // The set is sorted by the stored identity first, so twins are next to each other.
        let all = Vec::from_iter(self.0.lock().iter().copied());
        all.chunk_by(|one, next| one.stored == next.stored).filter_map(finding_about).collect()
    }
}

/// The finding about `types`, which all have the same stored identity: name, version and category.
///
/// `None` if they all have the same Rust name: such types in different modules count as copies of one event. Also
/// `None` if they declare no category.
fn finding_about(types: &[EventIdentity]) -> Option<Finding> {
    let EventIdentity { stored: (name, version, category), rust_name: one } = types[0];
    let category = category?;
    let mut rust_names = types.iter().map(|identity| identity.rust_name);
    let other = rust_names.find(|other| without_path(other) != without_path(one))?;

    let message = format!(
        "the events `{one}` and `{other}` are both recorded as `{name}`, so the readers of each get both; \
         give each its own `name`, or if they are one event, give both types the same name"
    );
    let finding = FindingCode::EventNameShared.finding(message).with("event", name);
    Some(finding.with("version", version).with("category", category))
}
