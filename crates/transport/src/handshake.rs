//! Authenticates both ends of a stream before anything else is sent.
//!
//! Each end sends [`MAGIC`] first. Then the dialler sends its [hello](crate::hello), the acceptor its
//! hello, the dialler its proof that it knows the secret, and the acceptor its proof. A proof is empty
//! where [none is required](crate::required_proof). Instead of any of these, an end may send the reason
//! why it rejects the other.
//!
//! A proof covers the role of its sender and both hellos with their nonces. So replayed and reflected proofs are
//! invalid. The acceptor proves last, so that a client without the secret gets nothing to test guesses with. Its proof
//! includes the id of its data directory, which an unauthenticated client thus does not learn.
//!
//! Mutual [TLS](crate::tls), if configured, encrypts the stream between the upgrade and the handshake. A
//! hello is then accepted only if the certificate names the same node. Without certificates, nodes with a configured
//! secret [encrypt](crate::encryption) the stream after the handshake. The local secret serves only one machine, so its
//! connections stay plain.

use bytes::Bytes;
use catga_host::timeout;
use prost::Message;
use tokio::io::AsyncWriteExt;

use crate::TransportOptions;
use crate::batch::FrameBatch;
use crate::connection::{FramedStream, Permit};
use crate::context::TransportContext;
use crate::frame::{Frame, FrameType, Header, ReadError};
use crate::hello::{HELLO_MAX, Hello, PeerIdentity};
use crate::rejection_marks::SECRET_ADVICE;
use crate::required_proof::RequiredProof;
use crate::secret::{ConnectionSide, PROOF_BYTES, Secret};
use crate::tls::describe_error;

/// The first bytes of each direction. Not ASCII and with both line endings, unlike any text protocol.
pub(crate) const MAGIC: [u8; 8] = *b"\xcaTGA\r\n1\n";

/// The range of the first byte of a TLS record.
const TLS_FIRST: u8 = 0x14;
const TLS_LAST: u8 = 0x17;

const REASON_BYTES: usize = 1 << 10;

/// How much input of a rejected peer is read and discarded, so that the peer can read the reason.
const DISCARD_BYTES: usize = 64 << 10;

/// Why a handshake failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeError {
    /// One end rejected the other, for this reason.
    Rejected(String),
    /// The peer is shutting down.
    ShuttingDown,
    /// The stream failed.
    Failed(String),
}

/// Authenticates the peer, and returns the stream for the messages. This node has `role`. The caller sets the timeout.
pub(crate) async fn authenticate(
    context: &TransportContext,
    mut framed: FramedStream,
    role: ConnectionSide,
) -> Result<(PeerIdentity, FramedStream), HandshakeError> {
    let mut identity = handshake(context, &mut framed, role).await?;
    if let Some(key) = identity.link_key.take() {
        framed = key.encrypt(framed, role).await?;
    }
    Ok((identity, framed))
}

/// Exchanges the hellos and the proofs.
pub(crate) async fn handshake(
    context: &TransportContext,
    framed: &mut FramedStream,
    role: ConnectionSide,
) -> Result<PeerIdentity, HandshakeError> {
    let result = exchange(context, framed, role).await;
    if let Err(Abort::Reject(why)) = &result {
        reject(context, framed, why).await;
    }
    result.map_err(|abort| match abort {
        Abort::Reject(why) | Abort::RejectSilently(why) => HandshakeError::Rejected(why),
        Abort::RejectedByPeer(why) => HandshakeError::Rejected(format!("the peer rejects: {why}")),
        Abort::ShuttingDown => HandshakeError::ShuttingDown,
        Abort::Failed(why) => HandshakeError::Failed(why),
    })
}

/// Sends the peer the reason why it is rejected, and gives it time to read it.
pub(crate) async fn reject(context: &TransportContext, framed: &mut FramedStream, why: &str) {
    close(context, framed, FrameType::Rejected, encode_reason(why)).await;
}

/// Tells the peer, instead of a handshake, that this node is shutting down.
pub(crate) async fn send_shutdown(context: &TransportContext, framed: &mut FramedStream) {
    if framed.send_magic(&MAGIC).await.is_ok() {
        close(context, framed, FrameType::Shutdown, Bytes::new()).await;
    }
}

async fn close(
    context: &TransportContext,
    framed: &mut FramedStream,
    kind: FrameType,
    payload: Bytes,
) {
    if send(framed, kind, payload).await.is_ok() {
        // An error changes nothing: the stream is dropped next.
        let _ = framed.writer.shutdown().await;
        let discard = framed.reader.discard(DISCARD_BYTES);
        let _ = timeout(&*context.host, context.options.keepalive_timeout, discard).await;
    }
}

/// Encodes the payload of [`FrameType::Rejected`].
pub(crate) fn encode_reason(why: &str) -> Bytes {
    let end = why.floor_char_boundary(REASON_BYTES);
    Bytes::copy_from_slice(&why.as_bytes()[..end])
}

/// Decodes the payload of [`FrameType::Rejected`] for the log, without control characters.
pub(crate) fn decode_reason(payload: &[u8]) -> String {
    let text = String::from_utf8_lossy(&payload[..payload.len().min(REASON_BYTES)]);
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

enum Abort {
    /// This node rejects the peer and has to send it the reason.
    Reject(String),
    RejectedByPeer(String),
    /// One end rejects the other, and the stream can no longer carry the reason.
    RejectSilently(String),
    ShuttingDown,
    Failed(String),
}

async fn exchange(
    context: &TransportContext,
    framed: &mut FramedStream,
    role: ConnectionSide,
) -> Result<PeerIdentity, Abort> {
    framed.send_magic(&MAGIC).await.map_err(|error| Abort::Failed(error.to_string()))?;
    let mut hello = Hello::new(context);
    let mut ours = Bytes::from(hello.encode_to_vec());
    if ours.len() > HELLO_MAX {
        return Err(Abort::Reject(format!("this node's hello has {} bytes", ours.len())));
    }
    if role == ConnectionSide::Dialler {
        send(framed, FrameType::Hello, ours.clone()).await?;
    }
    match framed.reader.mismatch(&MAGIC).await.map_err(read_failed)? {
        None => {}
        Some([TLS_FIRST..=TLS_LAST, ..]) => {
            let why = "the peer uses TLS, which is not configured on this node";
            return Err(Abort::Reject(why.to_owned()));
        }
        Some(_) => {
            return Err(Abort::Reject("the peer does not use the protocol of Catga".to_owned()));
        }
    }
    let theirs = receive(framed, FrameType::Hello).await?;
    let options = &context.options;
    let mut peer_hello = Hello::read(&theirs).map_err(Abort::Reject)?;
    let (protocol, proof) = peer_hello.negotiate(options).map_err(Abort::Reject)?;
    verify_certificate(context, framed, &peer_hello.name)?;
    let secret = options.secret_for(proof);
    let store_in_proof = secret.is_some();
    let peer_of = |hello: &Hello| {
        let peer = hello.peer(options)?;
        proof.authorize(&peer, &context.proofs).map(|()| peer)
    };
    let peer = match role {
        ConnectionSide::Dialler => {
            if !store_in_proof {
                peer_of(&peer_hello).map_err(Abort::Reject)?;
            }
            let transcript = transcript(&ours, &theirs);
            let own_proof = secret.map_or_else(Vec::new, |secret| secret.prove(role, &transcript));
            send(framed, FrameType::Proof, own_proof.into()).await?;
            let mut received = receive(framed, FrameType::Proof).await?;
            let store = received.split_off(received.len().min(PROOF_BYTES));
            let transcript = [&transcript, &*store].concat();
            verify_proof(secret, proof, &peer_hello, (role, &transcript), &received)?;
            if store_in_proof {
                peer_hello.store = store;
            }
            peer_of(&peer_hello).map_err(Abort::Reject)?
        }
        ConnectionSide::Acceptor => {
            let peer = peer_of(&peer_hello).map_err(Abort::Reject)?;
            let mut store = Bytes::new();
            if store_in_proof {
                store = std::mem::take(&mut hello.store);
                ours = hello.encode_to_vec().into();
            }
            send(framed, FrameType::Hello, ours.clone()).await?;
            let transcript = transcript(&theirs, &ours);
            let received = receive(framed, FrameType::Proof).await?;
            verify_proof(secret, proof, &peer_hello, (role, &transcript), &received)?;
            let transcript = [&transcript, &*store].concat();
            let own_proof = secret.map_or_else(Vec::new, |secret| secret.prove(role, &transcript));
            send(framed, FrameType::Proof, [own_proof, store.into()].concat().into()).await?;
            peer
        }
    };
    let mut link_key = None;
    if proof == RequiredProof::Secret && options.tls.is_none() {
        let both_hellos = match role {
            ConnectionSide::Dialler => transcript(&ours, &theirs),
            ConnectionSide::Acceptor => transcript(&theirs, &ours),
        };
        link_key = secret.map(|secret| secret.link_key(&both_hellos));
    }
    Ok(peer_hello.accepted(peer, protocol, link_key))
}

/// Verifies the proof that the sender of `hello` has given for `transcript`. `role` is this node's
/// side of the connection.
fn verify_proof(
    secret: Option<&Secret>,
    required: RequiredProof,
    hello: &Hello,
    (role, transcript): (ConnectionSide, &[u8]),
    received: &[u8],
) -> Result<(), Abort> {
    let is_valid = |secret: &Secret| secret.verify(role.other(), transcript, received);
    if secret.is_none_or(is_valid) {
        return Ok(());
    }
    let name = &hello.name;
    Err(Abort::Reject(match required {
        RequiredProof::LocalSecret | RequiredProof::LocalInsteadOfSecret { .. } => format!(
            "node {name} does not know the secret of this node's user: run both as one user with one home, or \
             {SECRET_ADVICE}"
        ),
        _ => {
            format!("the secret of node {name} differs: {SECRET_ADVICE}")
        }
    }))
}

/// Checks that the peer's certificate, if TLS is configured, names the node `name` of its hello.
fn verify_certificate(
    context: &TransportContext,
    framed: &FramedStream,
    name: &str,
) -> Result<(), Abort> {
    let TransportOptions { tls, cluster, .. } = &context.options;
    let verified = match (tls, &framed.certificate) {
        (None, _) => return Ok(()),
        (Some(_), Some(names)) => names.verify(cluster, name),
        (Some(_), None) => Err("it is missing".to_owned()),
    };
    verified.map_err(|why| Abort::Reject(format!("the certificate of node {name}: {why}")))
}

/// Joins both hellos, with a length so that no other pair gives the same bytes.
fn transcript(dialler: &[u8], acceptor: &[u8]) -> Vec<u8> {
    let length = (dialler.len() as u64).to_le_bytes();
    [&length, dialler, acceptor].concat()
}

async fn send(framed: &mut FramedStream, kind: FrameType, payload: Bytes) -> Result<(), Abort> {
    let mut batch = FrameBatch::<Permit>::new();
    batch.push(&Header::control(kind, 0), vec![payload]);
    let written = batch.write(&mut framed.writer, |_| ()).await;
    written.map_err(|error| Abort::Failed(error.to_string()))
}

async fn receive(framed: &mut FramedStream, expected: FrameType) -> Result<Bytes, Abort> {
    let frame = framed.reader.next_within(HELLO_MAX).await.map_err(read_failed)?;
    let Frame { header, payload } = frame;
    match header.kind {
        FrameType::Rejected => Err(Abort::RejectedByPeer(decode_reason(&payload))),
        FrameType::Shutdown => Err(Abort::ShuttingDown),
        kind if kind == expected => Ok(payload),
        kind => Err(Abort::Reject(format!("expected a {expected:?} frame, received {kind:?}"))),
    }
}

fn read_failed(error: ReadError) -> Abort {
    // In TLS 1.3, the acceptor may reject the dialler after the dialler's part of TLS is complete.
    if let ReadError::Stream(stream) = &error
        && let Some(why) = describe_error(stream)
    {
        return Abort::RejectSilently(why);
    }
    match error {
        ReadError::Ended | ReadError::Truncated | ReadError::Stream(_) => {
            Abort::Failed(format!("during the handshake: {error}"))
        }
        ReadError::Length { .. } | ReadError::Header | ReadError::Checksum => {
            Abort::Reject(error.to_string())
        }
    }
}
