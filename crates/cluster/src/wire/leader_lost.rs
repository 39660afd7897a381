use bytes::Bytes;
use prost::Message;

use super::{MessageKind, WireError, decode, encode};
use crate::raft::records::{LogIdRecord, VoteRecord, log_id, log_id_record, vote, vote_record};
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
struct LostRecord {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseRecord {
    #[prost(bool, tag = "1")]
    lost: bool,
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdRecord>,
}

pub(crate) fn encode_leader_lost(message: &LeaderLost) -> Bytes {
    let (vote, last) = (Some(vote_record(&message.vote)), message.last.as_ref().map(log_id_record));
    encode(MessageKind::LeaderLost, &LostRecord { vote, last })
}

pub(crate) fn decode_leader_lost(bytes: Bytes) -> Result<LeaderLost, WireError> {
    let lost: LostRecord = decode(MessageKind::LeaderLost, bytes)?;
    let vote = lost.vote.as_ref().map(vote).filter(|vote| vote.committed);
    let vote =
        vote.ok_or(WireError::Malformed(MessageKind::LeaderLost, "it has no committed vote"))?;
    Ok(LeaderLost { vote, last: lost.last.as_ref().map(log_id) })
}

pub(crate) fn encode_leader_lost_response(message: &LeaderLostResponse) -> Bytes {
    let last = message.last.as_ref().map(log_id_record);
    encode(MessageKind::LeaderLostResponse, &ResponseRecord { lost: message.lost, last })
}

pub(crate) fn decode_leader_lost_response(bytes: Bytes) -> Result<LeaderLostResponse, WireError> {
    let response: ResponseRecord = decode(MessageKind::LeaderLostResponse, bytes)?;
    Ok(LeaderLostResponse { lost: response.lost, last: response.last.as_ref().map(log_id) })
}
