//! Pauses a postponed saga if the awaited event is the kind of event that has postponed it.
//!
//! A saga whose work item was postponed gets the events since the cause of the first item, so a postponed reminder sees
//! an earlier payment. But suppose each heartbeat postpones a watchdog, whose saga then waits for the next heartbeat.
//! That saga must not get the earlier ones. A reminder that each partial payment postpones must, and to the runtime the
//! two programs look the same.

use catga_vocabulary::{Fault, Offset, RecordedEvent};

use crate::sagas::machine::event_wait::EventWait;
use crate::sagas::records::event::{EventCursor, MissedEvents};

/// Why a wait may miss an event, and how a program prevents that.
pub(super) const POSTPONED: &str = "it came before the saga's job was postponed by such an event; call `tx.unsend` \
                                    before the new `tx.send` if earlier events do not count";

impl EventWait<'_> {
    /// The events from `event` up to the postponement of the saga's work item. `None` unless `event` precedes the
    /// postponement, and the postponing effect has an awaited event too.
    pub(super) async fn before_postponement(
        &self,
        event: &RecordedEvent,
    ) -> Result<Option<MissedEvents>, Fault> {
        let cause = self.saga.history.began.cause.as_ref();
        let postponement = cause.and_then(|cause| cause.postponement(self.stream.as_str()));
        let Some((offset, trigger_version)) = postponement else { return Ok(None) };
        let first = EventCursor::of(&event.meta);
        if first.offset >= offset && first.version > trigger_version {
            return Ok(None);
        }

        let at_postponement = Self { cursor: EventCursor { offset, version: 0 }, ..self.clone() };
        let next = at_postponement.find(Offset(offset)).await?;
        let Some(next) = next.filter(|next| next.meta.position.offset.0 == offset) else {
            return Ok(None);
        };
        // A command's own events count for its work item, and the event that has triggered a subscriber does not.
        let version = trigger_version.max(next.meta.version - 1);
        let last = EventCursor { offset, version };
        Ok((first.version <= version).then_some(MissedEvents { first: Some(first), last }))
    }
}
