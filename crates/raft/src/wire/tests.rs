use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use catga_journal::{HistoryPart, HistorySegment, LogIndex, LogSnapshot, PieceOffset};
use catga_vocabulary::NodeName;
use openraft::alias::EntryOf;
use openraft::raft::{
    AppendEntriesRequest, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, Membership as Members, SnapshotMeta};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;
use crate::raft::records::id_of;
use crate::{Entry, LogId, Membership, Node, StoreId, TypeConfig, Vote};

fn votes(committed: bool) -> impl Strategy<Value = Vote> {
    (0..u64::MAX, any::<u64>()).prop_map(move |(term, node)| {
        if committed { Vote::new_committed(term, node) } else { Vote::new(term, node) }
    })
}

fn log_ids() -> impl Strategy<Value = Option<LogId>> {
    let ids = (any::<u64>(), any::<u64>(), 0..u64::MAX / 2);
    prop::option::of(ids.prop_map(|(term, node, index)| id_of(term, node, index)))
}

fn members() -> impl Strategy<Value = Members<u64, Node>> {
    let sets = vec(btree_set(0..9_u64, 1..4), 1..3);
    (sets, any::<u128>(), "[a-z]{0,9}", any::<u32>()).prop_map(|(sets, store, text, version)| {
        let node = |id: &u64| {
            let node = Node::new(NodeName::new(text.clone()), text.clone(), StoreId(store));
            (*id, node.with_version(version))
        };
        let nodes: BTreeMap<_, _> = sets.iter().flatten().map(node).collect();
        Members::new(sets, nodes).expect("each voter is a node")
    })
}

fn payloads() -> impl Strategy<Value = EntryPayload<Entry, openraft::Membership<u64, Node>>> {
    prop_oneof![
        Just(EntryPayload::Blank),
        vec(any::<u8>(), 0..40).prop_map(|bytes| EntryPayload::Normal(Entry(bytes.into()))),
        members().prop_map(EntryPayload::Membership),
    ]
}

fn appends() -> impl Strategy<Value = AppendEntriesRequest<TypeConfig>> {
    let entries = vec((0..3_u64, payloads()), 0..6);
    (votes(true), log_ids(), log_ids(), entries).prop_map(|(vote, prev, commit, entries)| {
        let prev = prev.map(|prev| id_of(prev.leader_id.term / 2, 7, prev.index));
        let mut before = prev;
        let next = |(later, payload)| {
            let term = before.map_or(0, |before: LogId| before.leader_id.term) + later;
            let log_id = id_of(term, 7, before.map_or(0, |before| before.index + 1));
            before = Some(log_id);
            EntryOf::<TypeConfig> { log_id, payload }
        };
        let entries = entries.into_iter().map(next).collect();
        AppendEntriesRequest { vote, prev_log_id: prev, entries, leader_commit: commit }
    })
}

fn append_responses() -> impl Strategy<Value = AppendOutcome> {
    let hints = log_ids().prop_map(|id| id.into_iter().filter(|id| id.index < u64::MAX).collect());
    prop_oneof![
        any::<bool>().prop_map(|has_readers| AppendOutcome::Stored { has_readers }),
        hints.prop_map(|hint| AppendOutcome::Conflict { hint }),
        votes(false).prop_map(AppendOutcome::HigherVote),
        votes(true).prop_map(AppendOutcome::HigherVote),
        Just(AppendOutcome::DiskFull),
    ]
}

fn vote_requests() -> impl Strategy<Value = VoteRequest<TypeConfig>> {
    (votes(false), log_ids(), any::<bool>()).prop_map(|(vote, last, transfer)| {
        let mut request = VoteRequest::new(vote, last);
        request.leadership_transfer_from = transfer.then_some(vote);
        request
    })
}

fn vote_responses() -> impl Strategy<Value = VoteResponse<TypeConfig>> {
    let votes = prop_oneof![votes(false), votes(true)];
    (votes, log_ids(), any::<bool>())
        .prop_map(|(vote, last, granted)| VoteResponse::new(vote, last, granted))
}

fn transfers() -> impl Strategy<Value = TransferLeaderRequest<TypeConfig>> {
    (votes(true), any::<u64>(), log_ids())
        .prop_map(|(vote, to, last)| TransferLeaderRequest::new(vote, to, last))
}

fn snapshot_offers() -> impl Strategy<Value = SnapshotOffer> {
    let upto = prop::option::of(any::<(u64, u64)>());
    (votes(true), log_ids(), log_ids(), members(), upto, vec(any::<u8>(), 0..40)).prop_map(
        |(vote, last, at, members, upto, data)| SnapshotOffer {
            vote,
            term_bounds: at.into_iter().chain(last).collect(),
            meta: SnapshotMeta { last_log_id: last, last_membership: Membership::new(at, members) },
            snapshot: LogSnapshot {
                upto: upto.map(|(term, index)| LogIndex { term, index }),
                data: data.into(),
            },
        },
    )
}

fn snapshot_chunks() -> impl Strategy<Value = SnapshotChunk> {
    (votes(true), any::<(u64, u32, u64, u32)>(), vec(any::<u8>(), 0..40)).prop_map(
        |(vote, (of, piece, offset, checksum), bytes)| {
            let at = PieceOffset { piece, offset };
            SnapshotChunk { vote, of, at, checksum, bytes: bytes.into() }
        },
    )
}

fn snapshot_chunk_responses() -> impl Strategy<Value = SnapshotChunkResponse> {
    prop_oneof![
        Just(SnapshotChunkResponse::Busy),
        Just(SnapshotChunkResponse::Unknown),
        votes(true).prop_map(SnapshotChunkResponse::Done),
        (any::<u32>(), any::<u64>()).prop_map(|(piece, offset)| SnapshotChunkResponse::Wanted(
            PieceOffset { piece, offset }
        )),
    ]
}

fn history_requests() -> impl Strategy<Value = HistoryRequest> {
    let offsets = (any::<u64>(), any::<u64>(), any::<u64>());
    (offsets, any::<u64>(), any::<bool>(), any::<u32>()).prop_map(
        |((first, last, offset), hash, is_sealed, bytes)| {
            let segment = HistorySegment { first, last, hash, is_sealed };
            HistoryRequest { segment, offset, bytes }
        },
    )
}

fn history_responses() -> impl Strategy<Value = Option<HistoryPart>> {
    prop::option::of((any::<u64>(), vec(any::<u8>(), 0..90)))
        .prop_map(|part| part.map(|(length, bytes)| HistoryPart { length, bytes: bytes.into() }))
}

pub(super) fn joined(chunks: &[Bytes]) -> Bytes {
    chunks.concat().into()
}

/// Decodes `bytes` with each decoder. The results are the debug output or the error.
pub(super) fn decode_with_all(bytes: &Bytes) -> Vec<Result<String, WireError>> {
    fn debug(value: impl Debug) -> String {
        format!("{value:?}")
    }
    let of = |bytes: &Bytes| bytes.clone();
    vec![
        decode_append(of(bytes)).map(debug),
        decode_append_response(of(bytes)).map(debug),
        decode_vote(of(bytes)).map(debug),
        decode_pre_vote(of(bytes)).map(debug),
        decode_vote_response(of(bytes)).map(debug),
        decode_transfer(of(bytes)).map(debug),
        decode_transfer_response(of(bytes)).map(debug),
        decode_read_index(of(bytes)).map(debug),
        decode_read_index_response(of(bytes)).map(debug),
        decode_leader_lost(of(bytes)).map(debug),
        decode_leader_lost_response(of(bytes)).map(debug),
        decode_snapshot_offer(of(bytes)).map(debug),
        decode_snapshot_chunk(of(bytes)).map(debug),
        decode_snapshot_chunk_response(of(bytes)).map(debug),
        decode_history_request(of(bytes)).map(debug),
        decode_history_response(of(bytes)).map(debug),
    ]
}

/// An encoded message and the debug output of its content.
pub(super) fn messages() -> impl Strategy<Value = (Bytes, String)> {
    let debug = |value: &dyn Debug| format!("{value:?}");
    prop_oneof![
        appends().prop_map(move |it| (joined(&encode_append(&it).expect("dense")), debug(&it))),
        append_responses().prop_map(move |it| (encode_append_response(&it), debug(&it))),
        vote_requests().prop_map(move |it| (encode_vote(&it), debug(&it))),
        vote_requests().prop_map(move |it| (encode_pre_vote(&it), debug(&it))),
        vote_responses().prop_map(move |it| (encode_vote_response(&it), debug(&it))),
        transfers().prop_map(move |it| (encode_transfer(&it), debug(&it))),
        Just((encode_transfer_response(&Ok(())), "Ok(())".to_owned())),
        (votes(true), votes(false)).prop_map(move |(expected, actual)| {
            let it = Err(TransferLeaderError::VoteChanged { expected, actual });
            (encode_transfer_response(&it), debug(&it))
        }),
        (log_ids(), log_ids()).prop_map(move |(expected, actual)| {
            let it = Err(TransferLeaderError::LogNotFlushed { expected, actual });
            (encode_transfer_response(&it), debug(&it))
        }),
        (votes(true), any::<bool>()).prop_map(move |(leader, confirms_leader)| {
            let it = ReadIndexRequest { leader, confirms_leader };
            (encode_read_index(&it), debug(&it))
        }),
        (votes(true), log_ids()).prop_map(move |(leader, index)| {
            let it = (leader, index.unwrap_or(id_of(1, 1, 1)));
            (encode_read_index_response(&it.0, &it.1), debug(&it))
        }),
        (votes(true), log_ids()).prop_map(move |(vote, last)| {
            let it = LeaderLost { vote, last };
            (encode_leader_lost(&it), debug(&it))
        }),
        (any::<bool>(), log_ids()).prop_map(move |(lost, last)| {
            let it = LeaderLostResponse { lost, last };
            (encode_leader_lost_response(&it), debug(&it))
        }),
        snapshot_offers().prop_map(move |it| (joined(&encode_snapshot_offer(&it)), debug(&it))),
        snapshot_chunks().prop_map(move |it| (joined(&encode_snapshot_chunk(&it)), debug(&it))),
        snapshot_chunk_responses()
            .prop_map(move |it| (encode_snapshot_chunk_response(&it), debug(&it))),
        history_requests().prop_map(move |it| (encode_history_request(&it), debug(&it))),
        history_responses().prop_map(move |it| (encode_history_response(&it), debug(&it))),
    ]
}

proptest! {
    #[test]
    fn each_message_is_accepted_only_by_its_own_decoder((bytes, content) in messages()) {
        let read = decode_with_all(&bytes);
        let taken: Vec<_> = read.iter().flatten().collect();
        prop_assert_eq!(taken, vec![&content], "{:?}", read);
        let kind = MessageKind::of(&bytes).expect("a valid kind");
        let others = read.iter().filter_map(|read| read.as_ref().err());
        for error in others {
            let unexpected = matches!(error, WireError::Unexpected(_, found) if *found == kind);
            prop_assert!(unexpected, "{}", error);
        }
    }

    #[test]
    fn payloads_are_not_copied(request in appends()) {
        let chunks = encode_append(&request).expect("dense");
        let sent: Vec<_> = chunks.iter().map(|chunk| chunk.as_ptr_range()).collect();
        for entry in &request.entries {
            if let EntryPayload::Normal(body) = &entry.payload && !body.0.is_empty() {
                prop_assert!(sent.contains(&body.0.as_ptr_range()));
            }
        }
        let bytes = joined(&chunks);
        for entry in decode_append(bytes.clone()).expect("as written").entries {
            if let EntryPayload::Normal(body) = &entry.payload && !body.0.is_empty() {
                let body = body.0.as_ptr_range();
                let whole = bytes.as_ptr_range();
                prop_assert!(whole.start <= body.start && body.end <= whole.end);
            }
        }
    }

    #[test]
    fn arbitrary_input_is_decoded_or_rejected(
        kind in 0..20_u8,
        version in 0..3_u8,
        rest in vec(any::<u8>(), 0..200),
    ) {
        let bytes: Bytes = [vec![kind, version], rest].concat().into();
        let read = decode_with_all(&bytes);
        let known = (1..=16).contains(&kind) && version == 1;
        prop_assert!(known || read.iter().all(Result::is_err));
        prop_assert!(read.iter().flatten().count() <= 1);
    }
}

fn rejection(bytes: &'static [u8]) -> String {
    let read = decode_append(Bytes::from_static(bytes));
    read.expect_err("an invalid append").to_string()
}

#[test]
fn errors_name_the_message_and_the_problem() {
    assert_eq!(rejection(b""), "a message of 0 bytes is too short");
    assert_eq!(rejection(b"\x63\x01"), "unknown message kind 99");
    assert_eq!(rejection(b"\x01\x02"), "unsupported version 2 of an append");
    assert_eq!(rejection(b"\x03\x01"), "expected an append, received a vote request");
    let malformed = "an append is malformed: it ends within its fields";
    assert_eq!(rejection(b"\x01\x01\xff\xff\xff\xff"), malformed);
    assert_eq!(
        rejection(b"\x01\x01\x00\x00\x00\x00"),
        "an append is malformed: it has no committed vote"
    );
}

#[test]
fn a_read_index_request_is_exchanged_with_earlier_releases() {
    let leader = Vote::new_committed(7, 2);
    let earlier = encode_leader(MessageKind::ReadIndex, &leader, None);
    let request = decode_read_index(earlier).expect("it is valid");
    assert_eq!(request, ReadIndexRequest { leader, confirms_leader: false });

    let current = encode_read_index(&ReadIndexRequest { leader, confirms_leader: true });
    let decoded = decode_leader(MessageKind::ReadIndex, current).expect("it is valid");
    assert_eq!(decoded, (leader, None));
}

#[test]
fn a_wrong_entry_count_allocates_nothing() {
    let request = AppendEntriesRequest::<TypeConfig> {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    let mut bytes = joined(&encode_append(&request).expect("dense")).to_vec();
    // Another entry count: 2^32 - 1.
    let claimed = [0x20, 0xff, 0xff, 0xff, 0xff, 0x0f];
    bytes[2] += claimed.len() as u8;
    bytes.extend(claimed);
    let error = decode_append(bytes.into()).expect_err("no entries");
    assert_eq!(error.to_string(), "an append is malformed: it ends before its entries");
}

#[test]
fn encoded_memberships_are_limited() {
    // Members of two bytes each.
    let nodes = |bytes: usize| [0x12, 0].repeat(bytes / 2);
    let offer = |bytes: usize| -> Bytes {
        let members = nodes(bytes);
        let length = prost::encoding::encoded_len_varint(members.len() as u64);
        let mut fields = vec![0x1a];
        prost::encoding::encode_varint(members.len() as u64, &mut fields);
        assert_eq!(fields.len(), 1 + length);
        fields.extend(members);
        let head = (fields.len() as u32).to_le_bytes();
        [&[14, VERSION], &head[..], &fields].concat().into()
    };
    let rejection =
        |bytes| decode_snapshot_offer(offer(bytes)).expect_err("an invalid membership").to_string();
    assert!(rejection(4 << 20).ends_with("its fields are too long"));
    assert!(rejection(4 << 10).ends_with("it has no committed vote"));
    // An append with a blank entry, which is changed to a membership entry.
    let request = AppendEntriesRequest::<TypeConfig> {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        entries: vec![EntryOf::<TypeConfig> {
            log_id: id_of(1, 1, 0),
            payload: EntryPayload::Blank,
        }],
        leader_commit: None,
    };
    let mut first = joined(&encode_append(&request).expect("dense")).to_vec();
    let row = first.len() - 21;
    let members = nodes(4 << 20);
    first[row] = 2;
    first[row + 1..row + 5].copy_from_slice(&(members.len() as u32).to_le_bytes());
    let bytes = [&first[..], &members].concat().into();
    let error = decode_append(bytes).expect_err("an invalid membership").to_string();
    assert!(error.ends_with("its membership is too long"), "{error}");
}

#[test]
fn entries_with_a_gap_are_not_encoded() {
    let entry =
        |index| EntryOf::<TypeConfig> { log_id: id_of(1, 1, index), payload: EntryPayload::Blank };
    for (prev, entries) in
        [(None, vec![entry(1)]), (Some(id_of(1, 1, 4)), vec![entry(5), entry(7)])]
    {
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: Vote::new_committed(1, 1),
            prev_log_id: prev,
            entries,
            leader_commit: None,
        };
        let error = encode_append(&request).expect_err("a gap").to_string();
        assert!(error.ends_with("its entries are not consecutive"), "{error}");
    }
}
