use bytes::{Bytes, BytesMut};
use catga_journal::{LogIndex, LogSnapshot, PieceOffset};
use openraft::SnapshotMeta;
use openraft::alias::SnapshotMetaOf;
use prost::Message;

use super::{MessageKind, WireError, decode, decode_head, encode, encode_head, leader_vote};
use crate::raft::records::{
    LogIdRecord, MembersRecord, VoteRecord, log_id, log_id_record, stored_members,
    stored_members_record, vote, vote_record,
};
use crate::{LogId, TypeConfig, Vote};

/// Announces a snapshot whose chunks the leader can send.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SnapshotOffer {
    /// The vote of the leader.
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMetaOf<TypeConfig>,
    /// Contains the manifest of the chunks.
    pub(crate) snapshot: LogSnapshot,
    /// Where the terms of the leader's log begin and end. Empty from earlier releases.
    pub(crate) term_bounds: Vec<LogId>,
}

/// Data of a snapshot file. Without bytes, it asks which data the receiver needs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SnapshotChunk {
    /// The vote of the leader.
    pub(crate) vote: Vote,
    /// The hash of the offer, which identifies the snapshot.
    pub(crate) of: u64,
    pub(crate) at: PieceOffset,
    /// The CRC-32C of the bytes.
    pub(crate) checksum: u32,
    pub(crate) bytes: Bytes,
}

/// The response to an offer or a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotChunkResponse {
    /// The receiver needs the data at this position next.
    Wanted(PieceOffset),
    /// The receiver is busy. The leader must retry.
    Busy,
    /// The receiver does not know this snapshot. The leader must offer it.
    Unknown,
    /// The transfer is over: the snapshot is installed, or the receiver has a higher vote.
    Done(Vote),
}

#[derive(Clone, PartialEq, Message)]
struct OfferHead {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdRecord>,
    #[prost(message, optional, tag = "3")]
    members: Option<MembersRecord>,
    #[prost(uint64, optional, tag = "4")]
    upto_term: Option<u64>,
    #[prost(uint64, tag = "5")]
    upto_index: u64,
    #[prost(message, repeated, tag = "6")]
    term_bounds: Vec<LogIdRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct PartHead {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    #[prost(fixed64, tag = "2")]
    of: u64,
    #[prost(uint32, tag = "3")]
    piece: u32,
    #[prost(uint64, tag = "4")]
    offset: u64,
    #[prost(fixed32, tag = "5")]
    checksum: u32,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseRecord {
    #[prost(uint32, optional, tag = "1")]
    piece: Option<u32>,
    #[prost(uint64, tag = "2")]
    offset: u64,
    #[prost(bool, tag = "3")]
    unknown: bool,
    #[prost(message, optional, tag = "4")]
    done: Option<VoteRecord>,
}

pub(crate) fn encode_snapshot_offer(offer: &SnapshotOffer) -> Vec<Bytes> {
    let upto = offer.snapshot.upto;
    let fields = OfferHead {
        vote: Some(vote_record(&offer.vote)),
        last: offer.meta.last_log_id.as_ref().map(log_id_record),
        members: Some(stored_members_record(&offer.meta.last_membership)),
        upto_term: upto.map(|upto| upto.term),
        upto_index: upto.map_or(0, |upto| upto.index),
        term_bounds: offer.term_bounds.iter().map(log_id_record).collect(),
    };
    encode_with_data(MessageKind::SnapshotOffer, &fields, &offer.snapshot.data)
}

pub(crate) fn decode_snapshot_offer(bytes: Bytes) -> Result<SnapshotOffer, WireError> {
    let malformed = |what| WireError::Malformed(MessageKind::SnapshotOffer, what);
    let (fields, data) = decode_head::<OfferHead>(MessageKind::SnapshotOffer, bytes)?;
    let members = fields.members.as_ref().and_then(stored_members);
    let index = fields.upto_index;
    Ok(SnapshotOffer {
        vote: leader_vote(MessageKind::SnapshotOffer, fields.vote.as_ref())?,
        meta: SnapshotMeta {
            last_log_id: fields.last.as_ref().map(log_id),
            last_membership: members.ok_or_else(|| malformed("it has no membership"))?,
        },
        snapshot: LogSnapshot { upto: fields.upto_term.map(|term| LogIndex { term, index }), data },
        term_bounds: fields.term_bounds.iter().map(log_id).collect(),
    })
}

/// Encodes a chunk without copying its bytes.
pub(crate) fn encode_snapshot_chunk(chunk: &SnapshotChunk) -> Vec<Bytes> {
    let fields = PartHead {
        vote: Some(vote_record(&chunk.vote)),
        of: chunk.of,
        piece: chunk.at.piece,
        offset: chunk.at.offset,
        checksum: chunk.checksum,
    };
    encode_with_data(MessageKind::SnapshotChunk, &fields, &chunk.bytes)
}

pub(crate) fn decode_snapshot_chunk(bytes: Bytes) -> Result<SnapshotChunk, WireError> {
    let (fields, bytes) = decode_head::<PartHead>(MessageKind::SnapshotChunk, bytes)?;
    Ok(SnapshotChunk {
        vote: leader_vote(MessageKind::SnapshotChunk, fields.vote.as_ref())?,
        of: fields.of,
        at: PieceOffset { piece: fields.piece, offset: fields.offset },
        checksum: fields.checksum,
        bytes,
    })
}

pub(crate) fn encode_snapshot_chunk_response(response: &SnapshotChunkResponse) -> Bytes {
    let record = match response {
        SnapshotChunkResponse::Wanted(PieceOffset { piece, offset }) => {
            ResponseRecord { piece: Some(*piece), offset: *offset, ..ResponseRecord::default() }
        }
        SnapshotChunkResponse::Busy => ResponseRecord::default(),
        SnapshotChunkResponse::Unknown => {
            ResponseRecord { unknown: true, ..ResponseRecord::default() }
        }
        SnapshotChunkResponse::Done(vote) => {
            ResponseRecord { done: Some(vote_record(vote)), ..ResponseRecord::default() }
        }
    };
    encode(MessageKind::SnapshotChunkResponse, &record)
}

pub(crate) fn decode_snapshot_chunk_response(
    bytes: Bytes,
) -> Result<SnapshotChunkResponse, WireError> {
    let response: ResponseRecord = decode(MessageKind::SnapshotChunkResponse, bytes)?;
    let ResponseRecord { piece, offset, unknown, done } = response;
    Ok(match (done.as_ref().map(vote), piece) {
        (Some(vote), _) => SnapshotChunkResponse::Done(vote),
        (None, Some(piece)) => SnapshotChunkResponse::Wanted(PieceOffset { piece, offset }),
        (None, None) if unknown => SnapshotChunkResponse::Unknown,
        (None, None) => SnapshotChunkResponse::Busy,
    })
}

fn encode_with_data(kind: MessageKind, fields: &impl Message, bytes: &Bytes) -> Vec<Bytes> {
    let mut first = BytesMut::with_capacity(6 + fields.encoded_len());
    encode_head(&mut first, kind, fields);
    let mut chunks = vec![first.freeze()];
    chunks.extend((!bytes.is_empty()).then(|| bytes.clone()));
    chunks
}
