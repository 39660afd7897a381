//! Warns when a saga receives an event that was copied from another application, and the event is much older than the
//! saga.
//!
//! Suppose a saga calls a warehouse, and then waits for a copy of the warehouse's `Reserved`. If copying lags, the saga
//! may receive the `Reserved` of an earlier order. The event must still be delivered, since the two journals have no
//! common order and their clocks may differ. So the node only warns.

use catga_core::RecordedEvent;

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::sagas::records::instance::Instance;

/// How much older than the saga an event must be for a warning. The clocks of two applications usually differ by less.
const EARLY_MS: u64 = 60_000;

/// Warns if the `event` that `saga` receives is a copy, and its source recorded it long before the saga began.
#[cold]
pub(crate) fn check(node: &NodeContext, saga: &Instance, event: &RecordedEvent) {
    let began = &saga.history.began;
    let stream = &event.meta.stream;
    let cause = began.cause.as_ref();

    // Do not warn for sagas that are meant to get events from before their start: a later run, a child, and a saga
    // whose cause (the event or command that has led to it) has an offset in this journal.
    let expects_no_earlier_events = began.run == 0
        && began.parent.is_none()
        && cause.is_none_or(|cause| cause.offset.is_none());
    // A saga that another application has called gets the events since a time that the caller supplies.
    let callers_since_ms = cause.and_then(|cause| cause.remote.as_ref()?.since_ms);
    let since_ms = callers_since_ms.unwrap_or(saga.history.began_at.as_millis());

    if let Some(source) = node.copied.source_of(stream.category())
        && expects_no_earlier_events
        && event.meta.at.as_millis().saturating_add(EARLY_MS) < since_ms
    {
        let message = format!(
            "saga {} has got the event `{}` of {stream}, which `{source}` recorded at {}, before the saga began; if it \
             needs the event of its own step, use the reply, or wait until the event has the id of its order",
            saga.id, event.name, event.meta.at
        );
        let finding = FindingCode::SagaEventEarly.finding(message);
        node.findings.warn(finding.with("command", &began.input.name));
    }
}
