use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use prost::Message;

use super::{
    FIELDS_MAX, MessageKind, WireError, decode, decode_head, encode, encode_head, leader_vote,
};
use crate::raft::records::{
    ENTRY_HEAD, EntryKind, LogIdRecord, VoteRecord, entry, entry_record, log_id, log_id_record,
    vote, vote_record,
};
use crate::{LogId, TypeConfig, Vote};

#[derive(Clone, PartialEq, Message)]
struct AppendHead {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "2")]
    prev: Option<LogIdRecord>,
    #[prost(message, optional, tag = "3")]
    committed: Option<LogIdRecord>,
    #[prost(uint32, tag = "4")]
    entries: u32,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseRecord {
    #[prost(uint32, tag = "1")]
    outcome: u32,
    #[prost(message, optional, tag = "3")]
    vote: Option<VoteRecord>,
    #[prost(message, repeated, tag = "4")]
    hint: Vec<LogIdRecord>,
    #[prost(bool, tag = "5")]
    has_no_readers: bool,
}

const SUCCESS: u32 = 1;
const CONFLICT: u32 = 3;
const HIGHER_VOTE: u32 = 4;
const DISK_FULL: u32 = 5;

const BLANK: u8 = 0;
const NORMAL: u8 = 1;
const MEMBERS: u8 = 2;

/// The size of a table row: the kind of an entry, the length of its payload, and its head.
const ROW: usize = 1 + 4 + ENTRY_HEAD;

/// Encodes entries for a follower: the fields, a table with a row for each entry, and the payloads, which are
/// not copied. The indexes are consecutive and not sent.
pub(crate) fn encode_append(
    request: &AppendEntriesRequest<TypeConfig>,
) -> Result<Vec<Bytes>, WireError> {
    let unsendable = |what| WireError::Unsendable(MessageKind::Append, what);
    let mut before = request.prev_log_id;
    let entries = request.entries.len();
    let fields = AppendHead {
        vote: Some(vote_record(&request.vote)),
        prev: before.as_ref().map(log_id_record),
        committed: request.leader_commit.as_ref().map(log_id_record),
        entries: u32::try_from(entries).map_err(|_| unsendable("too many entries"))?,
    };
    let mut first = BytesMut::with_capacity(6 + fields.encoded_len() + entries * ROW);
    encode_head(&mut first, MessageKind::Append, &fields);
    let mut bodies = Vec::with_capacity(entries);
    for entry in &request.entries {
        // The follower would assign wrong indexes after a gap.
        if Some(entry.log_id.index) != next(before.as_ref()) {
            return Err(unsendable("its entries are not consecutive"));
        }
        before = Some(entry.log_id);
        let (kind, row, bytes) = entry_record(entry);
        first.put_u8(match kind {
            EntryKind::Blank => BLANK,
            EntryKind::Normal => NORMAL,
            EntryKind::Members => MEMBERS,
        });
        let length = u32::try_from(bytes.len()).map_err(|_| unsendable("an entry is too large"))?;
        first.put_u32_le(length);
        first.put_slice(&row);
        if !bytes.is_empty() {
            bodies.push(bytes);
        }
    }
    let mut chunks = Vec::with_capacity(1 + bodies.len());
    chunks.push(first.freeze());
    chunks.append(&mut bodies);
    Ok(chunks)
}

pub(crate) fn decode_append(bytes: Bytes) -> Result<AppendEntriesRequest<TypeConfig>, WireError> {
    let malformed = |what| WireError::Malformed(MessageKind::Append, what);
    let (fields, mut rest) = decode_head::<AppendHead>(MessageKind::Append, bytes)?;
    let given = leader_vote(MessageKind::Append, fields.vote.as_ref())?;
    let prev = fields.prev.as_ref().map(log_id);
    let table = (fields.entries as usize).checked_mul(ROW).filter(|table| *table <= rest.len());
    let mut table = rest.split_to(table.ok_or_else(|| malformed("it ends before its entries"))?);
    let mut entries = Vec::with_capacity(fields.entries as usize);
    let mut before = prev;
    while table.has_remaining() {
        let kind = match table.get_u8() {
            BLANK => EntryKind::Blank,
            NORMAL => EntryKind::Normal,
            MEMBERS => EntryKind::Members,
            _ => return Err(malformed("an entry has an unknown kind")),
        };
        let length = table.get_u32_le() as usize;
        let leader = (table.get_u64_le(), table.get_u64_le());
        if length > rest.len() {
            return Err(malformed("it ends within an entry"));
        }
        if kind == EntryKind::Members && length > FIELDS_MAX {
            return Err(malformed("its membership is too long"));
        }
        let index = next(before.as_ref()).ok_or_else(|| malformed("an index overflows"))?;
        let entry = entry(kind, leader, index, rest.split_to(length));
        let entry = entry.ok_or_else(|| malformed("an entry cannot be decoded"))?;
        if Some(entry.log_id) <= before {
            return Err(malformed("an entry has an earlier leader than its predecessor"));
        }
        before = Some(entry.log_id);
        entries.push(entry);
    }
    if rest.has_remaining() {
        return Err(malformed("data follows its entries"));
    }
    let leader_commit = fields.committed.as_ref().map(log_id);
    Ok(AppendEntriesRequest { vote: given, prev_log_id: prev, entries, leader_commit })
}

fn next(before: Option<&LogId>) -> Option<u64> {
    before.map_or(Some(0), |before| before.index.checked_add(1))
}

/// The outcome of an append at a follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AppendOutcome {
    /// All entries are durable.
    Stored {
        /// A caller or a subscriber has needed the follower's state since its last answer. Always true for earlier
        /// releases.
        has_readers: bool,
    },
    /// The follower lacks the entry before them.
    Conflict {
        /// Samples of its log up to its end, which save the leader the round trips of a binary search. Earlier
        /// releases send none.
        hint: Vec<LogId>,
    },
    /// The follower has voted for a later leader.
    HigherVote(Vote),
    /// The follower's disk is full.
    DiskFull,
}

impl AppendOutcome {
    pub(crate) fn of(result: AppendResult<TypeConfig>, has_readers: bool) -> Self {
        match result {
            Ok(_) => Self::Stored { has_readers },
            Err(AppendError::Conflict { hint, .. }) => {
                Self::Conflict { hint: hint.map(|hint| hint.log_ids).unwrap_or_default() }
            }
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

pub(crate) fn encode_append_response(outcome: &AppendOutcome) -> Bytes {
    let has_no_readers = matches!(outcome, AppendOutcome::Stored { has_readers: false });
    let (outcome, vote, hint) = match outcome {
        AppendOutcome::Stored { .. } => (SUCCESS, None, Vec::new()),
        AppendOutcome::Conflict { hint } => {
            (CONFLICT, None, hint.iter().map(log_id_record).collect())
        }
        AppendOutcome::HigherVote(vote) => (HIGHER_VOTE, Some(vote_record(vote)), Vec::new()),
        AppendOutcome::DiskFull => (DISK_FULL, None, Vec::new()),
    };
    encode(MessageKind::AppendResponse, &ResponseRecord { outcome, vote, hint, has_no_readers })
}

pub(crate) fn decode_append_response(bytes: Bytes) -> Result<AppendOutcome, WireError> {
    let malformed = |what| WireError::Malformed(MessageKind::AppendResponse, what);
    let response: ResponseRecord = decode(MessageKind::AppendResponse, bytes)?;
    Ok(match response.outcome {
        DISK_FULL => AppendOutcome::DiskFull,
        SUCCESS => AppendOutcome::Stored { has_readers: !response.has_no_readers },
        CONFLICT => {
            let hint: Vec<_> = response.hint.iter().map(log_id).collect();
            if !hint.is_sorted_by(|a, b| a < b && a.index < b.index) || next(hint.last()).is_none()
            {
                return Err(malformed("its hint is not part of a log"));
            }
            AppendOutcome::Conflict { hint }
        }
        HIGHER_VOTE => {
            let higher = response.vote.as_ref().ok_or_else(|| malformed("the vote is missing"))?;
            AppendOutcome::HigherVote(vote(higher))
        }
        _ => return Err(malformed("its outcome is unknown")),
    })
}
