use bytes::Bytes;

use crate::raft::records::LogIdRecord;
use crate::wire::{self, MessageKind, WireError};

/// A request to join, which members repeat to confirm that they still belong to the cluster.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct JoinRequest {
    /// The address of the node.
    #[prost(string, tag = "1")]
    pub(super) address: String,
    /// The incarnation of its journal.
    #[prost(uint64, tag = "2")]
    pub(super) incarnation: u64,
    /// True if a leader has confirmed the node's membership, or its stored data lists it as a member.
    #[prost(bool, tag = "3")]
    pub(super) was_member: bool,
    /// The log id of the membership in its log; none once a leader confirmed it.
    #[prost(message, optional, tag = "6")]
    pub(super) member_since: Option<LogIdRecord>,
    /// The newest engine version that the node supports.
    #[prost(uint32, tag = "4")]
    pub(super) version: u32,
    /// The disk of the node is full.
    #[prost(bool, tag = "5")]
    pub(super) disk_full: bool,
}

/// The answer to a join request.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum JoinAnswer {
    /// The receiver is not the leader. Has the leader's address, which is empty if unknown.
    #[prost(string, tag = "1")]
    NotLeader(String),
    /// A step was made; request the next one.
    #[prost(message, tag = "2")]
    Retry(()),
    /// The learner has the log up to `has`, the leader up to `last`.
    #[prost(message, tag = "3")]
    CatchingUp(Progress),
    /// The node is a learner and will not become a voter.
    #[prost(message, tag = "4")]
    Learner(()),
    /// The node is a voter.
    #[prost(message, tag = "5")]
    Member(()),
    /// The cluster knows a node of this name with other data.
    #[prost(message, tag = "6")]
    DataLost(()),
    /// The node was a member and was removed.
    #[prost(message, tag = "7")]
    Removed(()),
    /// Its data belongs to another incarnation of the journal.
    #[prost(message, tag = "8")]
    WrongIncarnation(()),
    /// The cluster uses this engine version, which the node does not support.
    #[prost(uint32, tag = "9")]
    EngineTooOld(u32),
    /// Its address belongs to the member with this name.
    #[prost(string, tag = "10")]
    AddressTaken(String),
}

#[derive(Clone, PartialEq, prost::Message)]
struct AnswerRecord {
    #[prost(oneof = "JoinAnswer", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10")]
    outcome: Option<JoinAnswer>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Progress {
    #[prost(uint64, tag = "1")]
    pub(super) has: u64,
    #[prost(uint64, tag = "2")]
    pub(super) last: u64,
}

pub(super) fn join(request: &JoinRequest) -> Bytes {
    wire::encode(MessageKind::Join, request)
}

pub(super) fn read_join(message: Bytes) -> Result<JoinRequest, WireError> {
    let request: JoinRequest = wire::decode(MessageKind::Join, message)?;
    if request.address.is_empty() || request.address.chars().any(char::is_control) {
        return Err(WireError::Malformed(MessageKind::Join, "its address"));
    }
    Ok(request)
}

impl JoinAnswer {
    pub(super) fn into_bytes(self) -> Bytes {
        wire::encode(MessageKind::JoinResponse, &AnswerRecord { outcome: Some(self) })
    }

    pub(super) fn read(message: Bytes) -> Result<Self, WireError> {
        let AnswerRecord { outcome } = wire::decode(MessageKind::JoinResponse, message)?;
        outcome.ok_or(WireError::Malformed(MessageKind::JoinResponse, "its outcome"))
    }
}
