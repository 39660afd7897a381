use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use catga_host::Connection;
use futures_util::FutureExt;
use proptest::collection::vec;
use proptest::prelude::*;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadBuf};

use super::network::TestNetwork;
use super::node::{Node, address, connected_nodes, context, ms, options, test_peer};
use crate::batch::FrameBatch;
use crate::connection::FramedStream;
use crate::frame::{FrameType, Header};
use crate::handshake::handshake;
use crate::reader::FrameReader;
use crate::reassembler::{Reassembler, ReceivedMessage};
use crate::secret::ConnectionSide;
use crate::send_queue::{OutgoingMessage, SendQueue};
use crate::{LinkState, Topic};

const TOPICS: [Topic; 4] = [Topic::Raft, Topic::Append, Topic::Snapshot, Topic::Application];

fn frame(
    kind: FrameType,
    topic: Option<Topic>,
    number: u64,
    last: bool,
    payload: Vec<u8>,
) -> Vec<u8> {
    let header = Header { kind, topic, last, maybe_executed: false, number };
    let payload = Bytes::from(payload);
    [&header.encode(std::slice::from_ref(&payload))[..], &payload].concat()
}

/// Completes the handshake with `node` and returns the stream, for a test that sends its own frames.
async fn connect_peer(node: &Node) -> (FramedStream, tokio::task::JoinHandle<()>) {
    let (here, there) = tokio::io::duplex(1 << 20);
    let transport = node.transport.clone();
    let accepted = tokio::spawn(async move { transport.accept(Connection::new(there)).await });
    let mut framed = FramedStream::over(here);
    let identity = handshake(&context(options(66)), &mut framed, ConnectionSide::Dialler).await;
    assert!(identity.is_ok(), "{identity:?}");
    (framed, accepted)
}

#[tokio::test(start_paused = true)]
async fn a_protocol_violation_closes_the_connection_with_a_reason() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let request = |number, last, payload| {
        frame(FrameType::Request, Some(Topic::Append), number, last, payload)
    };
    let mut flipped = request(1, true, vec![1; 100]);
    flipped[60] ^= 4;
    let mut endless = request(1, true, vec![]);
    endless[..4].copy_from_slice(&u32::MAX.to_le_bytes());
    let long: Vec<u8> = (0..1100).flat_map(|_| request(1, false, vec![0; 64 << 10])).collect();
    let vote = frame(FrameType::Request, Some(Topic::Raft), 1, false, vec![0; 64 << 10]);
    let cases = [
        (flipped, "frame checksum mismatch"),
        (endless, "a frame of 4294967295 bytes"),
        (vec![0xff; 400], "invalid frame header"),
        (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(), "invalid frame header"),
        (long, "longer than 67108864 bytes"),
        (vote.repeat(17), "longer than 1048576 bytes"),
        ([request(2, true, vec![]), request(2, true, vec![])].concat(), "2 after request 2"),
        ([request(2, false, vec![1]), request(3, true, vec![])].concat(), "3 within message 2"),
        (
            frame(FrameType::Response, Some(Topic::Log), 1, true, vec![]),
            "unexpected Response frame",
        ),
        (frame(FrameType::Hello, None, 1, true, vec![]), "unexpected Hello frame"),
    ];
    for (bytes, why) in cases {
        let (mut framed, accepted) = connect_peer(&one).await;
        let reason = async {
            loop {
                match framed.reader.next().await {
                    Ok(frame) if frame.header.kind == FrameType::Rejected => return frame.payload,
                    Ok(_) => {}
                    Err(error) => panic!("{why}: {error}"),
                }
            }
        };
        // The connection may be closed before all bytes are sent.
        let send = async { _ = framed.writer.write_all(&bytes).await };
        let (reason, ()) = tokio::join!(reason, send);
        assert!(String::from_utf8_lossy(&reason).contains(why), "{why}: {reason:?}");
        accepted.await.expect("no panic");
    }
    // A stream that ends within a frame gets no reason.
    let (mut framed, accepted) = connect_peer(&one).await;
    let truncated = request(1, true, vec![1; 100]);
    framed.writer.write_all(&truncated[..70]).await.expect("buffer space");
    drop(framed);
    accepted.await.expect("no panic");
    // Only the valid request was handled, and other connections are not affected.
    assert_eq!(one.handler.requests().len(), 1);
    assert_eq!(two.call(&one, Topic::Log, "x").await, Ok("x".into()));
    assert_eq!(two.state(&one.address), LinkState::Up(test_peer(1)));
}

#[tokio::test(start_paused = true)]
async fn a_newer_connection_of_a_peer_replaces_the_older() {
    let net = TestNetwork::default();
    let one = Node::start(&net, 1);
    let (mut older, accepted) = connect_peer(&one).await;
    let (mut newer, _accepted) = connect_peer(&one).await;
    let request = |number, text: &str| {
        frame(FrameType::Request, Some(Topic::Append), number, true, text.as_bytes().to_vec())
    };
    newer.writer.write_all(&request(1, "new")).await.expect("buffer space");
    let response = newer.reader.next().await.expect("a response");
    assert_eq!((response.header.kind, &*response.payload), (FrameType::Response, &b"new"[..]));
    older.writer.write_all(&request(9, "old")).await.expect("buffer space");
    let last = older.reader.next().await.expect("a reason");
    assert_eq!(last.header.kind, FrameType::Rejected);
    accepted.await.expect("no panic");
    assert_eq!(one.handler.requests().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn pings_are_answered_while_all_handlers_are_busy_but_a_flood_is_limited() {
    let net = TestNetwork::default();
    let one = Node::start(&net, 1);
    let (mut framed, _accepted) = connect_peer(&one).await;
    let hold = |number| frame(FrameType::Request, Some(Topic::Log), number, true, b"hold".to_vec());
    let requests: Vec<u8> = (1..=2000).flat_map(hold).collect();
    framed.writer.write_all(&requests).await.expect("buffer space");
    framed
        .writer
        .write_all(&frame(FrameType::Ping, None, 42, true, vec![]))
        .await
        .expect("buffer space");
    let pong = framed.reader.next().await.expect("a response");
    assert_eq!((pong.header.kind, pong.header.number), (FrameType::Pong, 42));
    let flood: Vec<u8> =
        (0..2000).flat_map(|n| frame(FrameType::Ping, None, n, true, vec![])).collect();
    framed.writer.write_all(&flood).await.expect("buffer space");
    let mut pongs = 0;
    while let Ok(Ok(frame)) = tokio::time::timeout(ms(20), framed.reader.next()).await {
        pongs += usize::from(frame.header.kind == FrameType::Pong);
    }
    assert!(pongs > 0 && pongs < 2000, "{pongs}");
    assert_eq!(one.handler.requests().len(), 1024);
}

#[tokio::test(start_paused = true)]
async fn a_dialler_requests_an_http_upgrade() {
    let net = TestNetwork::default();
    let listener = net.listen(&address(2));
    let one = Node::with(&net, crate::TransportOptions { upgrade: true, ..options(1) });
    one.transport.connect_to(&[address(2)]);
    let (mut stream, _) = listener.accept().await.expect("a connection");
    let mut request = vec![0; 4096];
    let length = stream.read(&mut request).await.expect("a request");
    assert!(request[..length].starts_with(b"GET /catga/peer HTTP/1.1\r\nHost: node2:1\r\n"));
    stream.write_all(b"HTTP/1.1 503 Service Unavailable\r\n\r\n").await.expect("buffer space");
    drop(stream);
    let is_rejected = |state: &LinkState| matches!(state, LinkState::Rejected(_));
    let state = one.wait_until(&address(2), is_rejected).await;
    let LinkState::Rejected(why) = state else { panic!("{state:?}") };
    assert!(why.contains("503 Service Unavailable"), "{why}");

    let (mut stream, _) = listener.accept().await.expect("another connection");
    let length = stream.read(&mut request).await.expect("a request");
    assert!(request[..length].ends_with(b"\r\n\r\n"));
    let accepted =
        b"HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: catga/1\r\n\r\n";
    stream.write_all(accepted).await.expect("buffer space");
    let mut framed = FramedStream::over(stream);
    let identity = handshake(&context(options(2)), &mut framed, ConnectionSide::Acceptor).await;
    assert_eq!(identity.map(|identity| identity.peer), Ok(test_peer(1)));
    one.wait_until(&address(2), |state| *state == LinkState::Up(test_peer(2))).await;
}

/// Returns `bytes` in reads of the given `lengths`, then ends.
struct ChunkedReader {
    bytes: Bytes,
    lengths: Vec<usize>,
}

impl AsyncRead for ChunkedReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let length = self.lengths.pop().unwrap_or(usize::MAX).max(1);
        let length = length.min(buf.remaining()).min(self.bytes.len());
        buf.put_slice(&self.bytes.split_to(length));
        Poll::Ready(Ok(()))
    }
}

/// Reads all messages in `bytes` up to the first error.
fn read_all(bytes: Bytes, lengths: Vec<usize>) -> Vec<ReceivedMessage> {
    let read = async {
        let mut reader = FrameReader::new(ChunkedReader { bytes, lengths }, BytesMut::new());
        let mut reassembler = Reassembler::new(1 << 20);
        let mut messages = Vec::new();
        while let Ok(frame) = reader.next().await {
            match reassembler.add(frame) {
                Ok(message) => messages.extend(message),
                Err(_) => break,
            }
        }
        messages
    };
    catga_virtual_host::block_on(read)
}

fn messages() -> impl Strategy<Value = Vec<(usize, Vec<u8>)>> {
    let length = prop_oneof![8 => 0..300_usize, 1 => 60_000..140_000_usize];
    let payload = (length, any::<u8>()).prop_map(|(length, fill)| vec![fill; length]);
    vec((0..TOPICS.len(), payload), 1..12)
}

/// Encodes `messages`, numbered from 1, which are all queued before the first write.
fn write_all(messages: &[(usize, Vec<u8>)]) -> Bytes {
    let mut send_queue = SendQueue::new();
    for ((topic, payload), number) in messages.iter().zip(1..) {
        let halves = payload.split_at(payload.len() / 2);
        let chunks = [halves.0, halves.1].map(Bytes::copy_from_slice).to_vec().into();
        let kind = FrameType::Request;
        let topic = TOPICS[*topic];
        let permit = Arc::new(());
        let maybe_executed = false;
        let message = OutgoingMessage { kind, topic, maybe_executed, number, chunks, permit };
        send_queue.push(number, message);
    }
    let mut bytes = Vec::new();
    loop {
        let mut batch = FrameBatch::new();
        send_queue.fill(&mut batch, |_, _| true);
        if batch.is_empty() {
            return bytes.into();
        }
        let written = batch.write(&mut bytes, |_| ()).now_or_never();
        written.expect("ready").expect("written");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..Default::default() })]

    #[test]
    fn messages_arrive_complete_and_in_the_order_of_their_lanes(
        messages in messages(),
        lengths in vec(1..100_000_usize, 0..20),
    ) {
        let received = read_all(write_all(&messages), lengths);
        prop_assert_eq!(received.len(), messages.len());
        for message in &received {
            let (topic, payload) = &messages[message.header.number as usize - 1];
            prop_assert_eq!(message.topic, TOPICS[*topic]);
            prop_assert!(message.payload == payload[..]);
        }
        for lane in [&TOPICS[..1], &TOPICS[2..3], &[TOPICS[1], TOPICS[3]]] {
            let numbers = received.iter().filter(|message| lane.contains(&message.topic));
            prop_assert!(numbers.map(|message| message.header.number).is_sorted());
        }
    }

    #[test]
    fn only_messages_before_a_corrupted_byte_are_read(
        messages in messages(),
        at in any::<prop::sample::Index>(),
        bit in 0..8_u8,
        lengths in vec(1..100_000_usize, 0..20),
    ) {
        let stream = write_all(&messages);
        let sent = read_all(stream.clone(), Vec::new());
        let mut changed = stream.to_vec();
        let at = at.index(changed.len());
        changed[at] ^= 1 << bit;
        let received = read_all(changed.into(), lengths.clone());
        prop_assert!(received.len() < sent.len() && received[..] == sent[..received.len()]);
        let received = read_all(stream.slice(..at), lengths);
        prop_assert!(received.len() < sent.len() && received[..] == sent[..received.len()]);
    }

    #[test]
    fn random_bytes_contain_no_message(bytes in vec(any::<u8>(), 0..4096), lengths in vec(1..99_usize, 0..20)) {
        prop_assert_eq!(read_all(bytes.into(), lengths), Vec::new());
    }

    #[test]
    fn a_random_hello_is_rejected(bytes in vec(any::<u8>(), 0..512)) {
        if let Ok(hello) = crate::hello::Hello::read(&bytes) {
            prop_assert!(hello.negotiate(&options(1)).is_err());
        }
    }
}
