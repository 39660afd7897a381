//! A release gives a route to a command with another name.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::axum::body::Body;
use catga::axum::http::Request;
use catga::axum::serve;
use catga::http::{Route, Routes, post};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Builder, DataDir};
use catga_tests::copy_dir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tower::ServiceExt;

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "pay")]
struct Pay {}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "settle")]
struct Settle {}

struct Older;

#[service]
impl Older {
    async fn pay(&self, _cmd: Pay, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }
}

struct Newer;

#[service]
impl Newer {
    async fn settle(&self, _cmd: Settle, _saga: &Saga) -> Answer<()> {
        Ok(())
    }
}

async fn start(dir: &Path, builder: Builder) -> Node {
    let data = DataDir::new(dir).segment_bytes(4096);
    builder.name("bank").data_dir(data).start().await.expect("it starts")
}

async fn status<M: Command<Reply = ()> + ToSchema>(node: &Node, route: Route<M>, key: &str) -> u16 {
    let router = Routes::new("Bank").route("/pay", route).into_router(node.clone());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it is bound");
    let server = tokio::spawn(serve(listener, router.expect("it is valid")).into_future());
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    let request = format!(
        "POST /pay HTTP/1.1\r\nHost: a\r\nConnection: close\r\nIdempotency-Key: {key}\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.expect("it is sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("a text");
    server.abort();
    response[9..12].parse().expect("a status")
}

/// Runs the newer release on the data of the older one, and rolls it back.
async fn check(written: &Path) {
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(written, dir.path());
    let node = start(dir.path(), Catga::builder().service(|_| Newer)).await;
    for (key, expected) in [("old", 409), ("new", 204), ("new", 204)] {
        assert_eq!(status(&node, post::<Settle>(), key).await, expected, "{key}");
    }
    node.shutdown().await;
    let node = start(dir.path(), Catga::builder().service(|_| Older)).await;
    for (key, expected) in [("old", 204), ("new", 409)] {
        assert_eq!(status(&node, post::<Pay>(), key).await, expected, "{key}");
    }
    let is_reported = || node.health().findings.iter().any(|it| it.code == "retry-ran-twice");
    assert!(!is_reported());
    // As if the retry had been admitted before this node knew of the first request.
    node.send(Pay {}).key("new").await.expect("paid");
    assert_eq!(status(&node, post::<Pay>(), "new").await, 204);
    assert!(is_reported());
    node.shutdown().await;
}

/// `GOLDEN_ROUTES=DIR` writes the directory.
#[tokio::test]
async fn a_retry_does_not_run_again_as_another_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN_ROUTES").map_or(dir.path().to_owned(), Into::into);
    let node = start(&path, Catga::builder().service(|_| Older)).await;
    assert_eq!(status(&node, post::<Pay>(), "old").await, 204);
    node.shutdown().await;
    check(&path).await;
    check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/routes")).await;
}

#[tokio::test]
async fn two_routers_of_a_node_share_no_keys() {
    let builder = Catga::builder().service(|_| Older).service(|_| Newer);
    let node = builder.start().await.expect("it starts");
    assert_eq!(status(&node, post::<Pay>(), "one").await, 204);
    assert_eq!(status(&node, post::<Settle>(), "one").await, 204);
}

/// Its saga tells that it has begun, and never answers.
struct Endless(Arc<Notify>);

#[service]
impl Endless {
    async fn pay(&self, _cmd: Pay, saga: &Saga) -> Answer<()> {
        let charge = || async {
            self.0.notify_one();
            Answer::<()>::Ok(())
        };
        saga.run("charge", charge).await?;
        saga.sleep(Duration::from_hours(1)).await;
        Ok(())
    }
}

#[tokio::test]
async fn a_route_is_known_although_its_first_client_got_no_response() {
    let (dir, begun) = (tempfile::tempdir().expect("a directory"), Arc::new(Notify::new()));
    let endless = Endless(begun.clone());
    let node = start(dir.path(), Catga::builder().service(|_| endless)).await;
    let router = Routes::new("Bank").route("/pay", post::<Pay>()).into_router(node.clone());
    let request = Request::post("/pay").header("Idempotency-Key", "old").body(Body::empty());
    tokio::select! {
        response = router.unwrap().oneshot(request.unwrap()) => panic!("{response:?}"),
        () = begun.notified() => {}
    }
    node.shutdown().await;
    let node = start(dir.path(), Catga::builder().service(|_| Newer)).await;
    assert_eq!(status(&node, post::<Settle>(), "old").await, 409);
}
