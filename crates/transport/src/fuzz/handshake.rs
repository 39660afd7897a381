//! Handshakes with clients that may or may not know the secret of the cluster.

use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_fuzz::{Choices, allocated};
use catga_host::{Connection, Host};
use futures_util::FutureExt;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::runtime::{Builder, Runtime};

use crate::TransportOptions;
use crate::connection::FramedStream;
use crate::connector::HANDSHAKE_TIMEOUT;
use crate::frame::{FrameType, HEADER_BYTES, Header};
use crate::handshake::{HandshakeError, MAGIC, handshake};
use crate::hello::{HELLO_MAX, Hello, PeerIdentity};
use crate::required_proof::RequiredProof;
use crate::secret::{ConnectionSide, Secret};
use crate::tests::{Node, TestNetwork, context, options, test_peer};

const ITERATIONS: usize = 1_500;
const BYTES: usize = 1024;

/// The buffer of the in-memory stream.
const BUFFER: usize = 16 << 10;

const SECRET: &str = "the secret of the shop";

/// The largest allocation before a client is authenticated: the buffer of the first read.
const UNAUTHENTICATED_BYTES: usize = 80 << 10;

pub(super) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime")
}

fn secret() -> Secret {
    Secret::new(SECRET).expect("a long secret")
}

fn with_secret(id: u64) -> TransportOptions {
    TransportOptions { secret: Some(secret()), ..options(id) }
}

/// Options of node 1 with the secret as the configured one, the local one, or both.
fn random_options(choices: &mut Choices<'_>) -> TransportOptions {
    let local_secret = Some(secret());
    match choices.byte() % 3 {
        0 => with_secret(1),
        1 => TransportOptions { local_secret, ..with_secret(1) },
        _ => TransportOptions { local_secret, ..options(1) },
    }
}

fn frame(kind: FrameType, payload: &[u8]) -> Vec<u8> {
    let header = Header::control(kind, 0).encode(&[Bytes::copy_from_slice(payload)]);
    [&header[..], payload].concat()
}

/// A hello with a random change.
fn hello(choices: &mut Choices<'_>) -> Vec<u8> {
    let mut hello = Hello { secret: true, ..Hello::new(&context(options(2))) };
    match choices.byte() % 8 {
        0 => hello.major = choices.byte().into(),
        1 => hello.minor = choices.number() as u32,
        2 => hello.cluster = choices.text(40),
        3 => hello.name = choices.text(40),
        4 => hello.id = choices.number(),
        5 => hello.store = choices.bytes(20).to_vec().into(),
        6 => hello.nonce = choices.bytes(40).to_vec().into(),
        _ => {
            hello.secret = !choices.flip();
            hello.local_secret = choices.flip();
            hello.minor -= u32::from(choices.flip());
        }
    }
    let mut bytes = hello.encode_to_vec();
    if choices.flip() {
        choices.change(&mut bytes);
    }
    bytes
}

/// A client that sends a random hello and a valid or invalid proof.
struct Client {
    hello: Vec<u8>,
    /// Changes the valid proof. If `None`, the client sends `wrong_proof`.
    changes: Option<Vec<u8>>,
    wrong_proof: Vec<u8>,
    /// True if the client has sent the valid proof.
    has_proved: Cell<bool>,
}

impl Client {
    fn random(choices: &mut Choices<'_>) -> Self {
        let hello = hello(choices);
        let changes = match choices.byte() % 3 {
            0 => Some(Vec::new()),
            1 => Some(choices.bytes(40).to_vec()),
            _ => None,
        };
        Self {
            hello,
            changes,
            wrong_proof: choices.bytes(80).to_vec(),
            has_proved: Cell::new(false),
        }
    }

    /// Runs the handshake in `role`. Returns `None` if the stream closes.
    async fn run(&self, mut stream: DuplexStream, role: ConnectionSide) -> Option<()> {
        stream.write_all(&MAGIC).await.ok()?;
        if role == ConnectionSide::Dialler {
            stream.write_all(&frame(FrameType::Hello, &self.hello)).await.ok()?;
        }
        stream.read_exact(&mut [0; MAGIC.len()]).await.ok()?;
        let theirs = payload(&mut stream).await?;
        if role == ConnectionSide::Acceptor {
            stream.write_all(&frame(FrameType::Hello, &self.hello)).await.ok()?;
        }
        let proof = self.proof(role, &theirs);
        stream.write_all(&frame(FrameType::Proof, &proof)).await.ok()?;
        stream.read_to_end(&mut Vec::new()).await.ok()?;
        Some(())
    }

    fn proof(&self, role: ConnectionSide, theirs: &[u8]) -> Vec<u8> {
        let (dialler, acceptor) = match role {
            ConnectionSide::Dialler => (&self.hello[..], theirs),
            ConnectionSide::Acceptor => (theirs, &self.hello[..]),
        };
        let length = (dialler.len() as u64).to_le_bytes();
        let mut transcript = [&length, dialler, acceptor].concat();
        let mut store = Vec::new();
        if role == ConnectionSide::Acceptor {
            store.extend(test_peer(2).store.0.to_le_bytes());
            transcript.extend(&store);
        }
        let valid = [secret().prove(role, &transcript), store].concat();
        let mut proof = self.wrong_proof.clone();
        if let Some(changes) = &self.changes {
            proof.clone_from(&valid);
            Choices::new(changes).change(&mut proof);
        }
        self.has_proved.set(proof == valid);
        proof
    }

    /// The identity that a node with `options` and `role` should accept, if any. With `is_member`, the node
    /// recognizes the client as a member.
    fn expected(
        &self,
        options: &TransportOptions,
        role: ConnectionSide,
        is_member: bool,
    ) -> Option<PeerIdentity> {
        let hello =
            (self.hello.len() <= HELLO_MAX).then(|| Hello::read(&self.hello).ok()).flatten();
        let mut hello = hello?;
        let (protocol, proof) = hello.negotiate(options).ok()?;
        let is_accepted = match proof {
            RequiredProof::None => false,
            RequiredProof::Secret | RequiredProof::LocalSecret => self.has_proved.get(),
            RequiredProof::LocalInsteadOfSecret { .. } => self.has_proved.get() && is_member,
        };
        if role == ConnectionSide::Dialler {
            hello.store = test_peer(2).store.0.to_le_bytes().to_vec().into();
        }
        let peer = hello.peer(options).ok().filter(|_| is_accepted)?;
        Some(hello.accepted(peer, protocol, None))
    }
}

async fn payload(stream: &mut DuplexStream) -> Option<Vec<u8>> {
    let mut header = [0; HEADER_BYTES];
    stream.read_exact(&mut header).await.ok()?;
    let (_, length) = Header::decode(&header, HELLO_MAX).ok()?;
    let mut payload = vec![0; length];
    stream.read_exact(&mut payload).await.ok()?;
    Some(payload)
}

/// Runs a handshake between a node with `options` and `client`.
async fn run_handshake(
    client: &Client,
    options: TransportOptions,
    role: ConnectionSide,
    is_member: bool,
) -> Result<PeerIdentity, HandshakeError> {
    let (here, there) = tokio::io::duplex(BUFFER);
    let context = context(options);
    context.proofs.set_membership(Arc::new(move |_| is_member));
    let mut framed = FramedStream::over(here);
    let node = async {
        let result = handshake(&context, &mut framed, role).await;
        drop(framed);
        // The key depends on this node's nonce, which `expected` does not know.
        result.map(|identity| PeerIdentity { link_key: None, ..identity })
    };
    tokio::join!(node, client.run(there, role.other())).0
}

#[test]
fn only_authenticated_peers_complete_the_handshake() {
    let runtime = runtime();
    let _within = runtime.enter();
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let role = if choices.flip() { ConnectionSide::Dialler } else { ConnectionSide::Acceptor };
        let client = Client::random(&mut choices);
        let (options, is_member) = (random_options(&mut choices), choices.flip());
        let result = runtime.block_on(run_handshake(&client, options.clone(), role, is_member));
        let expected = client.expected(&options, role, is_member);
        assert_eq!(result.as_ref().ok(), expected.as_ref(), "{result:?}");
        assert!(
            !matches!(result, Err(HandshakeError::ShuttingDown)),
            "the client sent no shutdown"
        );
    });
}

/// Input of a client that does not follow the protocol.
fn noise(choices: &mut Choices<'_>) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    match choices.byte() % 4 {
        0 => bytes.clear(),
        1 => bytes.extend(frame(FrameType::Hello, &hello(choices))),
        2 => {
            bytes.extend(frame(FrameType::Hello, &hello(choices)));
            bytes.extend(frame(FrameType::Proof, choices.bytes(40)));
        }
        _ => {
            let header = Header::control(FrameType::Hello, choices.number()).encode(&[]);
            bytes.extend_from_slice(&header);
            let within = choices.below(HELLO_MAX + 2) as u64;
            let length = if choices.flip() { within } else { choices.number() };
            let length = (length as u32).to_le_bytes();
            bytes[MAGIC.len()..MAGIC.len() + 4].copy_from_slice(&length);
        }
    }
    choices.change(&mut bytes);
    bytes.extend_from_slice(choices.rest());
    bytes
}

/// An unauthenticated connection is closed in time, reaches no handler and uses little memory.
#[test]
fn unauthenticated_connections_are_limited_in_time_and_memory() {
    let runtime = runtime();
    let _within = runtime.enter();
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        // Half of the clients keep the stream open.
        let (stays, portion) = (choices.flip(), 1 + choices.below(200));
        let noise = noise(&mut choices);
        let (largest, waited) = runtime.block_on(async {
            let node = Node::with(&TestNetwork::default(), with_secret(1));
            let (here, mut there) = tokio::io::duplex(BUFFER);
            let client = async move {
                for portion in noise.chunks(portion) {
                    if there.write_all(portion).await.is_err() {
                        break;
                    }
                }
                if stays {
                    pending::<()>().await;
                }
            };
            let began = node.host.now();
            let transport = node.transport.clone();
            let mut accept = pin!(transport.accept(Connection::new(here)));
            let mut client = pin!(client.fuse());
            let mut largest = 0;
            let accepted = poll_fn(|cx| {
                let _ = client.as_mut().poll(cx);
                let (polled, took) = allocated(|| accept.as_mut().poll(cx));
                largest = took.largest.max(largest);
                polled
            });
            accepted.await;
            assert!(node.handler.requests().is_empty());
            let waited = node.host.now() - began;
            node.kill().await;
            (largest, waited)
        });
        assert!(largest <= UNAUTHENTICATED_BYTES, "{largest} bytes at once");
        assert!(waited <= HANDSHAKE_TIMEOUT + Duration::from_millis(1), "{waited:?}");
    });
}

#[test]
fn a_hello_is_decoded_as_it_was_encoded_or_rejected() {
    let runtime = runtime();
    let _within = runtime.enter();
    catga_fuzz::target!(4_000, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let bytes = hello(&mut choices);
        let (read, took) = allocated(|| Hello::read(&bytes));
        assert!(took.total <= 8 * bytes.len() + 1024, "{took:?} for {} bytes", bytes.len());
        let Ok(read) = read else { return };
        assert_eq!(Hello::read(&read.encode_to_vec()).as_ref(), Ok(&read));
        if read.negotiate(&with_secret(1)).is_ok() {
            assert!(!read.address.chars().any(char::is_control));
        }
        if let Ok(peer) = read.peer(&with_secret(1)) {
            assert_eq!(peer.name.as_str(), read.name);
            assert!(peer.id != 1);
        }
    });
}
