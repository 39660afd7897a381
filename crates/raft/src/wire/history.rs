use bytes::{Bytes, BytesMut};
use catga_journal::{HistoryPart, HistorySegment};
use prost::Message;

use super::{MessageKind, WireError, decode, decode_head, encode, encode_head};

/// Requests a range of a history segment to repair a corrupt copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HistoryRequest {
    pub(crate) segment: HistorySegment,
    /// The offset in the file.
    pub(crate) offset: u64,
    /// The maximum number of bytes.
    pub(crate) bytes: u32,
}

/// The requested range, or `None` if the node does not have the whole segment.
pub(crate) type HistoryRange = Option<HistoryPart>;

#[derive(Clone, PartialEq, Message)]
struct RequestRecord {
    #[prost(uint64, tag = "1")]
    first: u64,
    #[prost(uint64, tag = "2")]
    last: u64,
    #[prost(fixed64, tag = "3")]
    hash: u64,
    #[prost(bool, tag = "4")]
    is_sealed: bool,
    #[prost(uint64, tag = "5")]
    offset: u64,
    #[prost(uint32, tag = "6")]
    bytes: u32,
}

#[derive(Clone, PartialEq, Message)]
struct PartHead {
    #[prost(uint64, optional, tag = "1")]
    length: Option<u64>,
}

pub(crate) fn encode_history_request(request: &HistoryRequest) -> Bytes {
    let HistoryRequest { segment, offset, bytes } = *request;
    let HistorySegment { first, last, hash, is_sealed } = segment;
    encode(
        MessageKind::HistoryRequest,
        &RequestRecord { first, last, hash, is_sealed, offset, bytes },
    )
}

pub(crate) fn decode_history_request(bytes: Bytes) -> Result<HistoryRequest, WireError> {
    let RequestRecord { first, last, hash, is_sealed, offset, bytes } =
        decode(MessageKind::HistoryRequest, bytes)?;
    let segment = HistorySegment { first, last, hash, is_sealed };
    Ok(HistoryRequest { segment, offset, bytes })
}

pub(crate) fn encode_history_response(found: &HistoryRange) -> Bytes {
    let fields = PartHead { length: found.as_ref().map(|part| part.length) };
    let part = found.as_ref().map(|part| &*part.bytes).unwrap_or_default();
    let mut bytes = BytesMut::with_capacity(6 + fields.encoded_len() + part.len());
    encode_head(&mut bytes, MessageKind::HistoryResponse, &fields);
    bytes.extend_from_slice(part);
    bytes.freeze()
}

pub(crate) fn decode_history_response(bytes: Bytes) -> Result<HistoryRange, WireError> {
    let (fields, bytes) = decode_head::<PartHead>(MessageKind::HistoryResponse, bytes)?;
    Ok(fields.length.map(|length| HistoryPart { length, bytes }))
}
