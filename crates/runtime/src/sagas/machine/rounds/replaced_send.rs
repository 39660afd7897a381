//! Reports an event that a saga misses because the send that began it has replaced an earlier send.
//!
//! A command can postpone a named send by replacing it. The saga then gets only the events since that later command,
//! and not those between the two sends.
//!
//! The runtime cannot simply give the saga those events. A postponed reminder needs the payment from before. But the
//! review of a document that was submitted again must not take the former approval, and the two programs look the same.

use catga_core::{Fault, Offset};

use crate::FindingCode;
use crate::command::sends::{Cause, Chain};
use crate::sagas::machine::event_wait::EventWait;
use crate::sagas::records::event::EventCursor;

impl EventWait<'_> {
    /// Reports an awaited event that lies between the cause of the replaced send and the beginning of `chain`.
    pub(super) async fn check_replaced_send(
        &self,
        chain: Chain,
        cause: &Cause,
    ) -> Result<(), Fault> {
        let plan = self.plan();
        let stream = self.stream.as_str();
        let names = [plan.cursor_name(&plan.operation)];
        let Some((offset, version)) = cause.start_of_replaced(stream, &names) else {
            return Ok(());
        };

        // Search as the saga of the replaced send would have done.
        let chain_start = Offset(chain.offset);
        let mut wait = Self { cursor: EventCursor { offset, version }, ..self.clone() };
        let found = wait.find(chain_start).await?;
        let Some(missed) = found.filter(|event| event.meta.position.offset < chain_start) else {
            return Ok(());
        };

        // A watchdog or a debounce is postponed by each effect that has the awaited event, and misses the earlier
        // events on purpose. So there is no report if the effect that began the chain has such an event too.
        let version = chain.version_in(stream).saturating_sub(1);
        wait.cursor = EventCursor { offset: chain.offset, version };
        let next = wait.find(chain_start).await?;
        if next.is_some_and(|event| event.meta.position.offset == chain_start) {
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
