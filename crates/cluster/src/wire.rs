//! Encodes the messages between nodes: the types of openraft go in, and the bytes for the transport come out.
//!
//! A message begins with its kind and its version, one byte each. A protobuf message follows. If log entries
//! or snapshot data follow that, its length precedes it. No input makes a decoder panic, recurse or allocate
//! more than a multiple of the input.

mod append;
mod chunks;
mod history;
mod leader_lost;
mod read_index;
mod transfer;
mod vote;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};

pub(crate) use self::append::*;
pub(crate) use self::chunks::*;
pub(crate) use self::history::*;
pub(crate) use self::leader_lost::*;
pub(crate) use self::read_index::*;
pub(crate) use self::transfer::*;
pub(crate) use self::vote::*;

/// Limits encoded fields and memberships. Decoded, they take up to a hundred times as much, because a member of
/// two bytes becomes a struct with a name and an address.
const FIELDS_MAX: usize = 1 << 20;

/// The current version of all messages.
const VERSION: u8 = 1;

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum MessageKind {
    Append = 1,
    AppendResponse = 2,
    Vote = 3,
    PreVote = 4,
    VoteResponse = 5,
    Transfer = 6,
    TransferResponse = 7,
    ReadIndex = 8,
    ReadIndexResponse = 9,
    LeaderLost = 10,
    LeaderLostResponse = 11,
    // Earlier builds use 12 and 13 for snapshots in memory, so no other message may have these numbers.
    SnapshotOffer = 14,
    SnapshotChunk = 15,
    SnapshotChunkResponse = 16,
    Introduction = 17,
    InitialMembership = 18,
    InitialMembershipResponse = 19,
    Join = 20,
    JoinResponse = 21,
    HistoryRequest = 22,
    HistoryResponse = 23,
    Change = 24,
    ChangeResponse = 25,
}

impl MessageKind {
    const ALL: [Self; 23] = [
        Self::Append,
        Self::AppendResponse,
        Self::Vote,
        Self::PreVote,
        Self::VoteResponse,
        Self::Transfer,
        Self::TransferResponse,
        Self::ReadIndex,
        Self::ReadIndexResponse,
        Self::LeaderLost,
        Self::LeaderLostResponse,
        Self::Introduction,
        Self::InitialMembership,
        Self::InitialMembershipResponse,
        Self::Join,
        Self::JoinResponse,
        Self::SnapshotOffer,
        Self::SnapshotChunk,
        Self::SnapshotChunkResponse,
        Self::HistoryRequest,
        Self::HistoryResponse,
        Self::Change,
        Self::ChangeResponse,
    ];

    /// Reads the kind of `message` and checks its version.
    pub(crate) fn of(message: &[u8]) -> Result<Self, WireError> {
        let [kind, version, ..] = *message else {
            return Err(WireError::NoHead(message.len()));
        };
        let known = Self::ALL.into_iter().find(|known| *known as u8 == kind);
        let known = known.ok_or(WireError::UnknownKind(kind))?;
        if version == VERSION { Ok(known) } else { Err(WireError::Version(known, version)) }
    }
}

impl fmt::Display for MessageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Append => "an append",
            Self::AppendResponse => "an append response",
            Self::Vote => "a vote request",
            Self::PreVote => "a pre-vote request",
            Self::VoteResponse => "a vote response",
            Self::Transfer => "a leadership transfer",
            Self::TransferResponse => "a response to a leadership transfer",
            Self::ReadIndex => "a read index request",
            Self::ReadIndexResponse => "a read index response",
            Self::LeaderLost => "a leader loss report",
            Self::LeaderLostResponse => "a response to a leader loss report",
            Self::Introduction => "a member introduction",
            Self::InitialMembership => "an initial membership",
            Self::InitialMembershipResponse => "a response to an initial membership",
            Self::Join => "a join request",
            Self::JoinResponse => "a join response",
            Self::SnapshotOffer => "a snapshot offer",
            Self::SnapshotChunk => "a snapshot chunk",
            Self::SnapshotChunkResponse => "a response to a snapshot chunk",
            Self::HistoryRequest => "a history request",
            Self::HistoryResponse => "a history response",
            Self::Change => "a membership change",
            Self::ChangeResponse => "a response to a membership change",
        })
    }
}

/// Why a message cannot be decoded or encoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WireError {
    #[error("a message of {0} bytes is too short")]
    NoHead(usize),
    #[error("unknown message kind {0}")]
    UnknownKind(u8),
    #[error("unsupported version {1} of {0}")]
    Version(MessageKind, u8),
    #[error("expected {0}, received {1}")]
    Unexpected(MessageKind, MessageKind),
    #[error("{0} is malformed: {1}")]
    Malformed(MessageKind, &'static str),
    #[error("cannot encode {0}: {1}")]
    Unsendable(MessageKind, &'static str),
}

/// Encodes a message that consists of `record`.
pub(crate) fn encode(kind: MessageKind, record: &impl prost::Message) -> Bytes {
    let mut bytes = BytesMut::with_capacity(2 + record.encoded_len());
    bytes.put_u8(kind as u8);
    bytes.put_u8(VERSION);
    encode_fields(&mut bytes, record);
    bytes.freeze()
}

fn encode_fields(bytes: &mut BytesMut, record: &impl prost::Message) {
    let encoded = record.encode(bytes);
    encoded.expect("a growable buffer has no limit");
}

/// The content of a message, which must be of `kind`.
fn body(kind: MessageKind, mut message: Bytes) -> Result<Bytes, WireError> {
    match MessageKind::of(&message)? {
        found if found == kind => {
            message.advance(2);
            Ok(message)
        }
        found => Err(WireError::Unexpected(kind, found)),
    }
}

/// Decodes a message of `kind` that consists of one record.
pub(crate) fn decode<R: prost::Message + Default>(
    kind: MessageKind,
    message: Bytes,
) -> Result<R, WireError> {
    decode_fields(kind, body(kind, message)?)
}

fn decode_fields<R: prost::Message + Default>(
    kind: MessageKind,
    bytes: Bytes,
) -> Result<R, WireError> {
    R::decode(bytes).map_err(|_| WireError::Malformed(kind, "invalid protobuf"))
}

/// Starts a message with `record`, preceded by its length.
fn encode_head(bytes: &mut BytesMut, kind: MessageKind, record: &impl prost::Message) {
    bytes.put_u8(kind as u8);
    bytes.put_u8(VERSION);
    // At most a few fields of fixed size and a membership, so the cast is lossless.
    bytes.put_u32_le(record.encoded_len() as u32);
    encode_fields(bytes, record);
}

/// Decodes the record at the start of a message of `kind`, and returns the bytes that follow it.
fn decode_head<R: prost::Message + Default>(
    kind: MessageKind,
    message: Bytes,
) -> Result<(R, Bytes), WireError> {
    let mut rest = body(kind, message)?;
    let short = WireError::Malformed(kind, "it ends within its fields");
    let length = rest.try_get_u32_le().map_err(|_| short.clone())? as usize;
    if length > rest.len() {
        return Err(short);
    }
    if length > FIELDS_MAX {
        return Err(WireError::Malformed(kind, "its fields are too long"));
    }
    let fields = rest.split_to(length);
    Ok((decode_fields(kind, fields)?, rest))
}
