//! Finds an awaited event that came before the start of a saga, but after its *cause*: the event or command in another
//! application that has led to the saga.
//!
//! Suppose a shop records an order and then calls a saga here, and the payment arrives before that call. The saga must
//! get the payment. The two journals have no common offsets, so [`RemoteCause::judge`] decides mainly by the wall
//! clock.

use catga_vocabulary::{Fault, Offset};

use crate::base::race::yield_now;
use crate::command::jobs::{EarlierEvent, RemoteCause};
use crate::sagas::machine::event_wait::{EventWait, NextEvent};
use crate::sagas::records::event::{EventCursor, MissedEvents};

/// Why a wait may miss an event.
pub(super) const OF_OTHER_APPLICATION: &str =
    "a saga of another application may have received it, or it came just before the cause";

/// The number of events in one read.
const PAGE: usize = 16;

impl EventWait<'_> {
    /// The oldest awaited event that lies before the offset `start` and follows `cause`.
    ///
    /// An event is in doubt if it is unclear whether it is meant for this saga. The events before it never count.
    pub(super) async fn event_before_start(
        &self,
        cause: &RemoteCause,
        start: Offset,
    ) -> Result<NextEvent, Fault> {
        let journal = &*self.node.journal;

        // The stream is read backwards, up to the first event that the saga must not get.
        let mut before = start;
        let mut oldest = NextEvent::Absent;
        while before.0 > 1 {
            let page = journal.stream_page_before(&self.stream, before, PAGE).await?;
            for event in page.events {
                match cause.judge(&event) {
                    // The wait's cursor is at this event, or past it.
                    _ if event.meta.version <= self.cursor.version => return Ok(oldest),
                    EarlierEvent::TooEarly => return Ok(oldest),
                    EarlierEvent::InDoubt if self.may_miss_events => return Ok(oldest),
                    _ if !(self.matches)(&event) => {}
                    // Stop if another saga that goes back to the same cause has received this event.
                    _ if cause.got.has(journal, &event).await? => return Ok(oldest),
                    EarlierEvent::Counts => oldest = NextEvent::Found(event),
                    EarlierEvent::InDoubt => {
                        let missed = MissedEvents::only(EventCursor::of(&event.meta));
                        let blocker = self.may_miss(missed, OF_OTHER_APPLICATION);
                        return Ok(blocker.map_or(oldest, NextEvent::InDoubt));
                    }
                }
            }
            before = page.upto;
            yield_now().await;
        }
        Ok(oldest)
    }
}
