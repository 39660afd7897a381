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
use crate::raft::records::{self, LogIdRecord, VoteRecord, log_id_record, vote_record};
use crate::{LogId, Vote};

/// Limits encoded fields and memberships. Decoded, they take up to a hundred times as much, because a member of
/// two bytes becomes a struct with a name and an address.
const FIELDS_MAX: usize = 1 << 20;

/// The current version of all messages.
const VERSION: u8 = 1;

/// Declares each kind of message once: its number, and its name in errors.
macro_rules! message_kinds {
    ($($kind:ident = $number:literal, $name:literal;)*) => {
        /// The kind of a message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub(crate) enum MessageKind {
            $($kind = $number,)*
        }

        const KINDS: &[MessageKind] = &[$(MessageKind::$kind),*];

        impl fmt::Display for MessageKind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Self::$kind => $name,)*
                })
            }
        }
    };
}

message_kinds! {
    Append = 1, "an append";
    AppendResponse = 2, "an append response";
    Vote = 3, "a vote request";
    PreVote = 4, "a pre-vote request";
    VoteResponse = 5, "a vote response";
    Transfer = 6, "a leadership transfer";
    TransferResponse = 7, "a response to a leadership transfer";
    ReadIndex = 8, "a read index request";
    ReadIndexResponse = 9, "a read index response";
    LeaderLost = 10, "a leader loss report";
    LeaderLostResponse = 11, "a response to a leader loss report";
    SnapshotOffer = 14, "a snapshot offer";
    SnapshotChunk = 15, "a snapshot chunk";
    SnapshotChunkResponse = 16, "a response to a snapshot chunk";
    Introduction = 17, "a member introduction";
    InitialMembership = 18, "an initial membership";
    InitialMembershipResponse = 19, "a response to an initial membership";
    Join = 20, "a join request";
    JoinResponse = 21, "a join response";
    HistoryRequest = 22, "a history request";
    HistoryResponse = 23, "a history response";
    Change = 24, "a membership change";
    ChangeResponse = 25, "a response to a membership change";
}

impl MessageKind {
    /// Reads the kind of `message` and checks its version.
    pub(crate) fn of(message: &[u8]) -> Result<Self, WireError> {
        let [kind, version, ..] = *message else {
            return Err(WireError::NoHead(message.len()));
        };
        let known = KINDS.iter().copied().find(|known| *known as u8 == kind);
        let known = known.ok_or(WireError::UnknownKind(kind))?;
        if version == VERSION { Ok(known) } else { Err(WireError::Version(known, version)) }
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

/// The reason with which a request is rejected.
impl From<WireError> for String {
    fn from(error: WireError) -> Self {
        error.to_string()
    }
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

/// The vote of a leader and a log id, of which several messages consist.
#[derive(Clone, PartialEq, prost::Message)]
struct LeaderRecord {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "2")]
    log_id: Option<LogIdRecord>,
}

fn encode_leader(kind: MessageKind, leader: &Vote, log_id: Option<&LogId>) -> Bytes {
    let vote = Some(vote_record(leader));
    let log_id = log_id.map(log_id_record);
    encode(kind, &LeaderRecord { vote, log_id })
}

fn decode_leader(kind: MessageKind, message: Bytes) -> Result<(Vote, Option<LogId>), WireError> {
    let LeaderRecord { vote, log_id } = decode(kind, message)?;
    Ok((leader_vote(kind, vote.as_ref())?, log_id.as_ref().map(records::log_id)))
}

fn leader_vote(kind: MessageKind, record: Option<&VoteRecord>) -> Result<Vote, WireError> {
    let given = record.map(records::vote).filter(|vote| vote.committed);
    given.ok_or(WireError::Malformed(kind, "it has no committed vote"))
}
