//! Reports the events that a saga does not get because its send has replaced another.
//!
//! It must not simply get them. A postponed reminder needs the payment from before, but the review of a document that
//! was submitted again must not take the former approval, and the two programs look the same.

use catga_core::{Fault, Offset};

use super::event_wait::EventWait;
use crate::FindingCode;
use crate::command::sends::{Cause, Chain};
use crate::sagas::records::event::EventCursor;

impl EventWait<'_> {
    /// Reports an awaited event between the cause of the replaced send and the beginning of `chain`.
    pub(super) async fn check_postponed(&self, chain: Chain, cause: &Cause) -> Result<(), Fault> {
        let plan = self.plan();
        let stream = self.stream.as_str();
        let names = [plan.cursor_name(&plan.operation)];
        let Some((offset, version)) = cause.start_of_replaced(stream, &names) else {
            return Ok(());
        };
        let end = Offset(chain.offset);
        let mut wait = Self { cursor: EventCursor { offset, version }, ..self.clone() };
        let missed = wait.find(end).await?;
        let Some(missed) = missed.filter(|it| it.meta.position.offset < end) else { return Ok(()) };
        // A watchdog or a debounce is postponed by each effect with the awaited event.
        let version = chain.version_in(stream).saturating_sub(1);
        wait.cursor = EventCursor { offset: chain.offset, version };
        let next = wait.find(end).await?;
        if next.is_some_and(|it| it.meta.position.offset == end) {
            return Ok(());
        }
        let message = format!(
            "saga {} does not get the event `{}` of {stream}, which came before its named send was replaced; if it \
             needs such events, send it at once and let it sleep; if not, call `tx.unsend` before the new send",
            self.saga.id, missed.name
        );
        self.node.findings.warn(FindingCode::SagaMissedEvents.finding(message));
        Ok(())
    }
}
