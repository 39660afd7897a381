//! Reports a copied event that its source has recorded long before the saga that gets it began.
//!
//! The saga must still get it. The two journals have no common order, and their clocks may differ.

use catga_core::RecordedEvent;

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::sagas::records::instance::Instance;

/// More than the clocks of two applications usually differ.
const EARLY_MS: u64 = 60_000;

#[cold]
pub(crate) fn check(node: &NodeContext, saga: &Instance, event: &RecordedEvent) {
    let began = &saga.history.began;
    let stream = &event.meta.stream;
    // A saga with a cause is meant to get earlier events.
    let is_called = began.run == 0
        && began.parent.is_none()
        && began.cause.as_ref().is_none_or(|it| it.offset.is_none());
    let remote = began.cause.as_ref().and_then(|it| it.remote.as_ref());
    let since_ms = remote.and_then(|it| it.since_ms).unwrap_or(saga.history.began_at.as_millis());
    if let Some(source) = node.copied.source_of(stream.category())
        && is_called
        && event.meta.at.as_millis().saturating_add(EARLY_MS) < since_ms
    {
        let message = format!(
            "saga {} has got the event `{}` of {stream}, which `{source}` recorded at {}, before the saga began; if it \
             needs the event of its own step, use the reply, or wait until the event has the id of its order",
            saga.id, event.name, event.meta.at
        );
        node.findings
            .warn(FindingCode::SagaEventEarly.finding(message).with("command", &began.input.name));
    }
}
