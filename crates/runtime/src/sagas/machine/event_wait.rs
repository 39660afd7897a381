//! Reads the stream of one wait for an event.

use catga_core::{Boundary, Fault, FaultCode, Offset, RecordedEvent, StreamName, Timestamp};
use catga_journal::{EventScan, KeptFrom};

use crate::base::context::{NodeContext, last_event};
use crate::base::race::yield_now;
use crate::command::stored::read;
use crate::sagas::EventWaits;
use crate::sagas::records::event::{EventCursor, Plan};
use crate::sagas::records::instance::Instance;
use crate::sagas::waits::event_waits::{WaitRecord, wait_key};

/// The number of events in the first read of a search. Each further read doubles it, up to the maximum.
const READ_MIN: usize = 8;
const READ_MAX: usize = 1024;

/// The first open step that waits for some events.
#[derive(Clone)]
pub(super) struct EventWait<'a> {
    pub(super) node: &'a NodeContext,
    pub(super) watcher: &'a EventWaits,
    pub(super) saga: &'a Instance,
    pub(super) step: u32,
    pub(super) stream: StreamName,
    pub(super) matches: fn(&RecordedEvent) -> bool,
    pub(super) cursor: EventCursor,
}

impl EventWait<'_> {
    pub(super) fn plan(&self) -> &Plan {
        &self.saga.history.step(self.step).plan
    }

    /// The offset and time of the stream's end, and the fault for this wait; none unless the stream ended by `end`.
    pub(super) async fn ended(
        &self,
        end: Offset,
    ) -> Result<Option<(Offset, Timestamp, Fault)>, Fault> {
        let journal = &*self.node.journal;
        let stream = &self.stream;
        let last = last_event(journal, stream)
            .await?
            .filter(|event| event.boundary() == Some(Boundary::End));
        let last = last.map(|event| (event.meta.position.offset, event.meta.at));
        let Some((offset, at)) = last.filter(|(offset, _)| *offset <= end) else { return Ok(None) };
        let (code, what) = match self.forgotten_at().await?.is_some() {
            true => (FaultCode::Forgotten, "has ended, and its earlier events are forgotten"),
            false => (FaultCode::StreamEnded, "has ended without the awaited event"),
        };
        Ok(Some((offset, at, Fault::new(code, format!("stream {stream} {what}")))))
    }

    /// The offset at which events were forgotten that may have matched this wait.
    async fn forgotten_at(&self) -> Result<Option<Offset>, Fault> {
        let Some(mark) = self.node.journal.record(&KeptFrom::key(&self.stream)).await? else {
            return Ok(None);
        };
        let may_have_counted = KeptFrom::decode(&mark.value).is_some_and(|kept| {
            kept.offset.0 >= self.cursor.offset && kept.version > self.cursor.version + 1
        });
        Ok(may_have_counted.then_some(mark.offset))
    }

    /// True if such events were forgotten before the wait was recorded. A recorded wait blocks their retention.
    pub(super) async fn began_too_late(&self) -> Result<bool, Fault> {
        if self.node.journal.forgotten_upto().0 < self.cursor.offset.max(1) {
            return Ok(false);
        }
        let Some(forgotten) = self.forgotten_at().await? else { return Ok(false) };
        let key = wait_key(self.stream.as_str(), self.step, &self.saga.id);
        let wait = read::<WaitRecord>(&*self.node.journal, &key).await?;
        Ok(wait.is_none_or(|(offset, wait)| wait.since.unwrap_or(offset.0) > forgotten.0))
    }

    pub(super) async fn find(&self, end: Offset) -> Result<Option<RecordedEvent>, Fault> {
        let journal = &*self.node.journal;
        let searched = &self.watcher.searched;
        let mut scan = EventScan::default();
        let mut limit = READ_MIN;
        let mut first = None;
        (scan.stream, scan.after_version) = (Some(self.stream.clone()), self.cursor.version);
        scan.at = Offset(self.cursor.offset.saturating_sub(1));
        let may_be_long = end.0.saturating_sub(scan.at.0) > READ_MAX as u64;
        let _turn = if may_be_long { Some(searched.turn(&self.stream).await) } else { None };
        loop {
            let mut others = journal.scan(&mut scan, limit).await?;
            let found =
                others.iter().position(self.matches).and_then(|at| others.drain(at..).next());
            first = first.or(others.first().map(|event| event.meta.version));
            limit = READ_MAX.min(2 * limit);
            let is_done = found.is_some() || scan.at >= end;
            if let Some((first, last)) = first.zip(others.last().map(|event| &event.meta))
                && last.version + 1 >= first + READ_MIN as u64
            {
                let last = EventCursor::of(last);
                let known = searched.add((self.stream.clone(), self.matches as usize), first, last);
                if known.version > last.version {
                    (scan.at, scan.index) = (Offset(known.offset - 1), None);
                    (scan.after_version, limit) = (known.version, READ_MIN);
                }
            }
            if is_done {
                return Ok(found);
            }
            yield_now().await;
        }
    }
}
