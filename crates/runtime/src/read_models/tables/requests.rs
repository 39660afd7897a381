//! Encodes and reads operators' requests to retry or discard a table's dead letter (an effect that has failed).
//!
//! A request is an event in the journal, in the stream `catga.table/NAME`. A projector handles the request when it
//! reaches that event. So the request takes effect in each node's database, and again in a rebuild.
//!
//! The payload is the version of the table (`u32`) and the offset of the dead letter (`u64`), both little-endian.

use bytes::Buf;
use catga_journal::Journal;
use catga_vocabulary::{Fault, NewEvent, Offset, RecordedEvent, StreamName};
use parking_lot::Mutex;

use super::state::TableDefinition;
use super::unwritten_effect::UnwrittenEffect;
use crate::base::dead_letter::own_event;

/// The category of the request streams. Each stream's key is the name of its table.
const CATEGORY: &str = "catga.table";

// The names of the events.
const RETRY: &str = "catga.table.retry-requested";
const DISCARD: &str = "catga.table.discard-requested";

/// A request to retry or discard one dead letter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    /// The offset of the effect that is the dead letter.
    pub(super) effect: Offset,
    /// False for a retry.
    pub(super) is_discard: bool,
}

/// A request that was read from the journal.
pub(super) struct RecordedRequest {
    /// The offset of the request's own event.
    pub(super) recorded_at: Offset,
    pub(super) request: Request,
}

impl Request {
    /// True if `event` is a request, for any table.
    pub(super) fn is_request(event: &RecordedEvent) -> bool {
        [RETRY, DISCARD].contains(&&*event.name)
    }

    /// True if this request names `effect`, and that effect has itself failed, rather than just waiting behind a failed
    /// one.
    pub(super) fn is_for(self, effect: &UnwrittenEffect) -> bool {
        effect.offset == self.effect.0 && effect.failure.is_some()
    }

    /// The event that records this request for `table`.
    pub(super) fn encode(self, table: &TableDefinition) -> NewEvent {
        let name = if self.is_discard { DISCARD } else { RETRY };
        let payload = [&table.version.to_le_bytes()[..], &self.effect.0.to_le_bytes()].concat();
        own_event(StreamName::new(CATEGORY, table.name), name, payload.into())
    }

    /// Decodes the request in `event`. `None` if the request is for another table, or for another version of `table`.
    pub(super) fn decode(event: &RecordedEvent, table: &TableDefinition) -> Option<Self> {
        let mut payload = &*event.payload;
        let version = payload.try_get_u32_le().ok()?;
        let offset = payload.try_get_u64_le().ok()?;

        if version != table.version || event.meta.stream != StreamName::new(CATEGORY, table.name) {
            return None;
        }
        Some(Self { effect: Offset(offset), is_discard: *event.name == *DISCARD })
    }

    /// Reads all requests for this version of `table`, oldest first.
    pub(super) async fn all(
        journal: &dyn Journal,
        table: &TableDefinition,
    ) -> Result<Vec<RecordedRequest>, Fault> {
        let stream = journal.stream(&StreamName::new(CATEGORY, table.name)).await?;
        let decode = |event: &RecordedEvent| {
            let request = Self::decode(event, table)?;
            Some(RecordedRequest { recorded_at: event.meta.position.offset, request })
        };
        Ok(stream.events.iter().filter_map(decode).collect())
    }

    /// Reads the offsets of the effects whose discard was requested for this version of `table`.
    pub(super) async fn discarded(
        journal: &dyn Journal,
        table: &TableDefinition,
    ) -> Result<Vec<Offset>, Fault> {
        let all = Self::all(journal, table).await?;
        let discards = all.iter().filter(|recorded| recorded.request.is_discard);
        Ok(discards.map(|recorded| recorded.request.effect).collect())
    }

    /// Reads the offset of the newest request for `table`. Zero if there is no request, or if the newest one is for
    /// another version of the table.
    pub(super) async fn newest(
        journal: &dyn Journal,
        table: &TableDefinition,
    ) -> Result<Offset, Fault> {
        let stream = StreamName::new(CATEGORY, table.name);
        let page = journal.stream_page_before(&stream, Offset(u64::MAX), 1).await?;
        let newest = page.events.first().filter(|event| Self::decode(event, table).is_some());
        Ok(newest.map_or(Offset::ZERO, |event| event.meta.position.offset))
    }
}

/// Returns the event names in `events`, followed by the names of the two requests.
///
/// A filter needs a static list, so the result is leaked. Each distinct list is leaked only once, even if the process
/// starts many nodes.
pub(super) fn with_requests(events: &'static [&'static str]) -> &'static [&'static str] {
    static LEAKED_LISTS: Mutex<Vec<&'static [&'static str]>> = Mutex::new(Vec::new());

    let names = [events, &[RETRY, DISCARD]].concat();
    let mut lists = LEAKED_LISTS.lock();
    if let Some(known) = lists.iter().find(|known| **known == names) {
        return known;
    }
    let leaked = &*names.leak();
    lists.push(leaked);
    leaked
}
