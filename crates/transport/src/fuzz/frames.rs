use bytes::{Bytes, BytesMut};
use catga_fuzz::{Choices, allocated};
use futures_util::FutureExt;

use super::portions::Portions;
use crate::Topic;
use crate::batch::FrameBatch;
use crate::chunks::Chunks;
use crate::frame::{Frame, FrameType, HEADER_BYTES, Header};
use crate::lane::{LANES, Lane};
use crate::reader::FrameReader;
use crate::reassembler::{Reassembler, ReceivedMessage};

const ITERATIONS: usize = 4_000;
const BYTES: usize = 2048;

/// The length limit for messages.
const MESSAGE_MAX: usize = 400;

/// The largest allocation of the reader, whatever the input is: a frame and the next read.
pub(super) const READER_BYTES: usize = 192 << 10;

pub(super) const TOPICS: [Topic; 7] = [
    Topic::Raft,
    Topic::Append,
    Topic::EarlyElection,
    Topic::Log,
    Topic::Snapshot,
    Topic::Membership,
    Topic::Application,
];

const KINDS: [FrameType; 3] = [FrameType::Request, FrameType::Response, FrameType::Failure];

/// A message of which some fragments are sent.
struct PartlySent {
    topic: Topic,
    kind: FrameType,
    maybe_executed: bool,
    number: u64,
    chunks: Chunks,
    payload: Vec<u8>,
}

fn message(choices: &mut Choices<'_>, kinds: &[FrameType], number: u64) -> PartlySent {
    let topic = *choices.one_of(&TOPICS);
    let kind = *choices.one_of(kinds);
    let maybe_executed = choices.flip();
    let parts: Vec<Bytes> =
        (0..choices.below(4)).map(|_| choices.bytes(99).to_vec().into()).collect();
    let payload = parts.concat();
    PartlySent { topic, kind, maybe_executed, number, chunks: parts.into(), payload }
}

/// Random messages of some `kinds`, encoded as frames. Fragments of different lanes are interleaved.
pub(super) fn sent(
    choices: &mut Choices<'_>,
    kinds: &[FrameType],
) -> (FrameBatch<()>, Vec<ReceivedMessage>) {
    let mut batch = FrameBatch::new();
    let mut messages = Vec::new();
    let mut lanes: [Option<PartlySent>; LANES] = [None, None, None];
    for number in 1.. {
        let is_over = choices.is_over() || number > 60;
        if is_over && lanes.iter().all(Option::is_none) {
            break;
        }
        if !is_over {
            let new = message(choices, kinds, number);
            let lane = &mut lanes[Lane::of(new.topic).index()];
            if lane.is_none() {
                *lane = Some(new);
            }
        }
        let first = choices.below(LANES);
        let lane = (0..LANES).map(|lane| (first + lane) % LANES).find(|at| lanes[*at].is_some());
        let Some(lane) = lane else { continue };
        let sending = lanes[lane].as_mut().expect("a lane with a message");
        let mut taken = Vec::new();
        sending.chunks.take(1 + choices.below(99), &mut taken);
        let last = sending.chunks.remaining() == 0;
        let PartlySent { topic, kind, maybe_executed, number, .. } = *sending;
        let header = Header { kind, topic: Some(topic), last, maybe_executed, number };
        batch.push(&header, taken);
        if let (true, Some(PartlySent { payload, .. })) = (last, lanes[lane].take_if(|_| last)) {
            messages.push(ReceivedMessage { header, topic, payload: payload.into() });
        }
    }
    (batch, messages)
}

pub(super) fn encode(mut batch: FrameBatch<()>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let write = batch.write(&mut bytes, |_| ()).now_or_never();
    write.expect("ready").expect("written");
    bytes
}

/// Reads frames from `bytes` in portions of the given `lengths`, until an error.
pub(super) fn frames(bytes: &[u8], lengths: &[u8]) -> (Vec<Frame>, String) {
    let mut reader = FrameReader::new(Portions::new(bytes, lengths), BytesMut::new());
    let mut frames = Vec::new();
    loop {
        match reader.next().now_or_never().expect("ready") {
            Ok(frame) => frames.push(frame),
            Err(error) => return (frames, error.to_string()),
        }
    }
}

/// Joins frames to messages, until an error.
fn messages(frames: &[Frame]) -> (Vec<ReceivedMessage>, Option<String>) {
    let mut reassembler = Reassembler::new(MESSAGE_MAX);
    let mut messages = Vec::new();
    for frame in frames {
        match reassembler.add(frame.clone()) {
            Ok(message) => messages.extend(message),
            Err(why) => return (messages, Some(why)),
        }
    }
    (messages, None)
}

/// Corrects the checksums of changed frames, so that most of them are accepted.
pub(super) fn write_checksums(bytes: &mut [u8]) {
    let mut at = 0;
    while let Some(frame) = bytes.get_mut(at..).filter(|left| left.len() >= HEADER_BYTES) {
        let length = u32::from_le_bytes([frame[0], frame[1], frame[2], frame[3]]) as usize;
        let Some(frame) = frame.get_mut(..HEADER_BYTES.saturating_add(length)) else { return };
        let checksum = crc32c::crc32c(&frame[..HEADER_BYTES - 4]);
        let checksum = crc32c::crc32c_append(checksum, &frame[HEADER_BYTES..]);
        frame[HEADER_BYTES - 4..HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
        at += frame.len();
    }
}

#[test]
fn messages_arrive_unchanged_in_portions_of_any_size() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let lengths = choices.bytes(8);
        let (batch, expected) = sent(&mut choices, &KINDS);
        let (frames, end) = frames(&encode(batch), lengths);
        assert_eq!(end, "the stream ended");
        let (messages, broken) = messages(&frames);
        assert_eq!((messages, broken), (expected, None));
    });
}

#[test]
fn corrupted_input_contains_no_wrong_frames() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (fixes_crc, lengths) = (choices.flip(), choices.bytes(8));
        let mut bytes = match choices.flip() {
            true => choices.bytes(BYTES).to_vec(),
            false => encode(sent(&mut choices.clone(), &KINDS).0),
        };
        choices.change(&mut bytes);
        if fixes_crc {
            write_checksums(&mut bytes);
        }
        let ((read, end), took) = allocated(|| frames(&bytes, lengths));
        assert!(took.largest <= READER_BYTES, "{took:?} for {} bytes", bytes.len());
        assert_eq!((&read, &end), (&frames(&bytes, &[]).0, &frames(&bytes, &[]).1));
        // Each frame equals its bytes in the input.
        let mut at = 0;
        for Frame { header, payload } in &read {
            let encoded = header.encode(std::slice::from_ref(payload));
            let whole = [&encoded[..], payload].concat();
            assert_eq!(whole, bytes[at..at + whole.len()]);
            at += whole.len();
        }
        assert!(at == bytes.len() || end != "the stream ended", "{end}");
        let _ = messages(&read);
    });
}
