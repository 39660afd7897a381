//! Reports event types that the history cannot tell apart, as after a declaration was copied with its `name`.

use catga_core::EventIdentity;
use catga_core::sorted::VecSet;
use parking_lot::Mutex;

use crate::base::message_type::without_path;
use crate::{Finding, FindingCode};

/// The event types that a node reads or has recorded.
#[derive(Debug, Default)]
pub(crate) struct TwinEvents(Mutex<VecSet<EventIdentity>>);

impl TwinEvents {
    pub(crate) fn add(&self, event: EventIdentity) {
        self.0.lock().insert(event);
    }

    /// Types with the same name in different modules count as copies of one event.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let all = Vec::from_iter(self.0.lock().iter().copied());
        let finding = |twins: &[EventIdentity]| {
            let EventIdentity { stored: (name, version, category), rust_name: one } = twins[0];
            let mut others = twins.iter().map(|it| it.rust_name);
            let other = others.find(|it| without_path(it) != without_path(one))?;
            let message = format!(
                "the events `{one}` and `{other}` are both recorded as `{name}`, so the readers of each get both; \
                 give each its own `name`, or if they are one event, give both types the same name"
            );
            let finding = FindingCode::EventNameShared.finding(message).with("event", name);
            Some(finding.with("version", version).with("category", category?))
        };
        all.chunk_by(|one, next| one.stored == next.stored).filter_map(finding).collect()
    }
}
