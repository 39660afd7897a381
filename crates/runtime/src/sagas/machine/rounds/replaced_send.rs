//! Reports an event that a saga misses because the saga was postponed before it began.
//!
//! Suppose a command schedules a named send that will begin a saga, and a later command postpones that send by
//! replacing it. The saga then gets only the events since that later command, and not those between the two sends.
//!
//! The runtime cannot simply give the saga those events. A postponed reminder needs the payment from before. But if a
//! document is submitted again, its new review must not take the approval of the former version. To the runtime, the
//! two programs look the same.

use catga_core::{Fault, Offset};

use crate::FindingCode;
use crate::command::sends::{Cause, Chain};
use crate::sagas::machine::event_wait::EventWait;
use crate::sagas::records::event::EventCursor;

impl EventWait<'_> {
    /// Reports an awaited event that the saga would have got if its send had not been replaced.
    ///
    /// `chain` is the work that the replacing command has begun. A missed event lies before the start of `chain`, and
    /// after the command or event that led to the replaced send.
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

        // Report nothing if the replacing effect has the awaited event too. That is how a watchdog or a debounce works:
        // each heartbeat, say, postpones the send, and the saga is meant to miss the earlier heartbeats.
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
