use bytes::Bytes;
use catga_vocabulary::NodeName;

use crate::wire::{self, MessageKind, WireError};
use catga_journal::MembershipChange;

/// The outcome of one step of a change.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum StepOutcome {
    /// The node is not the leader.
    #[prost(message, tag = "1")]
    NotLeader(()),
    /// The change is not complete; request the next step.
    #[prost(string, tag = "2")]
    Again(String),
    /// The change is complete.
    #[prost(message, tag = "3")]
    Done(()),
    /// The cluster has no member of that name, only these.
    #[prost(message, tag = "4")]
    NoSuchMember(Members),
    /// The change is rejected.
    #[prost(string, tag = "5")]
    Rejected(String),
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
    #[prost(oneof = "StepOutcome", tags = "1, 2, 3, 4, 5")]
    outcome: Option<StepOutcome>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Members {
    #[prost(string, repeated, tag = "1")]
    pub(super) members: Vec<String>,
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
    pub(super) fn into_bytes(self) -> Bytes {
        wire::encode(MessageKind::ChangeResponse, &StepRecord { outcome: Some(self) })
    }

    pub(super) fn read(message: Bytes) -> Result<Self, WireError> {
        let StepRecord { outcome } = wire::decode(MessageKind::ChangeResponse, message)?;
        outcome.ok_or(WireError::Malformed(MessageKind::ChangeResponse, "its outcome"))
    }
}
