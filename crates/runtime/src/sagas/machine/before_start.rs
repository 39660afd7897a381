//! Gives a saga the events between its start and a cause that lies in another application.

use catga_core::{Fault, Offset, RecordedEvent};

use super::event_wait::EventWait;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::command::sends::{Earlier, RemoteCause};
use crate::sagas::records::instance::Instance;

/// The number of events in one read.
const PAGE: usize = 16;

impl EventWait<'_> {
    /// The first awaited event before the offset `start` that counts. An event in doubt is a finding, unless the
    /// wait has a name.
    pub(super) async fn before_start(
        &self,
        cause: &RemoteCause,
        start: Offset,
    ) -> Result<Option<RecordedEvent>, Fault> {
        let node = self.node;
        let saga = self.saga;
        let plan = self.plan();
        let mut before = start;
        let mut first = None;
        while before.0 > 1 {
            let page = node.journal.stream_page_before(&self.stream, before, PAGE).await?;
            for event in page.events {
                match cause.judge(&event) {
                    _ if event.meta.version <= self.cursor.version => return Ok(first),
                    Earlier::TooEarly => return Ok(first),
                    Earlier::InDoubt if plan.name.is_some() => return Ok(first),
                    _ if !(self.matches)(&event) => {}
                    _ if cause.got.has(&*node.journal, &event).await? => return Ok(first),
                    Earlier::Counts => first = Some(event),
                    Earlier::InDoubt => {
                        report(node, saga, &event);
                        return Ok(first);
                    }
                }
            }
            before = page.upto;
            yield_now().await;
        }
        Ok(first)
    }
}

pub(super) fn report(node: &NodeContext, saga: &Instance, event: &RecordedEvent) {
    let message = format!(
        "saga {} does not get the event `{}` of {}, since a saga of another application may have got it, or it \
         came just before the cause; if the saga needs such events, send it earlier; if not, give the wait a name",
        saga.id, event.name, event.meta.stream
    );
    node.findings.warn(FindingCode::SagaMissedEvents.finding(message));
}
