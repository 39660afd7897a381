//! Reads the stream of one wait for an event.

use catga_core::{Boundary, Fault, FaultCode, Offset, RecordedEvent, StreamName, Timestamp};
use catga_journal::{Journal, KeptFrom};

use crate::base::race::yield_now;
use crate::command::stored::read;
use crate::jobs::saga::SagaId;
use crate::jobs::saga::event::EventCursor;
use crate::jobs::saga::event_waits::{WaitRecord, wait_key};

/// The number of events in one read.
pub(super) const PAGE: usize = 64;

/// The first open step that waits for some events.
pub(super) struct EventWait {
    pub(super) step: u32,
    pub(super) stream: StreamName,
    pub(super) matches: fn(&RecordedEvent) -> bool,
    pub(super) cursor: EventCursor,
}

impl EventWait {
    /// The offset and time of the stream's end, and the fault for this wait; none unless the stream ended by `end`.
    pub(super) async fn ended(
        &self,
        journal: &dyn Journal,
        end: Offset,
    ) -> Result<Option<(Offset, Timestamp, Fault)>, Fault> {
        let stream = &self.stream;
        let page = journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
        let last = page.events.iter().find(|event| event.boundary() == Some(Boundary::End));
        let last = last.map(|event| (event.meta.position.offset, event.meta.at));
        let Some((offset, at)) = last.filter(|(offset, _)| *offset <= end) else { return Ok(None) };
        let (code, what) = match self.forgotten_at(journal).await?.is_some() {
            true => (FaultCode::Forgotten, "has ended, and its earlier events are forgotten"),
            false => (FaultCode::StreamEnded, "has ended without the awaited event"),
        };
        Ok(Some((offset, at, Fault::new(code, format!("stream {stream} {what}")))))
    }

    /// The offset at which events were forgotten that may have matched this wait.
    async fn forgotten_at(&self, journal: &dyn Journal) -> Result<Option<Offset>, Fault> {
        let Some(mark) = journal.record(&KeptFrom::key(&self.stream)).await? else {
            return Ok(None);
        };
        let may_have_counted = KeptFrom::decode(&mark.value).is_some_and(|kept| {
            kept.offset.0 >= self.cursor.offset && kept.version > self.cursor.version + 1
        });
        Ok(may_have_counted.then_some(mark.offset))
    }

    /// True if such events were forgotten before the wait was recorded. A recorded wait blocks their retention.
    pub(super) async fn began_too_late(
        &self,
        journal: &dyn Journal,
        saga: &SagaId,
    ) -> Result<bool, Fault> {
        if journal.forgotten_upto().0 < self.cursor.offset.max(1) {
            return Ok(false);
        }
        let Some(forgotten) = self.forgotten_at(journal).await? else { return Ok(false) };
        let key = wait_key(self.stream.as_str(), self.step, saga);
        let wait = read::<WaitRecord>(journal, &key).await?;
        Ok(wait.is_none_or(|(offset, wait)| wait.since.unwrap_or(offset.0) > forgotten.0))
    }

    pub(super) async fn find(
        &self,
        journal: &dyn Journal,
        searched: Offset,
        end: Offset,
    ) -> Result<Option<RecordedEvent>, Fault> {
        let mut after = Offset(self.cursor.offset.saturating_sub(1)).max(searched);
        loop {
            let page = journal.stream_page(&self.stream, after, PAGE).await?;
            let mut later =
                page.events.into_iter().filter(|event| event.meta.version > self.cursor.version);
            let found = later.find(self.matches);
            if found.is_some() || page.upto >= end {
                return Ok(found);
            }
            after = page.upto;
            yield_now().await;
        }
    }
}
