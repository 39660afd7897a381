use bytes::Bytes;
use openraft::raft::{VoteRequest, VoteResponse};
use prost::Message;

use super::{MessageKind, WireError, decode, encode};
use crate::TypeConfig;
use crate::raft::records::{
    LogIdRecord, VoteRecord, log_id, log_id_record, vote as vote_of, vote_record,
};

#[derive(Clone, PartialEq, Message)]
struct RequestRecord {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdRecord>,
    /// The leader is lost or has asked for the election, so its lease can be ignored.
    #[prost(bool, tag = "3")]
    transfer: bool,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseRecord {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "2")]
    last: Option<LogIdRecord>,
    #[prost(bool, tag = "3")]
    granted: bool,
}

pub(crate) fn encode_vote(request: &VoteRequest<TypeConfig>) -> Bytes {
    encode_request(MessageKind::Vote, request)
}

pub(crate) fn encode_pre_vote(request: &VoteRequest<TypeConfig>) -> Bytes {
    encode_request(MessageKind::PreVote, request)
}

pub(crate) fn decode_vote(bytes: Bytes) -> Result<VoteRequest<TypeConfig>, WireError> {
    decode_request(MessageKind::Vote, bytes)
}

pub(crate) fn decode_pre_vote(bytes: Bytes) -> Result<VoteRequest<TypeConfig>, WireError> {
    decode_request(MessageKind::PreVote, bytes)
}

fn encode_request(kind: MessageKind, request: &VoteRequest<TypeConfig>) -> Bytes {
    let record = RequestRecord {
        vote: Some(vote_record(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id_record),
        transfer: request.leadership_transfer_from.is_some(),
    };
    encode(kind, &record)
}

fn decode_request(kind: MessageKind, bytes: Bytes) -> Result<VoteRequest<TypeConfig>, WireError> {
    let request: RequestRecord = decode(kind, bytes)?;
    // A committed vote would make the sender a leader without an election.
    let candidate = request.vote.as_ref().map(vote_of).filter(|vote| !vote.committed);
    let candidate = candidate.ok_or(WireError::Malformed(kind, "it has no uncommitted vote"))?;
    let mut read = VoteRequest::new(candidate, request.last.as_ref().map(log_id));
    // The request does not name the former leader. The voter replaces this vote by its own.
    read.leadership_transfer_from = request.transfer.then_some(candidate);
    Ok(read)
}

pub(crate) fn encode_vote_response(response: &VoteResponse<TypeConfig>) -> Bytes {
    let record = ResponseRecord {
        vote: Some(vote_record(&response.vote)),
        last: response.last_log_id.as_ref().map(log_id_record),
        granted: response.vote_granted,
    };
    encode(MessageKind::VoteResponse, &record)
}

pub(crate) fn decode_vote_response(bytes: Bytes) -> Result<VoteResponse<TypeConfig>, WireError> {
    let response: ResponseRecord = decode(MessageKind::VoteResponse, bytes)?;
    let missing = WireError::Malformed(MessageKind::VoteResponse, "the vote is missing");
    let given = response.vote.as_ref().map(vote_of).ok_or(missing)?;
    Ok(VoteResponse::new(given, response.last.as_ref().map(log_id), response.granted))
}
