use bytes::Bytes;
use catga_core::NodeName;

use crate::wire::{self, MessageKind, WireError};
use catga_journal::MembershipChange;

/// The outcome of one step of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StepOutcome {
    /// The node is not the leader.
    NotLeader,
    /// The change is not complete; request the next step.
    Again { why: String },
    /// The change is complete.
    Done,
    /// The cluster has no member of that name, only `members`.
    NoSuchMember { members: Vec<String> },
    /// The change is rejected.
    Rejected { why: String },
}

#[derive(Clone, PartialEq, prost::Message)]
struct ChangeRecord {
    #[prost(oneof = "ChangeKind", tags = "1, 2, 3")]
    what: Option<ChangeKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum ChangeKind {
    #[prost(string, tag = "1")]
    Promote(String),
    #[prost(string, tag = "2")]
    Remove(String),
    #[prost(string, tag = "3")]
    Lead(String),
}

#[derive(Clone, PartialEq, prost::Message)]
struct StepRecord {
    #[prost(oneof = "Outcome", tags = "1, 2, 3, 4, 5")]
    outcome: Option<Outcome>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Outcome {
    #[prost(message, tag = "1")]
    NotLeader(Empty),
    #[prost(string, tag = "2")]
    Again(String),
    #[prost(message, tag = "3")]
    Done(Empty),
    #[prost(message, tag = "4")]
    NoSuchMember(Members),
    #[prost(string, tag = "5")]
    Rejected(String),
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Empty {}

#[derive(Clone, PartialEq, prost::Message)]
struct Members {
    #[prost(string, repeated, tag = "1")]
    names: Vec<String>,
}

pub(super) fn change(change: &MembershipChange) -> Bytes {
    let what = match change {
        MembershipChange::Promote(name) => ChangeKind::Promote(name.to_string()),
        MembershipChange::Remove(name) => ChangeKind::Remove(name.to_string()),
        MembershipChange::Lead(name) => ChangeKind::Lead(name.to_string()),
        // The leader rejects it as malformed.
        _ => return wire::encode(MessageKind::Change, &ChangeRecord { what: None }),
    };
    wire::encode(MessageKind::Change, &ChangeRecord { what: Some(what) })
}

pub(super) fn read_change(message: Bytes) -> Result<MembershipChange, WireError> {
    let ChangeRecord { what } = wire::decode(MessageKind::Change, message)?;
    match what {
        Some(ChangeKind::Promote(name)) => Ok(MembershipChange::Promote(NodeName::new(name))),
        Some(ChangeKind::Remove(name)) => Ok(MembershipChange::Remove(NodeName::new(name))),
        Some(ChangeKind::Lead(name)) => Ok(MembershipChange::Lead(NodeName::new(name))),
        None => Err(WireError::Malformed(MessageKind::Change, "its change")),
    }
}

impl StepOutcome {
    pub(super) fn encode(self) -> Bytes {
        let outcome = match self {
            Self::NotLeader => Outcome::NotLeader(Empty {}),
            Self::Again { why } => Outcome::Again(why),
            Self::Done => Outcome::Done(Empty {}),
            Self::NoSuchMember { members } => Outcome::NoSuchMember(Members { names: members }),
            Self::Rejected { why } => Outcome::Rejected(why),
        };
        wire::encode(MessageKind::ChangeResponse, &StepRecord { outcome: Some(outcome) })
    }

    pub(super) fn read(message: Bytes) -> Result<Self, WireError> {
        let StepRecord { outcome } = wire::decode(MessageKind::ChangeResponse, message)?;
        match outcome {
            Some(Outcome::NotLeader(_)) => Ok(Self::NotLeader),
            Some(Outcome::Again(why)) => Ok(Self::Again { why }),
            Some(Outcome::Done(_)) => Ok(Self::Done),
            Some(Outcome::NoSuchMember(Members { names })) => {
                Ok(Self::NoSuchMember { members: names })
            }
            Some(Outcome::Rejected(why)) => Ok(Self::Rejected { why }),
            None => Err(WireError::Malformed(MessageKind::ChangeResponse, "its outcome")),
        }
    }
}
