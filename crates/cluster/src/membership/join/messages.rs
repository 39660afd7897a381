use bytes::Bytes;

use crate::LogId;
use crate::raft::records::{LogIdRecord, log_id, log_id_record};
use crate::wire::{self, MessageKind, WireError};

/// A request to join, which members repeat to confirm that they still belong to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct JoinRequest {
    /// The address of the node.
    pub(super) address: String,
    /// The incarnation of its journal; 0 from a build that does not send it.
    pub(super) incarnation: u64,
    /// True if a leader has confirmed the node's membership, or its stored data lists it as a member.
    pub(super) was_member: bool,
    /// The log id of the membership in its log; none once a leader confirmed it.
    pub(super) member_since: Option<LogId>,
    /// The newest engine version that the node supports; 0 from a build that does not send it.
    pub(super) version: u32,
    /// The disk of the node is full.
    pub(super) disk_full: bool,
}

/// The answer to a join request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum JoinAnswer {
    /// The receiver is not the leader. `leader` is the leader's address, or empty if unknown.
    NotLeader { leader: String },
    /// A step was made; request the next one.
    Retry,
    /// The learner has the log up to `has`, the leader up to `last`.
    CatchingUp { has: u64, last: u64 },
    /// The node is a learner and will not become a voter.
    Learner,
    /// The node is a voter.
    Member,
    /// The cluster knows a node of this name with other data.
    DataLost,
    /// The node was a member and was removed.
    Removed,
    /// Its data belongs to another incarnation of the journal.
    WrongIncarnation,
    /// The cluster uses engine version `active`, which the node does not support.
    EngineTooOld { active: u32 },
    /// Its address belongs to the member `owner`.
    AddressTaken { owner: String },
}

#[derive(Clone, PartialEq, prost::Message)]
struct JoinRecord {
    #[prost(string, tag = "1")]
    address: String,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    #[prost(bool, tag = "3")]
    was_member: bool,
    #[prost(uint32, tag = "4")]
    version: u32,
    #[prost(bool, tag = "5")]
    disk_full: bool,
    #[prost(message, optional, tag = "6")]
    member_since: Option<LogIdRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AnswerRecord {
    #[prost(oneof = "Outcome", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10")]
    outcome: Option<Outcome>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Outcome {
    #[prost(string, tag = "1")]
    NotLeader(String),
    #[prost(message, tag = "2")]
    Retry(Empty),
    #[prost(message, tag = "3")]
    CatchingUp(Progress),
    #[prost(message, tag = "4")]
    Learner(Empty),
    #[prost(message, tag = "5")]
    Member(Empty),
    #[prost(message, tag = "6")]
    DataLost(Empty),
    #[prost(message, tag = "7")]
    Removed(Empty),
    #[prost(message, tag = "8")]
    WrongIncarnation(Empty),
    #[prost(uint32, tag = "9")]
    EngineTooOld(u32),
    #[prost(string, tag = "10")]
    AddressTaken(String),
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Empty {}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Progress {
    #[prost(uint64, tag = "1")]
    has: u64,
    #[prost(uint64, tag = "2")]
    last: u64,
}

pub(super) fn join(request: &JoinRequest) -> Bytes {
    let JoinRequest { address, incarnation, was_member, member_since, version, disk_full } =
        request.clone();
    let member_since = member_since.as_ref().map(log_id_record);
    wire::encode(
        MessageKind::Join,
        &JoinRecord { address, incarnation, was_member, version, disk_full, member_since },
    )
}

pub(super) fn read_join(message: Bytes) -> Result<JoinRequest, WireError> {
    let record: JoinRecord = wire::decode(MessageKind::Join, message)?;
    let JoinRecord { address, incarnation, was_member, version, disk_full, member_since } = record;
    if address.is_empty() || address.chars().any(char::is_control) {
        return Err(WireError::Malformed(MessageKind::Join, "its address"));
    }
    let member_since = member_since.as_ref().map(log_id);
    Ok(JoinRequest { address, incarnation, was_member, member_since, version, disk_full })
}

impl JoinAnswer {
    pub(super) fn encode(self) -> Bytes {
        let outcome = match self {
            Self::NotLeader { leader } => Outcome::NotLeader(leader),
            Self::Retry => Outcome::Retry(Empty {}),
            Self::CatchingUp { has, last } => Outcome::CatchingUp(Progress { has, last }),
            Self::Learner => Outcome::Learner(Empty {}),
            Self::Member => Outcome::Member(Empty {}),
            Self::DataLost => Outcome::DataLost(Empty {}),
            Self::Removed => Outcome::Removed(Empty {}),
            Self::WrongIncarnation => Outcome::WrongIncarnation(Empty {}),
            Self::EngineTooOld { active } => Outcome::EngineTooOld(active),
            Self::AddressTaken { owner } => Outcome::AddressTaken(owner),
        };
        wire::encode(MessageKind::JoinResponse, &AnswerRecord { outcome: Some(outcome) })
    }

    pub(super) fn read(message: Bytes) -> Result<Self, WireError> {
        let AnswerRecord { outcome } = wire::decode(MessageKind::JoinResponse, message)?;
        match outcome {
            Some(Outcome::NotLeader(leader)) => Ok(Self::NotLeader { leader }),
            Some(Outcome::Retry(_)) => Ok(Self::Retry),
            Some(Outcome::CatchingUp(Progress { has, last })) => Ok(Self::CatchingUp { has, last }),
            Some(Outcome::Learner(_)) => Ok(Self::Learner),
            Some(Outcome::Member(_)) => Ok(Self::Member),
            Some(Outcome::DataLost(_)) => Ok(Self::DataLost),
            Some(Outcome::Removed(_)) => Ok(Self::Removed),
            Some(Outcome::WrongIncarnation(_)) => Ok(Self::WrongIncarnation),
            Some(Outcome::EngineTooOld(active)) => Ok(Self::EngineTooOld { active }),
            Some(Outcome::AddressTaken(owner)) => Ok(Self::AddressTaken { owner }),
            None => Err(WireError::Malformed(MessageKind::JoinResponse, "its outcome")),
        }
    }
}
