use bytes::Bytes;
use prost::Message;

use super::{MessageKind, WireError, decode, encode};
use crate::raft::records::{LogIdRecord, VoteRecord, log_id, log_id_record, vote, vote_record};
use crate::{LogId, Vote};

#[derive(Clone, PartialEq, Message)]
struct RequestRecord {
    #[prost(message, optional, tag = "1")]
    leader: Option<VoteRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseRecord {
    #[prost(message, optional, tag = "1")]
    leader: Option<VoteRecord>,
    #[prost(message, optional, tag = "2")]
    index: Option<LogIdRecord>,
}

/// Requests a read index from the leader with this vote.
pub(crate) fn encode_read_index(leader: &Vote) -> Bytes {
    encode(MessageKind::ReadIndex, &RequestRecord { leader: Some(vote_record(leader)) })
}

pub(crate) fn decode_read_index(bytes: Bytes) -> Result<Vote, WireError> {
    let request: RequestRecord = decode(MessageKind::ReadIndex, bytes)?;
    leader_vote(MessageKind::ReadIndex, request.leader.as_ref())
}

/// Encodes a read index and the vote of the leader that confirmed it.
pub(crate) fn encode_read_index_response(leader: &Vote, index: &LogId) -> Bytes {
    let (leader, index) = (Some(vote_record(leader)), Some(log_id_record(index)));
    encode(MessageKind::ReadIndexResponse, &ResponseRecord { leader, index })
}

pub(crate) fn decode_read_index_response(bytes: Bytes) -> Result<(Vote, LogId), WireError> {
    let response: ResponseRecord = decode(MessageKind::ReadIndexResponse, bytes)?;
    let leader = leader_vote(MessageKind::ReadIndexResponse, response.leader.as_ref())?;
    let missing = WireError::Malformed(MessageKind::ReadIndexResponse, "the index is missing");
    Ok((leader, response.index.as_ref().map(log_id).ok_or(missing)?))
}

fn leader_vote(kind: MessageKind, given: Option<&VoteRecord>) -> Result<Vote, WireError> {
    let leader = given.map(vote).filter(|vote| vote.committed);
    leader.ok_or(WireError::Malformed(kind, "it has no committed vote"))
}
