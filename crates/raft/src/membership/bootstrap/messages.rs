use bytes::Bytes;

use super::initial_membership::{InitialMembership, InitialMembershipRecord};
use crate::wire::{self, MessageKind, WireError};

/// A node's bootstrap state. The receiver answers with its own introduction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Introduction {
    /// The configured members, sorted.
    pub(super) members: Vec<String>,
    /// Its initial membership; none on a new node.
    pub(super) initial: Option<InitialMembership>,
    /// The newest engine version that it supports.
    pub(super) version: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
struct IntroductionRecord {
    #[prost(string, repeated, tag = "1")]
    members: Vec<String>,
    #[prost(message, optional, tag = "2")]
    initial: Option<InitialMembershipRecord>,
    #[prost(uint32, tag = "3")]
    version: u32,
}

impl Introduction {
    pub(super) fn encode(&self) -> Bytes {
        let initial = self.initial.as_ref().map(InitialMembership::record);
        let members = self.members.clone();
        let version = self.version;
        let record = IntroductionRecord { members, initial, version };
        wire::encode(MessageKind::Introduction, &record)
    }

    pub(super) fn read(message: Bytes) -> Result<Self, WireError> {
        let record: IntroductionRecord = wire::decode(MessageKind::Introduction, message)?;
        let IntroductionRecord { members, initial, version } = record;
        let initial = initial.map(|record| {
            let none = WireError::Malformed(MessageKind::Introduction, "its initial membership");
            InitialMembership::of(&record).ok_or(none)
        });
        Ok(Self { members, initial: initial.transpose()?, version })
    }
}

/// Asks a node to adopt an initial membership.
pub(super) fn adopt(initial: &InitialMembership) -> Bytes {
    wire::encode(MessageKind::InitialMembership, &initial.record())
}

pub(super) fn read_adopt(message: Bytes) -> Result<InitialMembership, WireError> {
    let record: InitialMembershipRecord = wire::decode(MessageKind::InitialMembership, message)?;
    InitialMembership::of(&record)
        .ok_or(WireError::Malformed(MessageKind::InitialMembership, "its initial membership"))
}

/// Confirms that the initial membership is durable.
pub(super) fn adopted() -> Bytes {
    wire::encode(MessageKind::InitialMembershipResponse, &())
}

pub(super) fn read_adopted(message: Bytes) -> Result<(), WireError> {
    wire::decode(MessageKind::InitialMembershipResponse, message)
}
