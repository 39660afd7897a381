//! The server on real sockets: serving, limits and draining.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use catga::{Limits, Node, OnDisk};
use catga_http::{Routes, ServeError, Server};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::client::WAIT;
use crate::order_routes::{CreateOrder, Gate, Item, builder, node, routes};
use crate::stream::{answer, rest};

/// A running server, and how to stop it.
pub(crate) struct Serving {
    node: Node,
    gate: Arc<Gate>,
    pub(crate) port: u16,
    stop: Arc<Notify>,
    ended: JoinHandle<Result<(), ServeError>>,
}

pub(crate) async fn serve(limits: Limits, with: impl FnOnce(Server) -> Server) -> Serving {
    let (node, gate) = node(limits).await;
    serve_routes(node, gate, routes(), with).await
}

pub(crate) async fn serve_routes(
    node: Node,
    gate: Arc<Gate>,
    routes: Routes,
    with: impl FnOnce(Server) -> Server,
) -> Serving {
    let stop = Arc::new(Notify::new());
    let stopped = stop.clone();
    let server = Server::new(node.clone(), routes)
        .listen(SocketAddr::from(([127, 0, 0, 1], 0)))
        .grace(Duration::ZERO)
        .drain_on(async move { stopped.notified().await });
    let ended = tokio::spawn(with(server).run());
    WAIT.until("serving", || node.endpoint().is_some()).await;
    let endpoint = node.endpoint().expect("it serves");
    let port = endpoint.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("a port");
    Serving { node, gate, port, stop, ended }
}

impl Serving {
    async fn connect(&self) -> TcpStream {
        TcpStream::connect(("127.0.0.1", self.port)).await.expect("it listens")
    }

    /// Opens a connection and sends `bytes`.
    pub(crate) async fn say(&self, bytes: &str) -> TcpStream {
        let mut stream = self.connect().await;
        stream.write_all(bytes.as_bytes()).await.expect("it takes bytes");
        stream
    }

    /// Sends a request line such as `GET /livez` and `headers`, without a body. Returns the whole response.
    pub(crate) async fn ask(&self, line: &str, headers: &str) -> String {
        let head = format!("{line} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{headers}\r\n");
        rest(&mut self.say(&head).await).await
    }

    /// Asks the server to stop.
    pub(crate) fn stop(&self) {
        self.stop.notify_one();
    }
}

#[tokio::test]
async fn draining_closes_idle_connections_and_the_port() {
    let serving = serve(Limits::default(), |server| server).await;
    let mut stream = serving.connect().await;
    for _ in 0..2 {
        stream.write_all(b"GET /readyz HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("it takes bytes");
        assert!(answer(&mut stream).await.starts_with("HTTP/1.1 200 OK"));
    }
    serving.stop.notify_one();
    assert_eq!(rest(&mut stream).await, "", "the idle connection is closed");
    serving.ended.await.expect("no panic").expect("it ends well");
    assert!(!serving.node.is_running());
    let refused = TcpStream::connect(("127.0.0.1", serving.port)).await;
    assert!(refused.is_err(), "the port is closed");
}

#[tokio::test]
async fn health_is_degraded_near_the_limit_of_connections() {
    let serving = serve(Limits::default(), |server| server.connections_max(5)).await;
    let mut open = Vec::new();
    for _ in 0..4 {
        assert!(serving.node.health().degraded.is_empty(), "{:?}", serving.node.health());
        let mut stream = serving.connect().await;
        stream.write_all(b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("it takes bytes");
        answer(&mut stream).await;
        open.push(stream);
    }
    let degraded = serving.node.health().degraded;
    assert!(degraded[0].starts_with("connections: 4 of 5"), "{degraded:?}");
}

/// Clients are answered and asked to close their connection, up to the end of the backlog.
#[tokio::test]
async fn draining_loses_no_request() {
    let grace = Duration::from_millis(300);
    let serving = serve(Limits::default(), |server| server.grace(grace)).await;
    let mut kept = serving.connect().await;
    let mut ask = async || {
        kept.write_all(b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("it takes bytes");
        answer(&mut kept).await
    };
    assert!(!ask().await.contains("connection: close"));
    // Only this test advances the clock: a paused one does not jump while a blocking task runs.
    let (held, release) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || release.recv());
    tokio::time::pause();
    let tick = || tokio::time::advance(Duration::from_millis(2));
    serving.stop.notify_one();
    while !ask().await.contains("connection: close") {}
    // New connections, each of which sends its request a little later.
    let mut clients = Vec::new();
    loop {
        let Ok(mut stream) = TcpStream::connect(("127.0.0.1", serving.port)).await else { break };
        clients.push(tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(5)).await;
            stream
                .write_all(b"GET /customers/7/orders HTTP/1.1\r\nhost: x\r\n\r\n")
                .await
                .expect("it is there");
            rest(&mut stream).await
        }));
        // The server empties its backlog. No listener can close without losing a client of that very moment.
        for _ in 0..8 {
            tokio::task::yield_now().await;
        }
        tick().await;
    }
    // The last clients send their requests.
    for _ in 0..20 {
        tick().await;
    }
    tokio::time::resume();
    drop(held);
    assert!(clients.len() > 20, "{}", clients.len());
    let mut seen = std::collections::BTreeMap::new();
    for client in clients {
        let answer = client.await.expect("no panic");
        let status = answer.split(' ').nth(1).unwrap_or_default().to_owned();
        assert!(answer.contains("connection: close") && answer.ends_with('}'), "{answer:?}");
        *seen.entry(status).or_insert(0) += 1;
    }
    // Served at first, then rejected.
    assert!(seen.len() == 2 && seen["200"] > 5 && seen["503"] > 5, "{seen:?}");
    serving.ended.await.expect("no panic").expect("it ends well");
}

#[tokio::test]
async fn draining_finishes_current_requests() {
    let serving = serve(Limits::default(), |server| server).await;
    let mut stream =
        serving.say("POST /probe/wait HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n").await;
    serving.gate.entered.notified().await;
    let mut other = serving.say("GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await;
    answer(&mut other).await;
    serving.stop.notify_one();
    assert_eq!(rest(&mut other).await, "", "idle connections are closed first");
    serving.gate.released.notify_one();
    let got = rest(&mut stream).await;
    assert!(got.starts_with("HTTP/1.1 200 OK") && got.ends_with("\"released\""), "{got}");
    serving.ended.await.expect("no panic").expect("it ends well");
}

/// The process ends when the server returns, and with it each response that is not written yet.
#[tokio::test]
async fn a_failed_node_answers_its_current_requests_before_the_server_returns() {
    for is_draining in [false, true] {
        let (dir, gate) = (tempfile::tempdir().expect("a directory"), Arc::<Gate>::default());
        let on_disk = builder(Limits::default(), gate.clone()).data_dir(dir.path());
        let node = on_disk.start().await.expect("a new directory");
        let long_grace = |server: Server| server.grace(Duration::from_secs(3600));
        let serving = serve_routes(node.clone(), gate, routes(), long_grace).await;
        let head = "POST /probe/wait HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\n\
                    content-length: 2\r\nexpect: 100-continue\r\n\r\n";
        let mut stream = serving.say(head).await;
        let mut begun = [0; "HTTP/1.1 100 Continue\r\n\r\n".len()];
        stream.read_exact(&mut begun).await.expect("the handler reads the body");
        if is_draining {
            serving.stop();
        }

        dir.close().expect("the data is removed");
        let items = || vec![Item { product_id: "tea".into(), quantity: 1 }];
        let order = || CreateOrder { customer_id: "ann".into(), items: items() };
        WAIT.until_async("the node fails", async || node.send(order()).await.is_err()).await;
        let is_closed = || std::net::TcpStream::connect(("127.0.0.1", serving.port)).is_err();
        WAIT.until("the port is closed", is_closed).await;
        assert!(!serving.ended.is_finished(), "the server has returned before its response");

        serving.gate.released.notify_one();
        stream.write_all(b"{}").await.expect("it takes bytes");
        let got = rest(&mut stream).await;
        assert!(got.starts_with("HTTP/1.1 200 OK") && got.ends_with("\"released\""), "{got}");
        let ended = serving.ended.await.expect("no panic");
        assert!(matches!(ended, Err(ServeError::Node(_))), "{ended:?}");
        assert!(!node.is_running());
    }
}

#[tokio::test]
async fn a_draining_server_is_not_ready_and_still_serves_during_the_grace() {
    let serving = serve(Limits::default(), |server| server.grace(Duration::from_secs(3600))).await;
    serving.stop.notify_one();
    let ask = async |path: &str| serving.ask(&format!("GET {path}"), "").await;
    let mut ready = ask("/readyz").await;
    while ready.starts_with("HTTP/1.1 200") {
        ready = ask("/readyz").await;
    }
    assert!(ready.starts_with("HTTP/1.1 503") && ready.contains("the node is draining"), "{ready}");
    assert!(ask("/cluster/status").await.contains(r#""status":"draining""#));
    assert!(ask("/livez").await.starts_with("HTTP/1.1 200"));
    assert!(ask("/customers/7/orders").await.starts_with("HTTP/1.1 200"), "the node still serves");
    serving.ended.abort();
}

#[tokio::test]
async fn draining_has_a_time_limit() {
    let mut limits = Limits::default();
    limits.drain_wait = Duration::from_millis(20);
    let serving = serve(limits, |server| server).await;
    let _stream =
        serving.say("POST /orders HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\n").await;
    serving.stop.notify_one();
    serving.ended.await.expect("no panic").expect("it ends without the incomplete request");
}

#[tokio::test]
async fn a_port_in_use_is_reported_with_what_to_do() {
    let serving = serve(Limits::default(), |server| server).await;
    let (node, _) = node(Limits::default()).await;
    let address = SocketAddr::from(([127, 0, 0, 1], serving.port));
    let error = Server::new(node, routes()).listen(address).run().await.expect_err("it is taken");
    assert_eq!(
        error.to_string(),
        format!(
            "cannot listen on {address}: another program listens there; stop it, or choose \
             another port with the environment variable PORT"
        )
    );
}

#[tokio::test]
async fn a_client_that_does_not_complete_its_head_is_disconnected() {
    let serve_short = |server: Server| server.header_wait(Duration::from_millis(50));
    let serving = serve(Limits::default(), serve_short).await;
    let mut stream = serving.say("GET /livez HTTP/1.1\r\nhost:").await;
    let got = rest(&mut stream).await;
    assert!(got.is_empty() || got.starts_with("HTTP/1.1 408"), "{got}");
}

#[tokio::test]
async fn an_idle_client_is_disconnected() {
    let serve_short = |server: Server| server.header_wait(Duration::from_millis(50));
    let serving = serve(Limits::default(), serve_short).await;
    let mut stream = serving.say("GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await;
    assert!(answer(&mut stream).await.starts_with("HTTP/1.1 200 OK"));
    assert_eq!(rest(&mut stream).await, "");
}

#[tokio::test]
async fn above_the_limit_of_connections_only_probes_are_served() {
    let serving = serve(Limits::default(), |server| server.connections_max(2)).await;
    let livez = "GET /livez HTTP/1.1\r\nhost: x\r\n\r\n";
    let mut kept = [serving.say(livez).await, serving.say(livez).await];
    for stream in &mut kept {
        assert!(answer(stream).await.starts_with("HTTP/1.1 200 OK"));
    }
    let order = "GET /customers/7/orders HTTP/1.1\r\nhost: x\r\n\r\n";
    let got = rest(&mut serving.say(order).await).await;
    assert!(got.starts_with("HTTP/1.1 503") && got.contains("limit of connections"), "{got}");
    let got = rest(&mut serving.say(livez).await).await;
    assert!(got.starts_with("HTTP/1.1 200"), "{got}");
    // Connections without a request are evicted.
    let mut spare = Vec::new();
    for _ in 0..200 {
        spare.push(serving.connect().await);
    }
    let got = rest(&mut serving.say(livez).await).await;
    assert!(got.starts_with("HTTP/1.1 200"), "{got}");
    drop(spare);
    kept[0].write_all(order.as_bytes()).await.expect("it is open");
    assert!(answer(&mut kept[0]).await.starts_with("HTTP/1.1 200"));
    drop(kept);
    let mut got = String::new();
    while !got.starts_with("HTTP/1.1 200") {
        let mut stream = serving.say(order).await;
        stream.shutdown().await.expect("it is open");
        got = rest(&mut stream).await;
    }
}

#[tokio::test]
async fn a_body_that_does_not_arrive_is_408() {
    let serve_short = |server: Server| server.body_wait(Duration::from_millis(50));
    let serving = serve(Limits::default(), serve_short).await;
    let head = "POST /orders HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\n\
                content-length: 100\r\n\r\n{";
    let got = rest(&mut serving.say(head).await).await;
    assert!(got.starts_with("HTTP/1.1 408") && got.contains("body-too-slow"), "{got}");
}

#[tokio::test]
async fn a_head_that_is_not_http_is_400_without_a_body() {
    let serving = serve(Limits::default(), |server| server).await;
    let head = "GET /livez HTTP/1.1\r\nhost: x\r\n: nameless\r\n\r\n";
    let got = rest(&mut serving.say(head).await).await;
    assert!(got.starts_with("HTTP/1.1 400") && got.ends_with("\r\n\r\n"), "{got}");
}

#[tokio::test]
async fn beyond_loopback_a_server_needs_callers_or_public_routes() {
    let run = async |settings: &str, routes: Routes| {
        let node = crate::configuration::configured(settings).start().await.expect("it starts");
        let server = Server::new(node, routes).listen(([0, 0, 0, 0], 0).into());
        server.grace(Duration::ZERO).drain_on(async {}).run().await
    };
    let none = || Routes::new("Store");
    let me = || none().route("/me", catga_http::get::<crate::store::WhoAmI>());
    let own = axum::Router::new().route("/report", axum::routing::get("all orders"));
    for open in [me(), me().principal(|_| None), none().merge(own), none()] {
        let error = run("", open).await.expect_err("each client could call").to_string();
        assert!(error.contains("add `Routes::public`, or set HTTP_PUBLIC=true"), "{error}");
    }
    for (settings, routes) in [
        ("", me().public()),
        ("http.public = true", me()),
        ("", me().callers(crate::store::by_header)),
    ] {
        run(settings, routes).await.expect("it serves");
    }

    let config = catga::Config::loader().text("http.bind = '0.0.0.0'").load().expect("valid");
    assert!(me().check_settings(config.variables()).is_err(), "it is known before the start");
}
