//! The transport over real sockets, which unlike in-memory streams support vectored and partial writes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host, TokioHost};
use catga_transport::{
    Address, LinkState, Peer, PeerTransport, Peers, Recipient, Secret, Serve, StoreId, Topic,
    TransportOptions,
};
use catga_vocabulary::NodeName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

struct Echo;

impl Serve for Echo {
    fn serve(
        &self,
        _: &Peer,
        _: Topic,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        Box::pin(std::future::ready(Ok(request)))
    }
}

async fn node(id: u64) -> (PeerTransport, Address) {
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    let any = "127.0.0.1:0".parse().expect("an address");
    let listener = host.listen(any).await.expect("a free port");
    let address: Address = listener.local_addr().expect("a listening socket").to_string().into();
    let me = Peer { name: NodeName::new(format!("n{id}")), id, store: StoreId(id.into()) };
    let mut options = TransportOptions::new("shop", me, Arc::clone(&address));
    options.upgrade = false;
    options.secret = Some(Secret::new("the secret of the shop").expect("long enough"));
    // The test machine may be busy.
    options.keepalive_timeout = Duration::from_secs(10);
    let transport = PeerTransport::new(Arc::clone(&host), options);
    transport.serve(Arc::new(Echo));
    let listening = transport.clone();
    drop(host.spawn("listen", Box::pin(async move { listening.listen(listener).await })));
    (transport, address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_of_all_lengths_and_a_shutdown_reach_the_peer_over_real_sockets() {
    let ((one, at_one), (two, at_two)) = (node(1).await, node(2).await);
    one.connect_to(std::slice::from_ref(&at_two));
    two.connect_to(std::slice::from_ref(&at_one));
    let topics = [Topic::Raft, Topic::Append, Topic::Application, Topic::Snapshot];
    let mut calls = Vec::new();
    for n in 0..400_usize {
        let (from, to) = if n % 2 == 0 { (&one, &at_two) } else { (&two, &at_one) };
        let chunks: Vec<_> = (0..n % 7).map(|m| Bytes::from(vec![m as u8; n * 131])).collect();
        let (to, expected) = (Recipient { address: Arc::clone(to), id: None }, chunks.concat());
        let call = from.call(&to, topics[n % 4], chunks, Duration::from_secs(60));
        calls.push(async move { assert!(call.await == Ok(expected.into()), "call {n}") });
    }
    futures_util::future::join_all(calls).await;
    let mut link = one.link(&at_two);
    two.shut_down().await;
    link.wait_for(|state| *state == LinkState::ShutDown).await.expect("an open transport");
}

/// Passes the bytes of one connection on to `target`, and returns what the dialler has sent.
async fn relay(listener: TcpListener, target: Address) -> Vec<u8> {
    let (dialler, _) = listener.accept().await.expect("a connection");
    let acceptor = TcpStream::connect(&*target).await.expect("it listens");
    let (mut from_dialler, mut to_dialler) = dialler.into_split();
    let (mut from_acceptor, mut to_acceptor) = acceptor.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_acceptor, &mut to_dialler).await });
    let mut seen = Vec::new();
    let mut passed = 0;
    while from_dialler.read_buf(&mut seen).await.is_ok_and(|length| length > 0) {
        let _ = to_acceptor.write_all(&seen[passed..]).await;
        passed = seen.len();
    }
    seen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_secret_no_request_crosses_the_network_as_text() {
    let (one, _) = node(1).await;
    let (_two, at_two) = node(2).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address: Address = listener.local_addr().expect("an address").to_string().into();
    let relayed = tokio::spawn(relay(listener, at_two));

    one.connect_to(std::slice::from_ref(&address));
    let order = Bytes::from("an order of Annabel Example; ".repeat(100));
    let to = Recipient { address, id: None };
    let call = one.call(&to, Topic::Application, vec![order.clone()], Duration::from_secs(60));
    assert!(call.await == Ok(order.clone()));
    one.shut_down().await;

    let seen = relayed.await.expect("the connection ends");
    assert!(seen.len() > order.len(), "the order has passed the relay");
    assert!(!String::from_utf8_lossy(&seen).contains("Annabel"));
}
