use bytes::Bytes;

use super::{MessageKind, WireError, decode_leader, encode_leader};
use crate::{LogId, Vote};

/// Requests a read index from the leader with this vote.
pub(crate) fn encode_read_index(leader: &Vote) -> Bytes {
    encode_leader(MessageKind::ReadIndex, leader, None)
}

pub(crate) fn decode_read_index(bytes: Bytes) -> Result<Vote, WireError> {
    Ok(decode_leader(MessageKind::ReadIndex, bytes)?.0)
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
