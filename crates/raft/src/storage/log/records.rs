//! The records in a segment of the log.

use std::collections::BTreeSet;

use bytes::{Buf, Bytes};
use catga_journal::segment::{Frame, FrameKind};
use openraft::alias::EntryOf;
use prost::Message;

use crate::raft::records::{
    EntryKind, LogIdRecord, VoteRecord, entry, entry_record, log_id, log_id_record, vote,
    vote_record,
};
use crate::{LogId, TypeConfig, Vote};

const fn owner(kind: u32) -> FrameKind {
    FrameKind(FrameKind::OWNER.0 + kind)
}

pub(super) const BLANK: FrameKind = owner(0);
pub(super) const NORMAL: FrameKind = owner(1);
pub(super) const MEMBERS: FrameKind = owner(2);
pub(super) const VOTE: FrameKind = owner(3);
/// Truncates the log: the entry at its position and all later ones are removed.
pub(super) const TRUNCATE: FrameKind = owner(4);
/// The [`HardState`]. It begins each segment, and follows a purge or a commit.
pub(super) const STATE: FrameKind = owner(5);

/// The state of the log beside its entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HardState {
    pub(super) vote: Option<Vote>,
    pub(super) purged: Option<LogId>,
    /// The first segment that the log still needs; none if the stored record lacks it.
    pub(super) oldest: Option<u64>,
    /// The last entry that the node knew as committed. It lags, since no write waits for it.
    pub(super) committed: Option<LogId>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StateRecord {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "2")]
    purged: Option<LogIdRecord>,
    #[prost(uint64, optional, tag = "3")]
    oldest: Option<u64>,
    #[prost(message, optional, tag = "4")]
    committed: Option<LogIdRecord>,
}

/// Further fields of a [`StateRecord`], which only the record of a purge has. Other states precede each append.
#[derive(Clone, PartialEq, prost::Message)]
struct BoundsRecord {
    #[prost(message, repeated, tag = "5")]
    bounds: Vec<LogIdRecord>,
}

/// The bytes that follow the state in the record of a purge.
pub(super) fn encode_bounds(bounds: &BTreeSet<LogId>) -> Vec<u8> {
    BoundsRecord { bounds: bounds.iter().map(log_id_record).collect() }.encode_to_vec()
}

/// The bounds of purged terms in the record of a state. They are only a guard, so unreadable ones are left out.
pub(super) fn decode_bounds(frame: &Frame) -> Vec<LogId> {
    let record = BoundsRecord::decode(frame.payload.clone()).unwrap_or_default();
    record.bounds.iter().map(log_id).collect()
}

pub(super) fn encode_vote(given: &Vote) -> Vec<u8> {
    vote_record(given).encode_to_vec()
}

pub(super) fn encode_state(state: &HardState) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_state_into(state, &mut bytes);
    bytes
}

/// Replaces the content of `bytes`.
pub(super) fn encode_state_into(state: &HardState, bytes: &mut Vec<u8>) {
    let record = StateRecord {
        vote: state.vote.as_ref().map(vote_record),
        purged: state.purged.as_ref().map(log_id_record),
        oldest: state.oldest,
        committed: state.committed.as_ref().map(log_id_record),
    };
    bytes.clear();
    record.encode(bytes).expect("a vector grows as needed");
}

pub(super) fn decode_vote(frame: &Frame) -> Option<Vote> {
    Some(vote(&VoteRecord::decode(frame.payload.clone()).ok()?))
}

pub(super) fn decode_state(frame: &Frame) -> Option<HardState> {
    let record = StateRecord::decode(frame.payload.clone()).ok()?;
    Some(HardState {
        vote: record.vote.as_ref().map(vote),
        purged: record.purged.as_ref().map(log_id),
        oldest: record.oldest,
        committed: record.committed.as_ref().map(log_id),
    })
}

/// The frame kind, header and payload of an entry.
pub(super) fn encode_entry(entry: &EntryOf<TypeConfig>) -> (FrameKind, [u8; 16], Bytes) {
    let (kind, head, bytes) = entry_record(entry);
    let kind = match kind {
        EntryKind::Blank => BLANK,
        EntryKind::Normal => NORMAL,
        EntryKind::Members => MEMBERS,
    };
    (kind, head, bytes)
}

/// None if the frame is not an entry, or this build cannot decode it.
pub(super) fn decode_entry(frame: &Frame) -> Option<EntryOf<TypeConfig>> {
    let mut payload = frame.payload.clone();
    let leader = (payload.try_get_u64_le().ok()?, payload.try_get_u64_le().ok()?);
    let kind = match frame.kind {
        BLANK => EntryKind::Blank,
        NORMAL => EntryKind::Normal,
        MEMBERS => EntryKind::Members,
        _ => return None,
    };
    entry(kind, leader, frame.position, payload)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::records::id_of;

    #[test]
    fn bounds_keep_their_bytes_and_leave_the_state_readable() {
        let bytes = encode_bounds(&BTreeSet::from([id_of(1, 2, 3)]));
        assert_eq!(bytes, b"\x2a\x06\x08\x01\x10\x02\x18\x03");
        assert_eq!(StateRecord::decode(&bytes[..]), Ok(StateRecord::default()));
    }
}
