//! The events that sagas have got, as another journal can find them. Versions are local, so they are known by time.

use catga_core::{Fault, Offset, RecordedEvent, StreamName, payload_hash};
use catga_journal::{EventScan, Journal};
use prost::Message;

/// The most types and streams that are listed.
const LISTED_MAX: usize = 64;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct GotEvents {
    #[prost(message, repeated, tag = "1")]
    last: Vec<LastGot>,
    /// True if any event may have been got.
    #[prost(bool, tag = "2")]
    pub(crate) is_unknown: bool,
}

/// The last event of one type and stream. All earlier ones count as got too.
#[derive(Clone, Copy, PartialEq, Message)]
struct LastGot {
    /// The hash of `EVENT STREAM`.
    #[prost(fixed64, tag = "1")]
    name: u64,
    #[prost(uint64, tag = "2")]
    at_ms: u64,
    /// How many such events of that time precede it.
    #[prost(uint32, tag = "3")]
    ordinal: u32,
}

impl GotEvents {
    pub(crate) fn unknown() -> Self {
        Self { last: Vec::new(), is_unknown: true }
    }

    /// The events up to a version, for each `EVENT STREAM`.
    pub(crate) async fn of(
        journal: &dyn Journal,
        versions: Vec<(String, u64)>,
    ) -> Result<Self, Fault> {
        if versions.len() > LISTED_MAX {
            return Ok(Self::unknown());
        }
        let mut got = Self::default();
        for (name, version) in versions {
            let (_, stream) = name.split_once(' ').unwrap_or_default();
            match event_at(journal, stream, version).await? {
                Some(event) => got.add_event(journal, &event).await?,
                None => return Ok(Self::unknown()),
            }
        }
        Ok(got)
    }

    pub(super) async fn add_event(
        &mut self,
        journal: &dyn Journal,
        event: &RecordedEvent,
    ) -> Result<(), Fault> {
        let name = name_of(event);
        let at_ms = event.meta.at.as_millis();
        self.add_last(LastGot { name, at_ms, ordinal: ordinal(journal, event).await? });
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.last.is_empty() && !self.is_unknown
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.is_unknown |= other.is_unknown;
        other.last.iter().for_each(|last| self.add_last(*last));
    }

    fn add_last(&mut self, last: LastGot) {
        let is_full = self.last.len() == LISTED_MAX;
        match self.last.iter_mut().find(|it| it.name == last.name) {
            Some(known) if (known.at_ms, known.ordinal) < (last.at_ms, last.ordinal) => {
                *known = last
            }
            Some(_) => {}
            None if is_full => self.is_unknown = true,
            None => self.last.push(last),
        }
    }

    /// True if `event` is listed, or precedes one of its type and stream that is.
    pub(crate) async fn has(
        &self,
        journal: &dyn Journal,
        event: &RecordedEvent,
    ) -> Result<bool, Fault> {
        let name = name_of(event);
        let at_ms = event.meta.at.as_millis();
        Ok(match self.last.iter().find(|it| it.name == name) {
            Some(last) if last.at_ms == at_ms => ordinal(journal, event).await? <= last.ordinal,
            last => last.is_some_and(|it| at_ms < it.at_ms),
        })
    }
}

fn name_of(event: &RecordedEvent) -> u64 {
    payload_hash(format!("{} {}", event.name, event.meta.stream).as_bytes())
}

/// None if it is forgotten.
async fn event_at(
    journal: &dyn Journal,
    stream: &str,
    version: u64,
) -> Result<Option<RecordedEvent>, Fault> {
    let mut scan = EventScan::default();
    let end = journal.applied().get();
    (scan.stream, scan.after_version) =
        (Some(StreamName::from_stored(stream)), version.saturating_sub(1));
    while scan.at < end {
        if let Some(event) = journal.scan(&mut scan, 1).await?.into_iter().next() {
            return Ok(Some(event).filter(|it| it.meta.version == version));
        }
    }
    Ok(None)
}

/// How many events of the same type, stream and time precede `event`.
async fn ordinal(journal: &dyn Journal, event: &RecordedEvent) -> Result<u32, Fault> {
    let meta = &event.meta;
    let mut ordinal = 0;
    let mut before = meta.position.offset.next();
    while before > Offset(1) {
        let page = journal.stream_page_before(&meta.stream, before, 4).await?;
        for earlier in page.events.iter().filter(|it| it.meta.version < meta.version) {
            if earlier.meta.at != meta.at {
                return Ok(ordinal);
            }
            ordinal += u32::from(earlier.name == event.name);
        }
        before = page.upto;
    }
    Ok(ordinal)
}
