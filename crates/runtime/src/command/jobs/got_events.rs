//! Lists the events that sagas have already received, in a form that another application can check.
//!
//! Suppose a saga receives a payment, and then calls a saga in another application, which has a copy of that payment.
//! The second saga must not receive the same payment again. Offsets and versions are local to one journal, so the list
//! identifies an event by its name, its stream and its wall time.

use catga_journal::{EventScan, Journal};
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName, payload_hash};
use prost::Message;

/// A list has at most this many entries. If more are needed, it is marked as `is_unknown`.
const LISTED_MAX: usize = 64;

/// The events that sagas have received.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct GotEvents {
    /// One entry for each combination of a type of event and a stream.
    #[prost(message, repeated, tag = "1")]
    last: Vec<LastGot>,
    /// True if the list is incomplete, so that a saga may have received any event.
    #[prost(bool, tag = "2")]
    pub(crate) is_unknown: bool,
}

/// The last received event of one type in one stream. All earlier events of that type and stream count as received too.
#[derive(Clone, Copy, PartialEq, Message)]
struct LastGot {
    /// The hash of the event's name and its stream, from [`name_hash`].
    #[prost(fixed64, tag = "1")]
    name_hash: u64,
    /// The wall time of the event.
    #[prost(uint64, tag = "2")]
    at_ms: u64,
    /// Tells apart the events of this type and stream that have the same wall time: how many of them precede this one.
    #[prost(uint32, tag = "3")]
    ordinal: u32,
}

impl LastGot {
    /// True if this event precedes `other`, which has the same type and stream.
    fn precedes(&self, other: &Self) -> bool {
        (self.at_ms, self.ordinal) < (other.at_ms, other.ordinal)
    }
}

impl GotEvents {
    /// A list that is marked as incomplete: a saga may have received any event.
    pub(crate) fn unknown() -> Self {
        Self { last: Vec::new(), is_unknown: true }
    }

    /// Makes the list from the `versions` of the last received events in `journal`.
    ///
    /// Each version comes with a key `EVENT STREAM`: the event's name, a space, and its stream's name. The result is
    /// [unknown](Self::unknown) if there are too many versions, or if one of the events is forgotten.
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

    /// Lists `event` as received.
    pub(super) async fn add_event(
        &mut self,
        journal: &dyn Journal,
        event: &RecordedEvent,
    ) -> Result<(), Fault> {
        let name_hash = name_hash(event);
        let at_ms = event.meta.at.as_millis();
        let ordinal = ordinal(journal, event).await?;
        self.add_last(LastGot { name_hash, at_ms, ordinal });
        Ok(())
    }

    /// True if it is known that no event was received.
    pub(crate) fn is_empty(&self) -> bool {
        self.last.is_empty() && !self.is_unknown
    }

    /// Merges the `other` list into this one.
    pub(crate) fn add(&mut self, other: &Self) {
        self.is_unknown |= other.is_unknown;
        for last in &other.last {
            self.add_last(*last);
        }
    }

    /// Adds an entry, unless the list already has a later event of the same type and stream.
    fn add_last(&mut self, last: LastGot) {
        let is_full = self.last.len() == LISTED_MAX;
        match self.last.iter_mut().find(|known| known.name_hash == last.name_hash) {
            Some(known) if known.precedes(&last) => *known = last,
            Some(_) => {}
            None if is_full => self.is_unknown = true,
            None => self.last.push(last),
        }
    }

    /// True if `event` counts as received: the list has this event, or a later one of the same type and stream.
    pub(crate) async fn has(
        &self,
        journal: &dyn Journal,
        event: &RecordedEvent,
    ) -> Result<bool, Fault> {
        let name_hash = name_hash(event);
        let at_ms = event.meta.at.as_millis();
        let Some(last) = self.last.iter().find(|last| last.name_hash == name_hash) else {
            return Ok(false);
        };
        // Compare the times first. The ordinal is needed only if they are equal, and computing it reads the journal.
        if at_ms != last.at_ms {
            return Ok(at_ms < last.at_ms);
        }
        Ok(ordinal(journal, event).await? <= last.ordinal)
    }
}

/// The hash of the name and the stream of `event`. Another application that has a copy of the event computes the same
/// hash.
fn name_hash(event: &RecordedEvent) -> u64 {
    payload_hash(format!("{} {}", event.name, event.meta.stream).as_bytes())
}

/// Reads the event at `version` in `stream`; `None` if that event is forgotten.
async fn event_at(
    journal: &dyn Journal,
    stream: &str,
    version: u64,
) -> Result<Option<RecordedEvent>, Fault> {
    let mut scan = EventScan::default();
    let end = journal.applied().get();
    scan.stream = Some(StreamName::from_stored(stream));
    scan.after_version = version.saturating_sub(1);
    while scan.at < end {
        if let Some(event) = journal.scan(&mut scan, 1).await?.into_iter().next() {
            // If the wanted event is forgotten, the scan finds a later one.
            return Ok((event.meta.version == version).then_some(event));
        }
    }
    Ok(None)
}

/// Counts the events that precede `event` and have the same name, stream and wall time.
async fn ordinal(journal: &dyn Journal, event: &RecordedEvent) -> Result<u32, Fault> {
    let meta = &event.meta;
    let mut ordinal = 0;
    // The search goes backwards. It includes the effect that recorded `event`, since that effect may also contain
    // earlier events of the stream.
    let mut before = meta.position.offset.next();
    while before > Offset(1) {
        let page = journal.stream_page_before(&meta.stream, before, 4).await?;
        for earlier in page.events.iter().filter(|other| other.meta.version < meta.version) {
            // The first event with another time ends the search.
            if earlier.meta.at != meta.at {
                return Ok(ordinal);
            }
            ordinal += u32::from(earlier.name == event.name);
        }
        before = page.upto;
    }
    Ok(ordinal)
}
