use bytes::Bytes;
use catga_fuzz::{Choices, CountingAllocator, allocated};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use super::tests::{decode_with_all, joined, messages};
use super::*;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const ITERATIONS: usize = 3_000;
const BYTES: usize = 512;

/// The maximum ratio of decoded to encoded size: a member has a name and an address, which may be empty, and a
/// vector has up to twice the capacity that it needs.
const GROWTH_MAX: usize = 120;

/// A valid message and the debug output of its content.
fn message(choices: &mut Choices<'_>) -> (Bytes, String) {
    let seed: [u8; 32] = std::array::from_fn(|_| choices.byte());
    let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed);
    let mut runner = TestRunner::new_with_rng(Config::default(), random);
    let tree = messages().new_tree(&mut runner).expect("a valid strategy");
    tree.current()
}

/// Decodes `message` and encodes it again.
fn reencode(message: &Bytes) -> Result<Bytes, WireError> {
    let bytes = || message.clone();
    Ok(match MessageKind::of(message)? {
        MessageKind::Append => joined(&encode_append(&decode_append(bytes())?)?),
        MessageKind::AppendResponse => encode_append_response(&decode_append_response(bytes())?),
        MessageKind::Vote => encode_vote(&decode_vote(bytes())?),
        MessageKind::PreVote => encode_pre_vote(&decode_pre_vote(bytes())?),
        MessageKind::VoteResponse => encode_vote_response(&decode_vote_response(bytes())?),
        MessageKind::Transfer => encode_transfer(&decode_transfer(bytes())?),
        MessageKind::TransferResponse => {
            encode_transfer_response(&decode_transfer_response(bytes())?)
        }
        MessageKind::ReadIndex => encode_read_index(&decode_read_index(bytes())?),
        MessageKind::ReadIndexResponse => {
            let (leader, index) = decode_read_index_response(bytes())?;
            encode_read_index_response(&leader, &index)
        }
        MessageKind::LeaderLost => encode_leader_lost(&decode_leader_lost(bytes())?),
        MessageKind::LeaderLostResponse => {
            encode_leader_lost_response(&decode_leader_lost_response(bytes())?)
        }
        MessageKind::SnapshotOffer => {
            joined(&encode_snapshot_offer(&decode_snapshot_offer(bytes())?))
        }
        MessageKind::SnapshotChunk => {
            joined(&encode_snapshot_chunk(&decode_snapshot_chunk(bytes())?))
        }
        MessageKind::SnapshotChunkResponse => {
            encode_snapshot_chunk_response(&decode_snapshot_chunk_response(bytes())?)
        }
        MessageKind::HistoryRequest => encode_history_request(&decode_history_request(bytes())?),
        MessageKind::HistoryResponse => encode_history_response(&decode_history_response(bytes())?),
        // Decoded in other modules.
        other @ (MessageKind::Introduction
        | MessageKind::InitialMembership
        | MessageKind::InitialMembershipResponse
        | MessageKind::Join
        | MessageKind::JoinResponse
        | MessageKind::Change
        | MessageKind::ChangeResponse) => {
            return Err(WireError::Malformed(other, "decoded in another module"));
        }
    })
}

fn check(message: Bytes) {
    let (encoded, took) = allocated(|| reencode(&message));
    assert!(
        took.largest <= GROWTH_MAX * message.len() + 512,
        "{took:?} of {} bytes",
        message.len()
    );
    let debug = |message: &Bytes| -> Vec<String> {
        decode_with_all(message).into_iter().filter_map(Result::ok).collect()
    };
    match encoded {
        Ok(encoded) => {
            assert_eq!(reencode(&encoded).as_ref(), Ok(&encoded));
            let decoded = debug(&message);
            let decoded_again = debug(&encoded);
            assert_eq!(decoded.len(), 1, "only one decoder accepts it");
            assert_eq!(decoded, decoded_again);
        }
        Err(error) => {
            assert_eq!(debug(&message), [""; 0], "{error}");
            assert!(!error.to_string().is_empty());
        }
    }
}

#[test]
fn arbitrary_messages_are_decoded_consistently_or_rejected() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        check(Bytes::copy_from_slice(input));
        // With a valid kind and version.
        if let [kind, rest @ ..] = input {
            check([&[kind % 28, VERSION], rest].concat().into());
        }
    });
}

#[test]
fn corrupted_messages_are_decoded_consistently_or_rejected() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (message, content) = message(&mut choices);
        let decoded: Vec<_> = decode_with_all(&message).into_iter().flatten().collect();
        assert_eq!(decoded, [content]);
        let mut bytes = message.to_vec();
        choices.change(&mut bytes);
        check(bytes.into());
    });
}
