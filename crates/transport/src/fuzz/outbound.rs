//! Arbitrary input from an authenticated peer on an outbound connection.

use std::collections::BTreeMap;
use std::iter::zip;

use bytes::Bytes;
use catga_fuzz::{Choices, allocated};
use catga_host::{Host, Listener, timeout};
use catga_journal::PeerError;
use tokio::io::AsyncWriteExt;

use super::frames::{READER_BYTES, TOPICS, frames, write_checksums};
use super::handshake::runtime;
use crate::batch::FrameBatch;
use crate::connection::FramedStream;
use crate::frame::{Frame, FrameType, Header};
use crate::handshake::authenticate;
use crate::lane::{LANES, Lane};
use crate::reassembler::Reassembler;
use crate::secret::ConnectionSide;
use crate::tests::{Node, SECOND, TestNetwork, address, context, ms, options, spawn_calls};
use crate::{Topic, TransportOptions};

const ITERATIONS: usize = 1_500;
const BYTES: usize = 1024;

/// The length limit for responses, unless a request is long.
const RESPONSE_MAX: usize = 300;

/// The length of a request that fills the stream, so that later requests of its lane stay in the queue.
const LONG: usize = 320 << 10;
static LONG_REQUEST: [u8; LONG] = [7; LONG];

/// Limits the allocations of a run, including those of the test.
const ALL_BYTES: usize = 1 << 20;

const VIOLATION: &str = "the peer violated the protocol";

const KINDS: [FrameType; 9] = [
    FrameType::Request,
    FrameType::Response,
    FrameType::Failure,
    FrameType::Ping,
    FrameType::Pong,
    FrameType::Shutdown,
    FrameType::Rejected,
    FrameType::Hello,
    FrameType::Proof,
];

/// A request of the node.
#[derive(Clone, Debug)]
struct Request {
    topic: Topic,
    payload: Bytes,
    /// The peer may have received a part of it.
    is_started: bool,
    is_cancelled: bool,
}

/// Random requests, numbered from 1. If the connection is `stuck`, the first one is too long for the stream.
fn requests(choices: &mut Choices<'_>, stuck: bool) -> Vec<Request> {
    let count = 1 + choices.below(8);
    let mut requests: Vec<_> = (1..=count)
        .map(|number| {
            let topic = *choices.one_of(&TOPICS);
            let is_started = !stuck || Lane::of(topic) == Lane::Urgent;
            let is_cancelled = choices.byte() % 4 == 1;
            let payload = format!("request {number}").into();
            Request { topic, payload, is_started, is_cancelled }
        })
        .collect();
    if stuck {
        let payload = Bytes::from_static(&LONG_REQUEST);
        requests[0] =
            Request { topic: Topic::Append, payload, is_started: true, is_cancelled: false };
    }
    requests
}

fn encoded(header: &Header, payload: &[u8]) -> Vec<u8> {
    [&header.encode(&[Bytes::copy_from_slice(payload)])[..], payload].concat()
}

/// Adds a response to one of the `requests`, or to none, in several fragments.
fn add_response(choices: &mut Choices<'_>, requests: &[Request], sent: &mut Vec<Vec<u8>>) {
    let index = choices.below(requests.len());
    let mut number = index as u64 + 1;
    let mut topic = requests[index].topic;
    match choices.byte() % 16 {
        1 => number = choices.number(),
        2 => number = requests.len() as u64 + 1,
        3 => topic = *choices.one_of(&TOPICS),
        _ => {}
    }
    let kind = if choices.byte() % 4 == 1 { FrameType::Failure } else { FrameType::Response };
    let maybe_executed = choices.flip();
    let parts = choices.below(4);
    for part in 0..=parts {
        let last = part == parts;
        let header = Header { kind, topic: Some(topic), last, maybe_executed, number };
        sent.push(encoded(&header, choices.bytes(120)));
    }
}

/// Random input of a peer: responses and all other frames, some of them duplicated, lost, reordered or with a
/// wrong length.
fn sent(choices: &mut Choices<'_>, requests: &[Request]) -> Vec<u8> {
    let mut changes = choices.clone();
    let _ = choices.bytes(24);
    let mut sent = Vec::new();
    while !choices.is_over() && sent.len() < 60 {
        if choices.byte() % 8 != 1 {
            add_response(choices, requests, &mut sent);
            continue;
        }
        let kind = *choices.one_of(&KINDS);
        sent.push(encoded(&Header::control(kind, choices.number()), choices.bytes(40)));
    }
    for _ in 0..changes.below(4) {
        let one = changes.below(sent.len());
        let other = changes.below(sent.len());
        match changes.byte() % 4 {
            _ if sent.is_empty() => {}
            0 => sent.swap(one, other),
            1 => sent.insert(one, sent[other].clone()),
            2 => drop(sent.remove(one)),
            _ => {
                let claimed = changes.number() as u32;
                sent[one][..4].copy_from_slice(&claimed.to_le_bytes());
            }
        }
    }
    sent.concat()
}

/// The expected results of the `requests` after the frames `received`, and the expected reason for closing the
/// connection, if it is closed.
fn expected(
    requests: &[Request],
    received: &[Frame],
    response_max: usize,
    violation: Option<&'static str>,
) -> (BTreeMap<u64, Result<Bytes, PeerError>>, Option<&'static str>) {
    let mut results = BTreeMap::new();
    let mut lanes: [Vec<Frame>; LANES] = Default::default();
    for frame in received {
        let Header { kind, last, maybe_executed, number, .. } = frame.header;
        let topic = match (kind, frame.header.topic) {
            (FrameType::Ping | FrameType::Pong, _) => continue,
            (FrameType::Shutdown, _) => return (results, Some("the peer shut down")),
            (FrameType::Rejected, _) => return (results, Some("the peer closed the connection")),
            (FrameType::Response | FrameType::Failure, Some(topic)) => topic,
            _ => return (results, Some(VIOLATION)),
        };
        let lane = &mut lanes[Lane::of(topic).index()];
        lane.push(frame.clone());
        let is_same_message = |part: &Frame| Header { last, ..part.header } == frame.header;
        let length: usize = lane.iter().map(|part| part.payload.len()).sum();
        let is_empty = !last && frame.payload.is_empty();
        if !lane.iter().all(is_same_message) || length > response_max || is_empty {
            return (results, Some(VIOLATION));
        }
        if !last {
            continue;
        }
        let parts = std::mem::take(lane);
        let payload: Bytes = parts.iter().flat_map(|part| part.payload.iter().copied()).collect();
        let index = number.checked_sub(1).and_then(|index| usize::try_from(index).ok());
        let Some(call) = index.and_then(|index| requests.get(index)) else {
            if number == 0 {
                continue;
            }
            return (results, Some(VIOLATION));
        };
        if call.is_cancelled || results.contains_key(&number) {
            continue;
        }
        if !call.is_started || call.topic != topic {
            return (results, Some(VIOLATION));
        }
        let why = String::from_utf8_lossy(&payload).into_owned();
        results.insert(
            number,
            match (kind, maybe_executed) {
                (FrameType::Response, _) => Ok(payload),
                (_, true) => Err(PeerError::Unknown(why)),
                (_, false) => Err(PeerError::NotSent(why)),
            },
        );
    }
    (results, violation)
}

/// The state of the connection, as the peer sees it.
#[derive(Debug, PartialEq, Eq)]
enum PeerView {
    Open,
    Closed,
    Rejected,
}

async fn peer_view(node: &Node, framed: &mut FramedStream) -> PeerView {
    loop {
        match timeout(&*node.host, ms(10), framed.reader.next()).await {
            Ok(Ok(frame)) if frame.header.kind == FrameType::Rejected => {
                assert!(!frame.payload.is_empty(), "a reason");
                return PeerView::Rejected;
            }
            Ok(Ok(_)) => {}
            Ok(Err(_)) => return PeerView::Closed,
            Err(_) => return PeerView::Open,
        }
    }
}

/// Accepts the next connection of the node.
async fn accept(listener: &Listener) -> FramedStream {
    let context = context(options(2));
    loop {
        let (stream, _) = listener.accept().await.expect("a connection");
        let framed = FramedStream::over(stream);
        if let Ok((_, framed)) = authenticate(&context, framed, ConnectionSide::Acceptor).await {
            return framed;
        }
    }
}

/// Echoes each request, and checks that no part of it was sent on the first connection.
async fn echo(requests: &[Request], mut framed: FramedStream) {
    let mut reassembler = Reassembler::new(LONG);
    loop {
        let frame = framed.reader.next().await.expect("an open connection");
        let FrameType::Request = frame.header.kind else { continue };
        let Some(message) = reassembler.add(frame).expect("a valid fragment") else { continue };
        if let Some(call) = requests.get(message.header.number as usize - 1) {
            assert!(!call.is_started && call.payload == message.payload, "{:?}", message.header);
        }
        let mut batch = FrameBatch::<()>::new();
        batch.push(&Header { kind: FrameType::Response, ..message.header }, vec![message.payload]);
        batch.write(&mut framed.writer, |_| ()).await.expect("an open connection");
    }
}

/// The input from the peer.
struct Input {
    bytes: Vec<u8>,
    portion: usize,
    /// The peer reads no request before it sends.
    stuck: bool,
}

impl Input {
    /// The node has the same limit for requests and responses.
    fn response_max(&self) -> usize {
        if self.stuck { LONG } else { RESPONSE_MAX }
    }
}

/// Sends `input` on the first connection and valid responses on the next. Returns the results of the requests
/// that were not cancelled, and how the peer saw the first connection if it read it.
async fn run(
    requests: &[Request],
    input: &Input,
) -> (Vec<Result<Bytes, PeerError>>, Option<PeerView>) {
    let net = TestNetwork::default();
    let listener = net.listen(&address(2));
    let node =
        Node::with(&net, TransportOptions { max_request: input.response_max(), ..options(1) });
    let to = address(2);
    let call = |it: &Request| node.call_within(&to, it.topic, it.payload.clone(), SECOND);
    let mut kept = Vec::new();
    let mut cancelled = Vec::new();
    for request in requests {
        let calls = if request.is_cancelled { &mut cancelled } else { &mut kept };
        calls.push(call(request));
    }
    let kept = spawn_calls(kept);
    let mut framed = accept(&listener).await;
    if input.stuck {
        node.host.sleep(ms(1)).await;
    } else {
        for _ in requests {
            framed.reader.next().await.expect("a request");
        }
    }
    drop(cancelled);
    for portion in input.bytes.chunks(input.portion) {
        if framed.writer.write_all(portion).await.is_err() {
            break;
        }
    }
    let view = if input.stuck { None } else { Some(peer_view(&node, &mut framed).await) };
    drop(framed);
    let framed = accept(&listener).await;
    let again = node.call_within(&to, Topic::Raft, "again", SECOND);
    let results = async { tokio::join!(kept, again) };
    let (results, again) = tokio::select! {
        results = results => results,
        () = echo(requests, framed) => unreachable!("it never completes"),
    };
    assert_eq!(again, Ok("again".into()));
    let stats = node.transport.stats();
    assert_eq!((stats[0].waiting, stats[0].unanswered), (0, 0), "{stats:?}");
    node.kill().await;
    (results, view)
}

/// Each response completes only its own request, and only once. A violation closes the connection with a reason
/// on both sides, and the next connection works. Memory is not allocated for claimed lengths.
#[test]
fn a_response_completes_only_its_own_request() {
    let runtime = runtime();
    let _within = runtime.enter();
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (stuck, portion) = (choices.byte() % 4 == 1, 1 + choices.below(400));
        let (corrupts, fixes_crc) = (choices.byte() % 4 == 1, choices.flip());
        let changes = choices.bytes(32);
        let requests = requests(&mut choices, stuck);
        let mut bytes = sent(&mut choices, &requests);
        if corrupts {
            Choices::new(changes).change(&mut bytes);
        }
        if fixes_crc {
            write_checksums(&mut bytes);
        }
        let (received, tail) = frames(&bytes, &[]);
        let violation = (!tail.starts_with("the stream ended")).then_some(VIOLATION);
        let input = Input { bytes, portion, stuck };
        let (expected, reason) = expected(&requests, &received, input.response_max(), violation);
        let ((results, view), took) = allocated(|| runtime.block_on(run(&requests, &input)));
        let kept = zip(1.., &requests).filter(|(_, call)| !call.is_cancelled);
        for ((number, call), result) in zip(kept, results) {
            match (expected.get(&number), result) {
                (Some(expected), result) => assert_eq!(*expected, result, "number {number}"),
                (None, Err(PeerError::Unknown(why))) if call.is_started => {
                    assert!(
                        why.starts_with(reason.unwrap_or("the stream")),
                        "{why}, not {reason:?}"
                    );
                }
                (None, result) => {
                    assert!(!call.is_started, "number {number}: {result:?}");
                    assert_eq!(result, Ok(call.payload.clone()), "number {number}");
                }
            }
        }
        let expected_view = match reason {
            None => PeerView::Open,
            Some(VIOLATION) => PeerView::Rejected,
            Some(_) => PeerView::Closed,
        };
        assert!(view.is_none_or(|view| view == expected_view), "not {expected_view:?}");
        assert!(took.largest <= READER_BYTES && took.total <= ALL_BYTES, "{took:?}");
    });
}
