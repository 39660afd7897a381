use bytes::Bytes;

use super::{MessageKind, WireError, decode, decode_leader, encode, encode_leader, leader_vote};
use crate::raft::records::{VoteRecord, vote_record};
use crate::{LogId, Vote};

/// Requests a read index from the leader with this vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadIndexRequest {
    pub(crate) leader: Vote,
    /// True if the sender had no newer vote after its reads began. Earlier releases never set it.
    pub(crate) confirms_leader: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ReadIndexRecord {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    /// Earlier releases decode tag 2 as a log id.
    #[prost(bool, tag = "3")]
    confirms_leader: bool,
}

pub(crate) fn encode_read_index(request: &ReadIndexRequest) -> Bytes {
    let vote = Some(vote_record(&request.leader));
    let record = ReadIndexRecord { vote, confirms_leader: request.confirms_leader };
    encode(MessageKind::ReadIndex, &record)
}

pub(crate) fn decode_read_index(bytes: Bytes) -> Result<ReadIndexRequest, WireError> {
    let ReadIndexRecord { vote, confirms_leader } = decode(MessageKind::ReadIndex, bytes)?;
    let leader = leader_vote(MessageKind::ReadIndex, vote.as_ref())?;
    Ok(ReadIndexRequest { leader, confirms_leader })
}

/// Encodes a read index and the vote of the leader that confirmed it.
pub(crate) fn encode_read_index_response(leader: &Vote, index: &LogId) -> Bytes {
    encode_leader(MessageKind::ReadIndexResponse, leader, Some(index))
}

pub(crate) fn decode_read_index_response(bytes: Bytes) -> Result<(Vote, LogId), WireError> {
    let (leader, index) = decode_leader(MessageKind::ReadIndexResponse, bytes)?;
    let missing = WireError::Malformed(MessageKind::ReadIndexResponse, "the index is missing");
    Ok((leader, index.ok_or(missing)?))
}
