use bytes::Bytes;
use openraft::raft::{TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse};
use prost::Message;

use super::{MessageKind, WireError, decode, encode, leader_vote};
use crate::TypeConfig;
use crate::raft::records::{LogIdRecord, VoteRecord, log_id, log_id_record, vote, vote_record};

#[derive(Clone, PartialEq, Message)]
struct RequestRecord {
    #[prost(message, optional, tag = "1")]
    from: Option<VoteRecord>,
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(message, optional, tag = "3")]
    last: Option<LogIdRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseRecord {
    #[prost(uint32, tag = "1")]
    outcome: u32,
    #[prost(message, optional, tag = "2")]
    expected_vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "3")]
    actual_vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "4")]
    expected_last: Option<LogIdRecord>,
    #[prost(message, optional, tag = "5")]
    actual_last: Option<LogIdRecord>,
}

const ACCEPTED: u32 = 1;
const VOTE_CHANGED: u32 = 2;
const NOT_FLUSHED: u32 = 3;

/// Asks a node to take over the leadership.
pub(crate) fn encode_transfer(request: &TransferLeaderRequest<TypeConfig>) -> Bytes {
    let record = RequestRecord {
        from: Some(vote_record(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_id_record),
    };
    encode(MessageKind::Transfer, &record)
}

pub(crate) fn decode_transfer(
    bytes: Bytes,
) -> Result<TransferLeaderRequest<TypeConfig>, WireError> {
    let request: RequestRecord = decode(MessageKind::Transfer, bytes)?;
    let from = leader_vote(MessageKind::Transfer, request.from.as_ref())?;
    Ok(TransferLeaderRequest::new(from, request.to, request.last.as_ref().map(log_id)))
}

pub(crate) fn encode_transfer_response(response: &TransferLeaderResponse<TypeConfig>) -> Bytes {
    let record = match response {
        Ok(()) => ResponseRecord { outcome: ACCEPTED, ..ResponseRecord::default() },
        Err(TransferLeaderError::VoteChanged { expected, actual }) => ResponseRecord {
            outcome: VOTE_CHANGED,
            expected_vote: Some(vote_record(expected)),
            actual_vote: Some(vote_record(actual)),
            ..ResponseRecord::default()
        },
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => ResponseRecord {
            outcome: NOT_FLUSHED,
            expected_last: expected.as_ref().map(log_id_record),
            actual_last: actual.as_ref().map(log_id_record),
            ..ResponseRecord::default()
        },
    };
    encode(MessageKind::TransferResponse, &record)
}

pub(crate) fn decode_transfer_response(
    bytes: Bytes,
) -> Result<TransferLeaderResponse<TypeConfig>, WireError> {
    let malformed = |what| WireError::Malformed(MessageKind::TransferResponse, what);
    let response: ResponseRecord = decode(MessageKind::TransferResponse, bytes)?;
    match response.outcome {
        ACCEPTED => Ok(Ok(())),
        VOTE_CHANGED => match (&response.expected_vote, &response.actual_vote) {
            (Some(expected), Some(actual)) => {
                let expected = vote(expected);
                let actual = vote(actual);
                Ok(Err(TransferLeaderError::VoteChanged { expected, actual }))
            }
            _ => Err(malformed("a vote is missing")),
        },
        NOT_FLUSHED => {
            let expected = response.expected_last.as_ref().map(log_id);
            let actual = response.actual_last.as_ref().map(log_id);
            Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual }))
        }
        _ => Err(malformed("its outcome is unknown")),
    }
}
