use std::sync::{Arc, Mutex};

use catga_host::{Connection, Host};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::network::TestNetwork;
use super::node::{Node, SECOND, address, connected_nodes, context, ms, options, test_peer};
use crate::batch::FrameBatch;
use crate::connection::FramedStream;
use crate::frame::{FrameType, Header};
use crate::handshake::{HandshakeError, MAGIC, handshake};
use crate::hello::{HELLO_MAX, Hello};
use crate::secret::ConnectionSide;
use crate::{LinkState, Peer, Protocol, Secret, StoreId, Topic, TransportOptions};

pub(super) fn secret(secret: &str) -> Option<Secret> {
    Some(Secret::new(secret).expect("a long secret"))
}

const OURS: &str = "the secret of the shop";

fn differs(node: &str) -> String {
    format!("the secret of node {node} differs: set CLUSTER_SECRET to the same value on both")
}

/// Runs a handshake between two nodes. Returns the result of each.
pub(super) async fn run_handshake(
    dialler: TransportOptions,
    acceptor: TransportOptions,
) -> (Result<Protocol, String>, String) {
    let (here, there) = tokio::io::duplex(64 << 10);
    let dial = async {
        let mut framed = FramedStream::over(here);
        handshake(&context(dialler), &mut framed, ConnectionSide::Dialler).await
    };
    let accept = async {
        let mut framed = FramedStream::over(there);
        handshake(&context(acceptor), &mut framed, ConnectionSide::Acceptor).await
    };
    let (dialled, accepted) = tokio::join!(dial, accept);
    let protocol = match dialled {
        Ok(identity) => Ok(identity.protocol),
        Err(HandshakeError::Rejected(why)) => Err(why),
        Err(other) => panic!("{other:?}"),
    };
    let accepted = match accepted {
        Ok(identity) => identity.peer.name.to_string(),
        Err(HandshakeError::Rejected(why)) => why,
        Err(other) => panic!("{other:?}"),
    };
    (protocol, accepted)
}

#[tokio::test(start_paused = true)]
async fn both_nodes_know_why_a_handshake_was_rejected() {
    let with = |change: fn(&mut TransportOptions)| {
        let mut options = options(2);
        change(&mut options);
        options
    };
    let twin = Peer { id: 9, ..test_peer(1) };
    let cases: Vec<(TransportOptions, &str)> = vec![
        (with(|o| o.cluster = "other".to_owned()), "not of this cluster"),
        (with(|o| o.protocol.major = 2), "is not supported"),
        (with(|o| o.protocol.minor = 4), "protocol 1.4 is too old"),
        (with(|o| o.secret = secret(OURS)), "secret"),
        (
            TransportOptions { me: twin, ..options(2) },
            "node n1 (9) has the name or id of node n1 (1)",
        ),
        (with(|o| o.me = Peer { id: 1, ..test_peer(2) }), "has the name or id of"),
        (options(1), "this is node n1 itself"),
        (with(|o| o.address = "node\n:1".into()), "control characters"),
        (with(|o| o.cluster = "long".repeat(HELLO_MAX)), "hello has"),
    ];
    for (other, why) in cases {
        for (dialler, acceptor) in [(other.clone(), options(1)), (options(1), other.clone())] {
            let (dialled, accepted) = run_handshake(dialler, acceptor).await;
            let dialled = dialled.expect_err("a rejection");
            let one = dialled.contains("rejects: ");
            let two = accepted.contains("rejects: ");
            assert!(one != two, "only one node rejects: {dialled} / {accepted}");
            for error in [&dialled, &accepted] {
                let is_expected = error.contains(why) || error.contains("has the name or id of");
                assert!(is_expected, "{why}: {error}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_nodes_with_the_same_secret_connect() {
    let with = |id, text| TransportOptions { secret: secret(text), ..options(id) };
    let result = run_handshake(with(1, OURS), with(2, OURS)).await;
    assert_eq!(result, (Ok(Protocol::CURRENT), "n1".to_owned()));
    let (dialled, accepted) = run_handshake(with(1, OURS), with(2, "the secret of the shed")).await;
    assert_eq!(dialled, Err(format!("the peer rejects: {accepted}")));
    assert_eq!(accepted, differs("n1"));
}

#[tokio::test(start_paused = true)]
async fn nodes_use_the_lower_minor_version() {
    for (theirs, spoken) in
        [(99, Protocol::CURRENT.minor), (Protocol::OLDEST.minor, Protocol::OLDEST.minor)]
    {
        let other =
            TransportOptions { protocol: Protocol { major: 1, minor: theirs }, ..options(1) };
        assert_eq!(
            run_handshake(other, options(2)).await.0,
            Ok(Protocol { major: 1, minor: spoken })
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_link_state_contains_the_reason_of_a_rejection() {
    let net = TestNetwork::default();
    let one = Node::start(&net, 1);
    let two = Node::with(&net, TransportOptions { cluster: "other".to_owned(), ..options(2) });
    one.transport.connect_to(std::slice::from_ref(&two.address));
    let is_rejected = |state: &LinkState| matches!(state, LinkState::Rejected(_));
    let state = one.wait_until(&two.address, is_rejected).await;
    let why = "the peer rejects: not of this cluster: `shop` is not `other`";
    assert_eq!(state, LinkState::Rejected(why.to_owned()));
    let call = one.call(&two, Topic::Raft, "x").await.expect_err("a rejection");
    assert!(call.to_string().contains(why), "{call}");
    assert!(two.handler.requests().is_empty());
}

/// Copies bytes between two streams, and records those of the first one.
async fn tap(mut from: DuplexStream, mut to: DuplexStream, recorded: Arc<Mutex<Vec<u8>>>) {
    let mut there = vec![0; 4096];
    let mut back = vec![0; 4096];
    loop {
        tokio::select! {
            biased;
            read = from.read(&mut there) => match read {
                Ok(bytes) if bytes > 0 => {
                    recorded.lock().expect("no panic").extend(&there[..bytes]);
                    to.write_all(&there[..bytes]).await.expect("an open stream");
                }
                _ => return,
            },
            read = to.read(&mut back) => match read {
                Ok(bytes) if bytes > 0 => from.write_all(&back[..bytes]).await.expect("an open stream"),
                _ => return,
            },
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replayed_handshake_is_rejected() {
    let with = |id| TransportOptions { secret: secret(OURS), ..options(id) };
    let acceptor = Arc::new(context(with(2)));
    let accept = async |stream| {
        let mut framed = FramedStream::over(stream);
        handshake(&acceptor, &mut framed, ConnectionSide::Acceptor).await
    };
    let (dials, from) = tokio::io::duplex(64 << 10);
    let (to, accepts) = tokio::io::duplex(64 << 10);
    let recorded = Arc::<Mutex<Vec<u8>>>::default();
    let tap = tokio::spawn(tap(from, to, Arc::clone(&recorded)));
    let dialler = context(with(1));
    let mut framed = FramedStream::over(dials);
    let dial = handshake(&dialler, &mut framed, ConnectionSide::Dialler);
    let (dialled, accepted) = tokio::join!(dial, accept(accepts));
    assert!(dialled.is_ok() && accepted.is_ok());
    tap.abort();

    let recorded = recorded.lock().expect("no panic").clone();
    let (mut replays, accepts) = tokio::io::duplex(64 << 10);
    replays.write_all(&recorded).await.expect("buffer space");
    let replayed = accept(accepts).await;
    assert_eq!(replayed, Err(HandshakeError::Rejected(differs("n1"))));
}

pub(super) async fn send(framed: &mut FramedStream, kind: FrameType, payload: Vec<u8>) {
    let mut batch = FrameBatch::<()>::new();
    batch.push(&Header::control(kind, 0), vec![payload.into()]);
    batch.write(&mut framed.writer, |_| ()).await.expect("buffer space");
}

#[tokio::test(start_paused = true)]
async fn a_reflected_proof_is_rejected() {
    let knows = context(TransportOptions { secret: secret(OURS), ..options(1) });
    let (here, there) = tokio::io::duplex(64 << 10);
    let mut framed = FramedStream::over(here);
    let dial = handshake(&knows, &mut framed, ConnectionSide::Dialler);
    let reflect = async {
        let mut framed = FramedStream::over(there);
        framed.send_magic(&MAGIC).await.expect("buffer space");
        let differs = framed.reader.mismatch(&MAGIC).await.expect("its magic");
        assert_eq!(differs, None);
        framed.reader.next().await.expect("its hello");
        let hello = Hello { secret: true, ..Hello::new(&context(options(2))) };
        send(&mut framed, FrameType::Hello, hello.encode_to_vec()).await;
        let proof = framed.reader.next().await.expect("its proof");
        assert_eq!(proof.payload.len(), 32);
        send(&mut framed, FrameType::Proof, proof.payload.to_vec()).await;
    };
    let (dialled, ()) = tokio::join!(dial, reflect);
    assert_eq!(dialled, Err(HandshakeError::Rejected(differs("n2"))));

    // So is a handshake in which every frame is reflected.
    let (here, there) = tokio::io::duplex(64 << 10);
    let mut framed = FramedStream::over(here);
    let dial = handshake(&knows, &mut framed, ConnectionSide::Dialler);
    let reflect = async {
        let mut framed = FramedStream::over(there);
        framed.send_magic(&MAGIC).await.expect("buffer space");
        let differs = framed.reader.mismatch(&MAGIC).await.expect("its magic");
        assert_eq!(differs, None);
        for kind in [FrameType::Hello, FrameType::Proof] {
            let frame = framed.reader.next().await.expect("a frame");
            send(&mut framed, kind, frame.payload.to_vec()).await;
        }
    };
    let (dialled, ()) = tokio::join!(dial, reflect);
    assert_eq!(dialled, Err(HandshakeError::Rejected(differs("n1"))));
}

#[tokio::test(start_paused = true)]
async fn a_handshake_is_limited_in_time_and_size() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let (mut here, there) = tokio::io::duplex(64 << 10);
    let began = one.host.now();
    one.transport.accept(Connection::new(there)).await;
    assert_eq!(one.host.now() - began, SECOND * 3);
    let mut received = Vec::new();
    here.read_to_end(&mut received).await.expect("a closed stream");
    assert_eq!(received, MAGIC);

    let (mut here, there) = tokio::io::duplex(64 << 10);
    let hello = [&MAGIC[..], &Header::control(FrameType::Hello, 0).encode(&[vec![0; 5000].into()])];
    here.write_all(&hello.concat()).await.expect("buffer space");
    let began = one.host.now();
    one.transport.accept(Connection::new(there)).await;
    assert!(one.host.now() - began < ms(200));
    let mut received = Vec::new();
    here.read_to_end(&mut received).await.expect("a closed stream");
    assert!(String::from_utf8_lossy(&received).contains("5000 bytes"));
    assert!(one.call(&two, Topic::Log, "x").await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn concurrent_handshakes_are_limited() {
    let one = Node::start(&TestNetwork::default(), 1);
    let client = || {
        let (here, there) = tokio::io::duplex(64 << 10);
        let transport = one.transport.clone();
        (here, tokio::spawn(async move { transport.accept(Connection::new(there)).await }))
    };
    let mut clients: Vec<_> = (0..64).map(|_| client()).collect();
    for (here, _) in &mut clients {
        let mut received = [0; MAGIC.len()];
        here.read_exact(&mut received).await.expect("a handshake");
        assert_eq!(received, MAGIC);
    }
    let began = one.host.now();
    let (mut here, accepted) = client();
    let mut received = Vec::new();
    here.read_to_end(&mut received).await.expect("a closed stream");
    accepted.await.expect("no panic");
    assert!(received.is_empty() && one.host.now() == began);
    // The next client is accepted after another one has disconnected.
    let (here, accepted) = clients.pop().expect("an open connection");
    drop(here);
    accepted.await.expect("no panic");
    let (here, _accepted) = client();
    let mut framed = FramedStream::over(here);
    let result = handshake(&context(options(2)), &mut framed, ConnectionSide::Dialler).await;
    assert_eq!(result.map(|identity| identity.peer), Ok(test_peer(1)));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_its_data_has_a_new_identity() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let two_address = two.address.clone();
    two.kill().await;
    let wiped = Peer { id: 77, store: StoreId(7), ..test_peer(2) };
    let two = Node::with(&net, TransportOptions { me: wiped.clone(), ..options(2) });
    one.wait_until(&two_address, |state| *state == LinkState::Up(wiped.clone())).await;
    assert!(one.call(&two, Topic::Log, "x").await.is_ok());
    assert_eq!(address(2), two_address);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_shut_down_tells_clients_so() {
    let net = TestNetwork::default();
    let one = Node::start(&net, 1);
    one.transport.shut_down().await;
    let (here, there) = tokio::io::duplex(64 << 10);
    let mut framed = FramedStream::over(here);
    let dialler = context(options(2));
    let dial = handshake(&dialler, &mut framed, ConnectionSide::Dialler);
    let (result, ()) = tokio::join!(dial, one.transport.accept(Connection::new(there)));
    assert_eq!(result, Err(HandshakeError::ShuttingDown));
}
