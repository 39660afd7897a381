//! A release gives a route to a command with another name.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::applications::{Export, Import, MemoryCalls};
use catga::axum::body::Body;
use catga::axum::extract::State;
use catga::axum::http::{HeaderMap, Request};
use catga::axum::{Router, routing};
use catga::http::{Route, Routes, post};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Builder, DataDir};
use catga_tests::{TestCluster, copy_dir};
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

/// As `Newer`, with a `Tx`.
struct Newest;

#[service]
impl Newest {
    async fn settle(&self, _cmd: Settle, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }
}

async fn start(dir: &Path, builder: Builder) -> Node {
    let data = DataDir::new(dir).segment_bytes(4096);
    builder.name("bank").data_dir(data).start().await.expect("it starts")
}

async fn status<M: Command<Reply = ()> + ToSchema>(node: &Node, route: Route<M>, key: &str) -> u16 {
    status_at(node, "/pay", route, key).await
}

async fn status_at<M>(node: &Node, path: &'static str, route: Route<M>, key: &str) -> u16
where
    M: Command<Reply = ()> + ToSchema,
{
    status_of(&router(node, Routes::new("Bank").route(path, route)), path, key).await
}

fn router(node: &Node, routes: Routes) -> Router {
    routes.into_router(node.clone()).expect("it is valid")
}

async fn status_of(router: &Router, path: &str, key: &str) -> u16 {
    let request = Request::post(path).header("Idempotency-Key", key).body(Body::empty());
    let response = router.clone().oneshot(request.expect("a request")).await;
    response.expect("a response").status().as_u16()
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

/// `GOLDEN_ROUTE_SCOPES=DIR` writes the directory.
#[tokio::test]
async fn a_retry_does_not_run_again_when_the_path_is_renamed_after_its_command() {
    let written = tempfile::tempdir().expect("a directory");
    let path =
        std::env::var_os("GOLDEN_ROUTE_SCOPES").map_or(written.path().to_owned(), Into::into);
    let node = start(&path, Catga::builder().service(|_| Older)).await;
    assert_eq!(status(&node, post::<Pay>(), "old").await, 204);
    node.shutdown().await;
    let node = start(&path, Catga::builder().service(|_| Newest)).await;
    assert_eq!(status(&node, post::<Settle>(), "old").await, 409);
    assert_eq!(status(&node, post::<Settle>(), "new").await, 204);
    node.shutdown().await;

    for written in [path, Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/route-scopes")] {
        let dir = tempfile::tempdir().expect("a directory");
        copy_dir(&written, dir.path());
        let node = start(dir.path(), Catga::builder().service(|_| Newest)).await;
        // The first key at a route records that route.
        assert_eq!(status_at(&node, "/settle", post::<Settle>(), "other").await, 204);
        let before = node.position();
        assert_eq!(status_at(&node, "/settle", post::<Settle>(), "new").await, 204);
        assert_eq!(node.position(), before);
        node.shutdown().await;
    }
}

/// `GOLDEN_ROUTE_SETS=DIR` writes the directory.
#[tokio::test]
async fn a_retry_does_not_run_again_when_its_path_and_its_command_change_together() {
    let written = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN_ROUTE_SETS").map_or(written.path().to_owned(), Into::into);
    let node = start(&path, Catga::builder().service(|_| Older)).await;
    assert_eq!(status(&node, post::<Pay>(), "old").await, 204);
    node.shutdown().await;

    for written in [path, Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/route-sets")] {
        let dir = tempfile::tempdir().expect("a directory");
        copy_dir(&written, dir.path());
        let node = start(dir.path(), Catga::builder().service(|_| Newer)).await;
        for (key, expected) in [("old", 409), ("new", 204), ("new", 204)] {
            assert_eq!(status_at(&node, "/settle", post::<Settle>(), key).await, expected, "{key}");
        }
        node.shutdown().await;

        let node = start(dir.path(), Catga::builder().service(|_| Older)).await;
        for (key, expected) in [("old", 204), ("new", 409)] {
            assert_eq!(status(&node, post::<Pay>(), key).await, expected, "{key}");
        }
        node.shutdown().await;
    }
}

#[test]
fn a_running_node_learns_of_the_command_that_replaces_its_own() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::on_server(&host, 1, 3);
        let older = cluster.start(0, Catga::builder().service(|_| Older)).await;
        assert_eq!(status(&older, post::<Pay>(), "old").await, 204);

        let newer = cluster.start(1, Catga::builder().service(|_| Newest)).await;
        assert_eq!(status_at(&newer, "/settle", post::<Settle>(), "new").await, 204);
        assert_eq!(status(&older, post::<Pay>(), "later").await, 204);
        assert_eq!(status(&older, post::<Pay>(), "new").await, 409);
    });
}

#[tokio::test]
async fn a_removed_route_keeps_its_keys_apart_from_those_of_a_route_that_was_served_beside_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(dir.path(), Catga::builder().service(|_| Older).service(|_| Newest)).await;
    let both = Routes::new("Bank").route("/pay", post::<Pay>()).route("/settle", post::<Settle>());
    assert_eq!(status_of(&router(&node, both), "/pay", "order-1").await, 204);
    node.shutdown().await;

    let node = start(dir.path(), Catga::builder().service(|_| Newest)).await;
    assert_eq!(status_at(&node, "/settle", post::<Settle>(), "order-1").await, 204);
}

#[tokio::test]
async fn two_programs_on_one_journal_share_no_keys() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(dir.path(), Catga::builder().service(|_| Older)).await;
    assert_eq!(status(&node, post::<Pay>(), "order-1").await, 204);
    node.shutdown().await;

    let node = start(dir.path(), Catga::builder().service(|_| Newest)).await;
    let other = router(&node, Routes::new("Clearing").route("/settle", post::<Settle>()));
    assert_eq!(status_of(&other, "/settle", "order-1").await, 204);
}

#[tokio::test]
async fn an_axum_handler_does_not_get_the_retry_of_the_route_that_it_replaces() {
    async fn by_hand(State(node): State<Node>, headers: HeaderMap) {
        let key = headers["Idempotency-Key"].to_str().expect("a text").to_owned();
        node.send(Settle {}).key(key).await.expect("it runs");
    }

    for is_saga in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let release = || {
            let builder = Catga::builder();
            if is_saga { builder.service(|_| Newer) } else { builder.service(|_| Newest) }
        };
        let of_ann = |routes: Routes| routes.principal(|_headers| Some("ann".to_owned()));
        let node = start(dir.path(), release()).await;
        let routes = Routes::new("Bank").route("/settle", post::<Settle>());
        assert_eq!(status_of(&router(&node, of_ann(routes)), "/settle", "old").await, 204);
        node.shutdown().await;

        let node = start(dir.path(), release()).await;
        let routes =
            || Routes::new("Bank").merge(Router::new().route("/settle", routing::post(by_hand)));
        let nested = Router::new().nest_service("/v1", router(&node, of_ann(routes())));
        for (key, expected) in [("old", 409), ("new", 200), ("new", 200)] {
            assert_eq!(status_of(&nested, "/v1/settle", key).await, expected, "{key}");
        }
        let of_bob = routes().principal(|_headers| Some("bob".to_owned()));
        assert_eq!(status_of(&router(&node, of_bob), "/settle", "old").await, 200);
        node.shutdown().await;
    }
}

contract! { Payments: Pay, Settle }

#[test]
fn a_retry_does_not_run_again_as_another_imported_command() {
    catga_testkit::run(1, async |host| {
        let calls = MemoryCalls::new();
        let export = Export::new().contract::<Payments>().caller("desk").over(calls.of("bank"));
        let bank = Catga::builder().service(|_| Older).service(|_| Newest).export(export);
        let _bank = bank.host(host.clone()).start().await.expect("it starts");
        let start_desk = async || {
            let import = Import::new("bank", calls.of("desk")).contract::<Payments>();
            let desk = Catga::builder().import(import).host(host.clone()).data_dir("/desk");
            desk.start().await.expect("it starts")
        };

        let desk = start_desk().await;
        assert_eq!(status(&desk, post::<Pay>(), "old").await, 204);
        desk.shutdown().await;
        let desk = start_desk().await;
        for (key, expected) in [("old", 409), ("new", 204), ("new", 204)] {
            assert_eq!(status(&desk, post::<Settle>(), key).await, expected, "{key}");
        }
        desk.shutdown().await;
        let desk = start_desk().await;
        for (key, expected) in [("old", 204), ("new", 409)] {
            assert_eq!(status(&desk, post::<Pay>(), key).await, expected, "{key}");
        }
    });
}

#[test]
fn two_releases_that_get_one_request_at_one_moment_run_it_once() {
    for (seed, is_saga) in [(1, false), (2, true), (3, false), (4, true)] {
        catga_testkit::run(seed, async move |host| {
            let cluster = TestCluster::on_server(&host, seed, 3);
            let builder = Catga::builder();
            let builder =
                if is_saga { builder.service(|_| Newer) } else { builder.service(|_| Newest) };
            // The first node leads, and only the leader runs sagas.
            let newer = cluster.start(0, builder).await;
            let older = cluster.start(1, Catga::builder().service(|_| Older)).await;
            // The first two requests also race to record the route.
            for key in ["a", "b", "c"] {
                let (paid, settled) = tokio::join!(
                    status(&older, post::<Pay>(), key),
                    status(&newer, post::<Settle>(), key)
                );
                assert_eq!([paid.min(settled), paid.max(settled)], [204, 409], "{key}");
            }
        });
    }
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
