use bytes::Bytes;
use prost::Message;

use super::{MessageKind, WireError, decode, decode_leader, encode, encode_leader};
use crate::raft::records::{LogIdRecord, log_id, log_id_record};
use crate::{LogId, Vote};

/// Reports that a follower has lost the connection to the leader, and asks whether the receiver has too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderLost {
    /// The vote of the leader.
    pub(crate) vote: Vote,
    /// The last log entry of the sender.
    pub(crate) last: Option<LogId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderLostResponse {
    /// The sender follows the same leader and has lost the connection to it too.
    pub(crate) lost: bool,
    /// The last log entry of the sender.
    pub(crate) last: Option<LogId>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseRecord {
    #[prost(bool, tag = "1")]
    lost: bool,
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdRecord>,
}

pub(crate) fn encode_leader_lost(message: &LeaderLost) -> Bytes {
    encode_leader(MessageKind::LeaderLost, &message.vote, message.last.as_ref())
}

pub(crate) fn decode_leader_lost(bytes: Bytes) -> Result<LeaderLost, WireError> {
    let (vote, last) = decode_leader(MessageKind::LeaderLost, bytes)?;
    Ok(LeaderLost { vote, last })
}

pub(crate) fn encode_leader_lost_response(message: &LeaderLostResponse) -> Bytes {
    let last = message.last.as_ref().map(log_id_record);
    encode(MessageKind::LeaderLostResponse, &ResponseRecord { lost: message.lost, last })
}

pub(crate) fn decode_leader_lost_response(bytes: Bytes) -> Result<LeaderLostResponse, WireError> {
    let response: ResponseRecord = decode(MessageKind::LeaderLostResponse, bytes)?;
    Ok(LeaderLostResponse { lost: response.lost, last: response.last.as_ref().map(log_id) })
}
