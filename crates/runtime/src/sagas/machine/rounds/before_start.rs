//! Finds an awaited event that came before the start of a saga, but after its *cause*: the event or command in another
//! application that has led to the saga.
//!
//! Suppose a shop records an order and then calls a saga here, and the payment arrives before that call. The saga must
//! get the payment. The two journals have no common offsets, so [`RemoteCause::judge`] decides mainly by the wall
//! clock.

use catga_core::{Fault, Offset, RecordedEvent};

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::command::sends::{EarlierEvent, RemoteCause};
use crate::sagas::machine::event_wait::EventWait;
use crate::sagas::records::instance::Instance;

/// The number of events in one read.
const PAGE: usize = 16;

impl EventWait<'_> {
    /// The oldest awaited event that lies before the offset `start` and follows `cause`.
    ///
    /// If it is unclear whether an event is meant for this saga, the saga does not get it, and a finding reports that.
    /// The program can silence the finding by giving the wait a name.
    pub(super) async fn event_before_start(
        &self,
        cause: &RemoteCause,
        start: Offset,
    ) -> Result<Option<RecordedEvent>, Fault> {
        let node = self.node;
        let saga = self.saga;
        let plan = self.plan();

        // The stream is read backwards, up to the first event that the saga must not get.
        let mut before = start;
        let mut oldest = None;
        while before.0 > 1 {
            let page = node.journal.stream_page_before(&self.stream, before, PAGE).await?;
            for event in page.events {
                match cause.judge(&event) {
                    // The wait's cursor is at this event, or past it.
                    _ if event.meta.version <= self.cursor.version => return Ok(oldest),
                    EarlierEvent::TooEarly => return Ok(oldest),
                    // An event in doubt is never reported for a named wait, so stop without checking its type.
                    EarlierEvent::InDoubt if plan.name.is_some() => return Ok(oldest),
                    _ if !(self.matches)(&event) => {}
                    // Stop if another saga that goes back to the same cause has received this event.
                    _ if cause.got.has(&*node.journal, &event).await? => return Ok(oldest),
                    EarlierEvent::Counts => oldest = Some(event),
                    EarlierEvent::InDoubt => {
                        report_event_in_doubt(node, saga, &event);
                        return Ok(oldest);
                    }
                }
            }
            before = page.upto;
            yield_now().await;
        }
        Ok(oldest)
    }
}

/// Reports that `saga` does not get `event`, although the event may be meant for it.
pub(super) fn report_event_in_doubt(node: &NodeContext, saga: &Instance, event: &RecordedEvent) {
    let message = format!(
        "saga {} does not get the event `{}` of {}, since a saga of another application may have got it, or it \
         came just before the cause; if the saga needs such events, send it earlier; if not, give the wait a name",
        saga.id, event.name, event.meta.stream
    );
    node.findings.warn(FindingCode::SagaMissedEvents.finding(message));
}
