//! Defines the messages by which an importer fetches events: the query `catga.events` and its reply.
//!
//! The importer sends a [`Read`], and the exporting application (the *source*) builds a [`Page`] of effects. Each reply
//! is one [`Part`] of the encoded page. Most pages fit into one part. For a larger page, the importer repeats its read
//! until it has all parts.
//!
//! All messages are Protocol Buffers. Their format must stay compatible, since the two sides may run different
//! releases.

use bytes::Bytes;
use catga_vocabulary::{IMPORTED_TAG, MessageId, payload_hash};
use prost::Message;

use crate::command::jobs::RemoteCause;
use crate::command::stored::StoredContext;

/// The name of the query.
pub(crate) const NAME: &str = catga_calls::Roster::LONG_POLL;

/// The most bytes of a page that one [`Part`] carries.
pub(super) const PART_BYTES: usize = 512 << 10;

/// An importer gives up on a page that claims to be larger than this. The limit exceeds any effect that a log accepts.
const PAGE_BYTES_MAX: u64 = 32 << 20;

/// The name of a placeholder event that tells the importer that a stream has ended. It is sent when the stream's real
/// last event has a type that the importer does not copy.
pub(super) const STREAM_ENDED: &str = "catga.stream.ended";

/// A place in the history of a source: an offset, and the message id of the effect at that offset.
///
/// A source that has lost records may have reused the offset for a different effect, and the id reveals that. `session`
/// and `sequence` make up the id, and are both zero if it is not known.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct SourcePlace {
    #[prost(uint64, tag = "1")]
    pub(crate) offset: u64,
    #[prost(uint64, tag = "2")]
    session: u64,
    #[prost(uint64, tag = "3")]
    sequence: u64,
}

impl SourcePlace {
    pub(crate) fn new(offset: u64, id: MessageId) -> Self {
        Self { offset, session: id.session.0, sequence: id.sequence }
    }

    /// The place at `offset`, without the id of its effect.
    pub(super) fn at_offset(offset: u64) -> Self {
        Self::new(offset, MessageId::default())
    }
}

/// The request of an importer for the next page.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Read {
    /// The wanted types of events. Each entry lists the current and former names of one type, separated by spaces.
    #[prost(string, repeated, tag = "1")]
    pub(super) events: Vec<String>,
    /// The incarnation of the source's journal that the importer expects.
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
    /// The place after which the page begins. `None` for the first read of a `from_now` import, which asks the source
    /// where to start.
    #[prost(message, optional, tag = "3")]
    pub(super) after: Option<SourcePlace>,
    /// The offset up to which the importer has durably recorded its progress (its *cursor*). The source must keep the
    /// events after it.
    #[prost(uint64, tag = "4")]
    pub(super) stored: u64,
    /// An operator has accepted the loss of events up to this offset. The read fails if the source has forgotten
    /// (deleted) a wanted event after it.
    #[prost(uint64, tag = "5")]
    pub(super) missed_upto: u64,
    /// True if the importer also wants to learn which people the source erases.
    #[prost(bool, tag = "6")]
    pub(super) has_erasures: bool,
    /// How many bytes of the page the importer has received in earlier parts.
    #[prost(uint64, tag = "7")]
    pub(super) got_bytes: u64,
    /// True if the importer wants no events, and only asks whether the source still has the effect at `after`.
    #[prost(bool, tag = "8")]
    pub(super) is_probe: bool,
    /// An id for this import, which stays the same if the importer is restored from a backup; zero if it is not known.
    /// The source uses it only for a read without `after`, to return the same start if that read is repeated.
    #[prost(fixed64, tag = "9")]
    pub(super) copy: u64,
}

/// The effects that the importer wants from one stretch of the source's history.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Page {
    #[prost(message, repeated, tag = "1")]
    pub(super) effects: Vec<CopiedEffect>,
    /// The place after which the next page begins.
    #[prost(message, required, tag = "2")]
    pub(super) upto: SourcePlace,
    /// True if the page has skipped events that the importer does not want. The source cannot forget those events
    /// until the importer has recorded a cursor beyond them.
    #[prost(bool, tag = "3")]
    pub(super) has_passed_events: bool,
}

/// One effect of the source, reduced to the events and erasures that the importer wants.
#[derive(Clone, PartialEq, Message)]
pub(super) struct CopiedEffect {
    #[prost(message, required, tag = "1")]
    pub(super) place: SourcePlace,
    /// The wall time of the original effect.
    #[prost(uint64, tag = "2")]
    pub(super) at_ms: u64,
    #[prost(message, required, tag = "3")]
    pub(super) context: StoredContext,
    #[prost(message, repeated, tag = "4")]
    pub(super) events: Vec<CopiedEvent>,
    /// The stored ids of the people whom the effect has erased.
    #[prost(string, repeated, tag = "5")]
    pub(super) erased: Vec<String>,
    /// Set if the effect belongs to a chain of subscribers and jobs, each triggered by the one before. It says where
    /// that chain began. If the chain leads to a saga in the importer, that saga gets the events since then.
    #[prost(message, optional, boxed, tag = "6")]
    pub(super) cause: Option<Box<RemoteCause>>,
}

/// One event, as the source has recorded it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct CopiedEvent {
    #[prost(string, tag = "1")]
    pub(super) stream: String,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(uint32, tag = "3")]
    pub(super) schema: u32,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) payload: Bytes,
    #[prost(string, repeated, tag = "5")]
    pub(super) tags: Vec<String>,
    /// The index of the event's type in [`Read::events`]; `None` for [`STREAM_ENDED`].
    #[prost(uint32, optional, tag = "6")]
    pub(super) asked_as: Option<u32>,
}

/// The reply to a [`Read`]: a whole encoded page, or one piece of it. A page is split only if it consists of a single
/// effect that is too large for one reply.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Part {
    #[prost(bytes = "bytes", tag = "1")]
    bytes: Bytes,
    /// The length of the whole encoded page.
    #[prost(uint64, tag = "2")]
    page_bytes: u64,
    /// The hash of the whole encoded page. The source rebuilds the page for each part, so the importer uses the hash to
    /// check that all parts come from the same page.
    #[prost(fixed64, tag = "3")]
    page_hash: u64,
}

impl CopiedEffect {
    /// True if the source did not record these events live, but loaded them from existing history (as JSON lines, say).
    /// `at_ms` is then the old time of the events, and says nothing about how far the importer lags behind.
    pub(super) fn has_imported_time(&self) -> bool {
        self.events.iter().flat_map(|event| &event.tags).any(|tag| tag == IMPORTED_TAG)
    }
}

impl Page {
    /// Encodes this page, and returns the encoded `Part` that starts at byte `got_bytes`.
    pub(super) fn part(&self, got_bytes: u64) -> Bytes {
        let page = Bytes::from(self.encode_to_vec());
        let start = page.len().min(got_bytes.try_into().unwrap_or(usize::MAX));
        let end = page.len().min(start + PART_BYTES);

        let part = Part {
            bytes: page.slice(start..end),
            page_bytes: page.len() as u64,
            page_hash: payload_hash(&page),
        };
        part.encode_to_vec().into()
    }

    /// Decodes `part`, and appends its bytes to `got`, the bytes received so far. Returns the page once it is complete.
    pub(super) fn add_part(got: &mut Vec<u8>, part: Bytes) -> Result<Option<Self>, String> {
        let Part { bytes, page_bytes, page_hash } =
            Part::decode(part).map_err(|error| error.to_string())?;
        got.extend_from_slice(&bytes);

        // Do not ask for more after an empty part or an absurd length, which would keep the importer reading for ever.
        // The hash check below then rejects the incomplete page.
        let is_plausible = page_bytes <= PAGE_BYTES_MAX && !bytes.is_empty();
        if (got.len() as u64) < page_bytes && is_plausible {
            return Ok(None);
        }
        if payload_hash(got) != page_hash {
            return Err("the parts of a page do not fit together".to_owned());
        }
        let encoded = Bytes::from(std::mem::take(got));
        Self::decode(encoded).map(Some).map_err(|error| error.to_string())
    }
}
