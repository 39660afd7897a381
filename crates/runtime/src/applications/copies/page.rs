//! The query `catga.events` and its reply. Both are Protocol Buffers.

use bytes::Bytes;
use catga_core::{IMPORTED_TAG, MessageId, payload_hash};
use prost::Message;

use crate::command::sends::RemoteCause;
use crate::command::stored::StoredContext;

/// The name of the query.
pub(crate) const NAME: &str = catga_calls::Roster::LONG_POLL;

/// The most bytes of a [`Part`].
pub(super) const PART_BYTES: usize = 512 << 10;

/// Above any effect that a log takes.
const PAGE_BYTES_MAX: u64 = 32 << 20;

/// The name of the copy of a private event that ends its stream.
pub(super) const STREAM_ENDED: &str = "catga.stream.ended";

/// A place in the history of a source.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Place {
    #[prost(uint64, tag = "1")]
    pub(crate) offset: u64,
    /// The id of the effect there, by which the source notices that it has another one. Zero if it is not known.
    #[prost(uint64, tag = "2")]
    session: u64,
    #[prost(uint64, tag = "3")]
    sequence: u64,
}

impl Place {
    pub(crate) fn new(offset: u64, id: MessageId) -> Self {
        Self { offset, session: id.session.0, sequence: id.sequence }
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Read {
    /// For each type of events, its names, separated by blanks.
    #[prost(string, repeated, tag = "1")]
    pub(super) events: Vec<String>,
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
    /// None for the first read of a copy that begins now.
    #[prost(message, optional, tag = "3")]
    pub(super) after: Option<Place>,
    /// The offset of the cursor that the importer has recorded.
    #[prost(uint64, tag = "4")]
    pub(super) stored: u64,
    /// Forgotten events up to this offset are no error.
    #[prost(uint64, tag = "5")]
    pub(super) missed_upto: u64,
    #[prost(bool, tag = "6")]
    pub(super) has_erasures: bool,
    /// The bytes of the page that the importer has got in earlier parts.
    #[prost(uint64, tag = "7")]
    pub(super) got_bytes: u64,
    /// True if the importer only asks whether the source has the place `after`.
    #[prost(bool, tag = "8")]
    pub(super) is_probe: bool,
    /// Without `after`: identifies the copy, also in a backup of the importer. Zero if it is not known.
    #[prost(fixed64, tag = "9")]
    pub(super) copy: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Page {
    #[prost(message, repeated, tag = "1")]
    pub(super) effects: Vec<CopiedEffect>,
    /// Where the next page begins.
    #[prost(message, required, tag = "2")]
    pub(super) upto: Place,
    /// True if it has passed other events, which the source cannot forget until the importer has recorded that.
    #[prost(bool, tag = "3")]
    pub(super) has_passed_events: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct CopiedEffect {
    #[prost(message, required, tag = "1")]
    pub(super) place: Place,
    #[prost(uint64, tag = "2")]
    pub(super) at_ms: u64,
    #[prost(message, required, tag = "3")]
    pub(super) context: StoredContext,
    #[prost(message, repeated, tag = "4")]
    pub(super) events: Vec<CopiedEvent>,
    /// The stored ids of the people whom it has erased.
    #[prost(string, repeated, tag = "5")]
    pub(super) erased: Vec<String>,
    /// Set if its events belong to a chain of subscribers and sends.
    #[prost(message, optional, boxed, tag = "6")]
    pub(super) cause: Option<Box<RemoteCause>>,
}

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
    /// Its index in [`Read::events`]; none for [`STREAM_ENDED`].
    #[prost(uint32, optional, tag = "6")]
    pub(super) asked_as: Option<u32>,
}

/// The reply: an encoded page, or a part of one whose only effect is large.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Part {
    #[prost(bytes = "bytes", tag = "1")]
    bytes: Bytes,
    #[prost(uint64, tag = "2")]
    page_bytes: u64,
    #[prost(fixed64, tag = "3")]
    page_hash: u64,
}

impl CopiedEffect {
    /// True if its time is that of an imported event, and so says nothing about the lag of a copy.
    pub(super) fn is_imported(&self) -> bool {
        self.events.iter().flat_map(|event| &event.tags).any(|tag| tag == IMPORTED_TAG)
    }
}

impl Page {
    /// The encoded part that follows the first `got_bytes`.
    pub(super) fn part(&self, got_bytes: u64) -> Bytes {
        let page = Bytes::from(self.encode_to_vec());
        let from = page.len().min(got_bytes.try_into().unwrap_or(usize::MAX));
        let bytes = page.slice(from..page.len().min(from + PART_BYTES));
        Part { bytes, page_bytes: page.len() as u64, page_hash: payload_hash(&page) }
            .encode_to_vec()
            .into()
    }

    /// Appends the encoded `part` to `got`. Returns the page once that is complete.
    pub(super) fn add_part(got: &mut Vec<u8>, part: Bytes) -> Result<Option<Self>, String> {
        let Part { bytes, page_bytes, page_hash } =
            Part::decode(part).map_err(|it| it.to_string())?;
        got.extend_from_slice(&bytes);
        if (got.len() as u64) < page_bytes && page_bytes <= PAGE_BYTES_MAX && !bytes.is_empty() {
            return Ok(None);
        }
        if payload_hash(got) != page_hash {
            return Err("the parts of a page do not fit together".to_owned());
        }
        Self::decode(Bytes::from(std::mem::take(got))).map(Some).map_err(|it| it.to_string())
    }
}
