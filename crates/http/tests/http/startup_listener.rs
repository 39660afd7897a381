//! The port of a node, from its start to its shutdown.

use std::net::SocketAddr;
use std::time::Duration;

use catga::Limits;
use catga_http::{ServeError, Server};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::app::TestApp;
use crate::client::WAIT;
use crate::http2::Http2;
use crate::order_routes::{node, routes};
use crate::peers::{PeerConnection, StartingNode};
use crate::reads::STREAM;
use crate::stream::{answer, body, rest};

/// Sends a request without a body and returns the whole response.
async fn ask(address: SocketAddr, line: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    let head = format!("{line} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).await.expect("it takes bytes");
    rest(&mut stream).await
}

/// Serves `node`. Returns how to stop the server, and its result.
async fn serve(
    node: &catga::Node,
    with: impl FnOnce(Server) -> Server,
) -> (oneshot::Sender<()>, JoinHandle<Result<(), ServeError>>) {
    let (stop, stopped) = oneshot::channel();
    let server = Server::new(node.clone(), routes()).grace(Duration::ZERO);
    let server = server.drain_on(async { stopped.await.expect("the test says so") });
    let ended = tokio::spawn(with(server).run());
    WAIT.until("serving", || node.endpoint().is_some()).await;
    (stop, ended)
}

fn endpoint_of(node: &catga::Node) -> SocketAddr {
    let endpoint = node.endpoint().expect("it serves");
    let (_, port) = endpoint.rsplit_once(':').expect("a port");
    ([127, 0, 0, 1], port.parse().expect("a number")).into()
}

async fn is_closed(address: SocketAddr) -> bool {
    TcpStream::connect(address).await.is_err()
}

#[tokio::test]
async fn a_starting_node_is_alive_and_serves_only_peers() {
    let starting = StartingNode::begin().await;
    let at = starting.address;
    let live = ask(at, "GET /livez").await;
    assert!(live.starts_with("HTTP/1.1 200 "), "{live}");
    assert_eq!(body(&live), json!({"status": "Healthy", "reasons": []}));
    for probe in ["GET /readyz", "GET /startupz", "GET /health"] {
        let got = ask(at, probe).await;
        assert!(got.starts_with("HTTP/1.1 503 "), "{probe}: {got}");
        let unhealthy = json!({"status": "Unhealthy", "reasons": ["the node is starting"]});
        assert_eq!(body(&got), unhealthy, "{probe}");
    }
    for line in ["POST /orders", "GET /cluster/status", "POST /readyz", "POST /catga/peer"] {
        let got = ask(at, line).await;
        assert!(got.starts_with("HTTP/1.1 503 "), "{line}: {got}");
        assert!(got.contains("content-type: application/problem+json\r\n"), "{line}: {got}");
        assert!(got.contains("retry-after: 1\r\n"), "{line}: {got}");
        let problem = body(&got);
        assert_eq!(problem["code"], "starting", "{line}");
        assert_eq!(problem["outcome"], "not-executed", "{line}");
        assert_eq!(problem["retryable"], true, "{line}");
        assert_eq!(problem["traceId"].as_str().map(str::len), Some(32), "{line}");
    }
    let got = ask(at, "GET /catga/peer").await;
    assert!(got.starts_with("HTTP/1.1 426 ") && got.contains("upgrade: catga/1\r\n"), "{got}");
    PeerConnection::open(at).await;
}

#[tokio::test]
async fn a_starting_node_sends_clients_of_http2_away_and_keeps_an_event_source_trying() {
    let starting = StartingNode::begin().await;
    let page = ("origin", "https://shop.example");
    for (headers, status) in [(&[page][..], 503), (&[STREAM, page], 200)] {
        let stream = TcpStream::connect(starting.address).await.expect("it listens");
        let client = Http2::open(stream).await;
        let response = client.send("GET /orders", headers, "").await;
        assert_eq!(response.status(), status);
        assert_eq!(response.headers().contains_key("access-control-allow-origin"), status == 200);
        client.wait_until_closed().await;
    }
}

#[tokio::test]
async fn the_metrics_of_a_starting_node_say_that_it_has_no_leader() {
    let starting = StartingNode::begin().await;
    let page = ask(starting.address, "GET /metrics").await;
    assert!(page.starts_with("HTTP/1.1 200 ") && page.contains("\ncatga_has_leader 0\n"), "{page}");
}

#[tokio::test]
async fn early_peer_connections_last_until_the_node_has_handed_over() {
    let starting = StartingNode::begin().await;
    let at = starting.address;
    let mut early = PeerConnection::open(at).await;
    let mut kept = TcpStream::connect(at).await.expect("it listens");
    kept.write_all(b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("it takes bytes");
    assert!(rest(&mut kept).await.contains("connection: close"), "the server takes over later");
    let mut fresh = TcpStream::connect(at).await.expect("it listens");
    let (node, peers) = starting.finish().await;
    assert!(ask(at, "GET /readyz").await.contains("the node is starting"), "no server runs yet");

    let (stop, ended) = serve(&node, |server| server).await;
    assert_eq!(endpoint_of(&node), at, "the port is the same");
    fresh.write_all(b"GET /readyz HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("it takes bytes");
    assert!(
        rest(&mut fresh).await.contains("the node is starting"),
        "earlier clients are answered"
    );
    assert!(ask(at, "GET /readyz").await.starts_with("HTTP/1.1 200 "));
    assert!(ask(at, "GET /customers/7/orders").await.starts_with("HTTP/1.1 200 "));
    early.check_echo().await;
    let mut late = PeerConnection::open(at).await;

    stop.send(()).expect("it serves");
    let handing_over = peers.hand_over.entered.notified();
    let in_time = tokio::time::timeout(Duration::from_secs(10), handing_over).await;
    in_time.expect("draining does not wait for peer connections");
    assert!(is_closed(at).await, "it takes no more requests");
    early.check_echo().await;
    late.check_echo().await;
    peers.hand_over.released.notify_one();
    ended.await.expect("no panic").expect("it ends well");
}

#[tokio::test]
async fn a_server_on_another_address_leaves_the_startup_listener_to_peers() {
    let starting = StartingNode::begin().await;
    let at = starting.address;
    let (node, peers) = starting.finish().await;
    let (stop, ended) = serve(&node, |server| server.listen(([127, 0, 0, 1], 0).into())).await;
    assert_ne!(endpoint_of(&node), at);
    assert!(ask(endpoint_of(&node), "GET /readyz").await.starts_with("HTTP/1.1 200 "));
    PeerConnection::open(endpoint_of(&node)).await;
    let mut peer = PeerConnection::open(at).await;
    stop.send(()).expect("it serves");
    peers.hand_over.entered.notified().await;
    peer.check_echo().await;
    PeerConnection::open(at).await;
    peers.hand_over.released.notify_one();
    ended.await.expect("no panic").expect("it ends well");
    assert!(is_closed(at).await);
}

#[tokio::test]
async fn peers_connect_even_at_the_limit_of_connections() {
    let (node, _peers) = StartingNode::begin().await.finish().await;
    let (_stop, _ended) = serve(&node, |server| server.connections_max(1)).await;
    let at = endpoint_of(&node);
    // Peer connections do not count.
    let mut early = PeerConnection::open(at).await;
    let mut kept = TcpStream::connect(at).await.expect("it listens");
    kept.write_all(b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("it takes bytes");
    assert!(answer(&mut kept).await.starts_with("HTTP/1.1 200 "));
    assert!(ask(at, "GET /customers/7/orders").await.starts_with("HTTP/1.1 503 "));
    let mut late = PeerConnection::open(at).await;
    early.check_echo().await;
    late.check_echo().await;
}

#[tokio::test]
async fn a_server_on_the_same_address_takes_the_startup_listener_over() {
    let starting = StartingNode::begin().await;
    let at = starting.address;
    let (node, _peers) = starting.finish().await;
    let (_stop, _ended) = serve(&node, |server| server.listen(at)).await;
    assert_eq!(endpoint_of(&node), at);
    assert!(ask(at, "GET /readyz").await.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn peer_connections_do_not_keep_a_dropped_node_alive() {
    let starting = StartingNode::begin().await;
    let at = starting.address;
    let mut early = PeerConnection::open(at).await;
    let (node, _peers) = starting.finish().await;
    let (_stop, ended) = serve(&node, |server| server.listen(([127, 0, 0, 1], 0).into())).await;
    let mut late = PeerConnection::open(endpoint_of(&node)).await;
    ended.abort();
    drop(node);
    let closed = async {
        while !is_closed(at).await {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), closed).await.expect("the node is dropped");
    early.check_echo().await;
    late.check_echo().await;
}

const UPGRADE: [(&str, &str); 2] = [("connection", "upgrade"), ("upgrade", "catga/1")];

#[tokio::test]
async fn a_node_without_peers_has_no_route_for_them() {
    let (node, _) = node(Limits::default()).await;
    let got = TestApp::new(node, routes()).send("GET /catga/peer", &UPGRADE, "").await;
    assert_eq!((got.status.as_u16(), &got.json()["code"]), (404, &json!("no-route")));
}

#[tokio::test]
async fn a_request_without_the_upgrade_is_426() {
    let (node, _peers) = StartingNode::begin().await.finish().await;
    let shop = TestApp::new(node, routes());
    let other = [("connection", "upgrade"), ("upgrade", "websocket")];
    // The last request is valid, but there is no connection to upgrade.
    for headers in [&[][..], &UPGRADE[1..], &other, &UPGRADE] {
        let got = shop.send("GET /catga/peer", headers, "").await;
        assert_eq!((got.status.as_u16(), &got.json()["code"]), (426, &json!("upgrade-required")));
        assert_eq!(got.header("upgrade"), Some("catga/1"));
        assert_eq!(got.header("connection"), Some("upgrade"));
        assert_eq!(got.header("content-type"), Some("application/problem+json"));
    }
    for page in ["GET /openapi.json", "GET /metrics"] {
        let got = String::from_utf8(shop.send(page, &[], "").await.body).expect("a text");
        assert!(got.contains("orders") && !got.contains("/catga/peer"), "{page}: {got}");
    }
}
