use bytes::{Bytes, BytesMut};
use catga_journal::LogIndex;
use openraft::SnapshotMeta;
use openraft::alias::SnapshotMetaOf;
use prost::Message;

use super::{MessageKind, WireError, decode, decode_head, encode, encode_head};
use crate::raft::records::{
    LogIdRecord, MembersRecord, VoteRecord, log_id, log_id_record, stored_members,
    stored_members_record, vote, vote_record,
};
use crate::{TypeConfig, Vote};

/// A part of an in-memory snapshot, and the description of that snapshot.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SnapshotPart {
    /// The vote of the leader.
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMetaOf<TypeConfig>,
    pub(crate) upto: Option<LogIndex>,
    /// The length of the snapshot.
    pub(crate) total: u64,
    /// The CRC-32C of the snapshot.
    pub(crate) checksum: u32,
    /// The position of `bytes`.
    pub(crate) offset: u64,
    /// Empty in the first message, which asks how much the receiver already has.
    pub(crate) bytes: Bytes,
}

/// The response to a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotPartResponse {
    /// The receiver has this many bytes from the start of the snapshot.
    Received(u64),
    /// The transfer is over: the snapshot is installed, or the receiver has a higher vote.
    Done(Vote),
}

#[derive(Clone, PartialEq, Message)]
struct PartHead {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdRecord>,
    #[prost(message, optional, tag = "3")]
    members: Option<MembersRecord>,
    #[prost(message, optional, tag = "4")]
    upto: Option<UptoRecord>,
    #[prost(uint64, tag = "5")]
    total: u64,
    #[prost(fixed32, tag = "6")]
    checksum: u32,
    #[prost(uint64, tag = "7")]
    offset: u64,
}

#[derive(Clone, PartialEq, Message)]
struct UptoRecord {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseRecord {
    #[prost(uint64, tag = "1")]
    has: u64,
    #[prost(message, optional, tag = "2")]
    done: Option<VoteRecord>,
}

/// Encodes a part without copying its bytes.
pub(crate) fn encode_snapshot_part(part: &SnapshotPart) -> Vec<Bytes> {
    let fields = PartHead {
        vote: Some(vote_record(&part.vote)),
        last: part.meta.last_log_id.as_ref().map(log_id_record),
        members: Some(stored_members_record(&part.meta.last_membership)),
        upto: part.upto.map(|upto| UptoRecord { term: upto.term, index: upto.index }),
        total: part.total,
        checksum: part.checksum,
        offset: part.offset,
    };
    let mut first = BytesMut::with_capacity(6 + fields.encoded_len());
    encode_head(&mut first, MessageKind::SnapshotPart, &fields);
    let mut chunks = vec![first.freeze()];
    chunks.extend((!part.bytes.is_empty()).then(|| part.bytes.clone()));
    chunks
}

pub(crate) fn decode_snapshot_part(bytes: Bytes) -> Result<SnapshotPart, WireError> {
    let malformed = |what| WireError::Malformed(MessageKind::SnapshotPart, what);
    let (fields, bytes) = decode_head::<PartHead>(MessageKind::SnapshotPart, bytes)?;
    let given = fields.vote.as_ref().map(vote).filter(|vote| vote.committed);
    let members = fields.members.as_ref().and_then(stored_members);
    let end = fields.offset.checked_add(bytes.len() as u64);
    if end.is_none_or(|end| end > fields.total) {
        return Err(malformed("it exceeds the length of the snapshot"));
    }
    Ok(SnapshotPart {
        vote: given.ok_or_else(|| malformed("it has no committed vote"))?,
        meta: SnapshotMeta {
            last_log_id: fields.last.as_ref().map(log_id),
            last_membership: members.ok_or_else(|| malformed("it has no membership"))?,
        },
        upto: fields.upto.map(|upto| LogIndex { term: upto.term, index: upto.index }),
        total: fields.total,
        checksum: fields.checksum,
        offset: fields.offset,
        bytes,
    })
}

pub(crate) fn encode_snapshot_part_response(response: &SnapshotPartResponse) -> Bytes {
    let record = match response {
        SnapshotPartResponse::Received(has) => ResponseRecord { has: *has, done: None },
        SnapshotPartResponse::Done(vote) => {
            ResponseRecord { has: 0, done: Some(vote_record(vote)) }
        }
    };
    encode(MessageKind::SnapshotPartResponse, &record)
}

pub(crate) fn decode_snapshot_part_response(
    bytes: Bytes,
) -> Result<SnapshotPartResponse, WireError> {
    let response: ResponseRecord = decode(MessageKind::SnapshotPartResponse, bytes)?;
    Ok(match response.done.as_ref().map(vote) {
        Some(vote) => SnapshotPartResponse::Done(vote),
        None => SnapshotPartResponse::Received(response.has),
    })
}
