use std::sync::Arc;

use prost::Message;

use super::handshake::{run_handshake, secret, send};
use super::node::{context, options, test_peer};
use crate::connection::FramedStream;
use crate::context::TransportContext;
use crate::frame::FrameType;
use crate::handshake::{HandshakeError, MAGIC, handshake};
use crate::hello::Hello;
use crate::secret::ConnectionSide;
use crate::{Protocol, TransportOptions};

const GIVEN: &str = "the secret of the shop";
const OF_ANN: &str = "the local secret of ann";
const OF_BOB: &str = "the local secret of bob";

/// A node with a local secret.
fn of_user(id: u64, local: &str) -> TransportOptions {
    TransportOptions { local_secret: secret(local), ..options(id) }
}

/// A node whose build does not support local secrets.
fn old_build(id: u64) -> TransportOptions {
    TransportOptions { protocol: Protocol { major: 1, minor: 0 }, ..options(id) }
}

/// A node of a cluster with the members 1 to 3.
fn member(options: TransportOptions) -> TransportContext {
    let context = context(options);
    context.proofs.set_membership(Arc::new(|peer| (1..=3).any(|id| *peer == test_peer(id))));
    context
}

/// Connects `dialler` to `acceptor`. The error is the reason of a rejection.
async fn dial(dialler: &TransportContext, acceptor: &TransportContext) -> Result<(), String> {
    let (here, there) = tokio::io::duplex(64 << 10);
    let mut here = FramedStream::over(here);
    let mut there = FramedStream::over(there);
    let dial = handshake(dialler, &mut here, ConnectionSide::Dialler);
    let accept = handshake(acceptor, &mut there, ConnectionSide::Acceptor);
    let (dialled, accepted) = tokio::join!(dial, accept);
    match (dialled, accepted) {
        (Ok(dialled), Ok(accepted)) => {
            assert_eq!(
                (dialled.peer, accepted.peer),
                (acceptor.options.me.clone(), dialler.options.me.clone())
            );
            Ok(())
        }
        (Err(HandshakeError::Rejected(why)), _) => Err(why),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn only_nodes_of_the_same_user_connect_with_a_local_secret() {
    let result = run_handshake(of_user(1, OF_ANN), of_user(2, OF_ANN)).await;
    assert_eq!(result, (Ok(Protocol::CURRENT), "n1".to_owned()));
    let (dialled, accepted) = run_handshake(of_user(1, OF_ANN), of_user(2, OF_BOB)).await;
    assert_eq!(dialled, Err(format!("the peer rejects: {accepted}")));
    assert!(
        accepted.starts_with("node n1 does not know the secret of this node's user"),
        "{accepted}"
    );
    assert!(accepted.contains("CLUSTER_SECRET"), "{accepted}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_without_a_proof_is_rejected() {
    let given = TransportOptions { secret: secret(GIVEN), ..options(4) };
    for (client, expected) in [
        (given, "node n4 has a secret, and this node has none"),
        (options(4), "node n4 proves no secret"),
        (options(2), "node n2 proves no secret"),
        (old_build(2), "protocol 1.0 is too old"),
    ] {
        let client = context(client);
        let one = member(of_user(1, OF_ANN));
        let why = dial(&client, &one).await.expect_err("a rejection");
        assert!(why.starts_with(&format!("the peer rejects: {expected}")), "{why}");
        let why = dial(&one, &client).await.expect_err("a rejection");
        assert!(why.contains(expected) || why.contains("this node has one"), "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_with_the_oldest_protocol_connects() {
    let one = member(of_user(1, OF_ANN));
    let old = member(TransportOptions { protocol: Protocol::OLDEST, ..of_user(2, OF_ANN) });
    assert_eq!((dial(&one, &old).await, dial(&old, &one).await), (Ok(()), Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_secret_can_be_configured_on_one_member_after_the_other_but_new_nodes_need_it() {
    let given = |id| TransportOptions { secret: secret(GIVEN), ..of_user(id, OF_ANN) };
    let one = member(given(1));
    let two = member(of_user(2, OF_ANN));
    assert_eq!((dial(&one, &two).await, dial(&two, &one).await), (Ok(()), Ok(())));
    let new = member(of_user(4, OF_ANN));
    for result in [dial(&new, &one).await, dial(&one, &new).await] {
        let why = result.expect_err("the secret is missing");
        assert!(why.contains("set CLUSTER_SECRET to the same value on both"), "{why}");
    }
    assert_eq!(dial(&member(given(4)), &one).await, Ok(()));
    // If both nodes have a configured secret, the local one is not used.
    let other = TransportOptions { secret: secret("the secret of the shed"), ..of_user(3, OF_ANN) };
    let why = dial(&member(other), &one).await.expect_err("their secrets differ");
    assert!(why.contains("the secret of node n3 differs"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn the_store_id_is_sent_only_after_the_peer_has_proved_the_secret() {
    let one = member(of_user(1, OF_ANN));
    let (here, there) = tokio::io::duplex(64 << 10);
    let mut acceptor = FramedStream::over(here);
    let accept = handshake(&one, &mut acceptor, ConnectionSide::Acceptor);
    let ask = async {
        let mut framed = FramedStream::over(there);
        framed.send_magic(&MAGIC).await.expect("buffer space");
        assert_eq!(framed.reader.mismatch(&MAGIC).await.expect("its magic"), None);
        let hello = Hello::new(&context(of_user(4, OF_BOB)));
        send(&mut framed, FrameType::Hello, hello.encode_to_vec()).await;
        let hello = framed.reader.next().await.expect("its hello").payload;
        assert!(Hello::read(&hello).expect("a hello").store.is_empty());
        send(&mut framed, FrameType::Proof, vec![0; 32]).await;
        assert_eq!(
            framed.reader.next().await.expect("a rejection").header.kind,
            FrameType::Rejected
        );
    };
    let (accepted, ()) = tokio::join!(accept, ask);
    assert!(matches!(accepted, Err(HandshakeError::Rejected(_))), "{accepted:?}");
}
