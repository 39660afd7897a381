//! Live queries and long polls at a node whose own journal stays idle.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use catga::applications::{Export, Import, ImportHandle, MemoryCalls, Shards};
use catga::prelude::*;
use catga_http::{Routes, get};
use http_body_util::BodyExt;
use tokio::time::{sleep, timeout};
use tower::ServiceExt;
use utoipa::ToSchema;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Query, Serialize, Deserialize, ToSchema)]
#[query(name = "wallet.balance", reply = u64)]
struct Balance {}

/// Its handler asks all shards.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "wallet.total", reply = u64)]
struct Total {}

#[derive(Clone, Query, Serialize, Deserialize)]
#[query(name = "wallet.part", reply = u64)]
struct Part;

contract! { WalletsApi: Balance, Part }

/// The cents of a shard, and how often they were read.
#[derive(Default)]
struct Wallet {
    cents: AtomicU64,
    reads: AtomicU64,
}

struct Wallets(Arc<Wallet>);

#[service]
impl Wallets {
    async fn balance(&self, _query: Balance) -> Answer<u64> {
        self.0.reads.fetch_add(1, Ordering::Relaxed);
        Ok(self.0.cents.load(Ordering::Relaxed))
    }

    async fn part(&self, _query: Part) -> Answer<u64> {
        Ok(self.0.cents.load(Ordering::Relaxed))
    }
}

struct Totals(ImportHandle);

#[service]
impl Totals {
    async fn total(&self, _query: Total) -> Answer<u64> {
        let all = self.0.ask_all(Part, SECOND).await?;
        Ok(all.replies.iter().map(|(_, cents)| cents).sum())
    }
}

fn routes() -> Routes {
    Routes::new("Wallets").route("/balance", get::<Balance>().live())
}

async fn request(router: &Router, path: &str, headers: &[(&str, &str)]) -> Response {
    let mut request = Request::get(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    router.clone().oneshot(request.body(Body::empty()).expect("valid")).await.expect("a response")
}

async fn watch(router: &Router, path: &str) -> Body {
    request(router, path, &[("accept", "text/event-stream")]).await.into_body()
}

async fn expect_reply(stream: &mut Body, cents: u64) {
    let frame = timeout(2 * SECOND, stream.frame()).await.expect("it comes in time");
    let event = frame.expect("it is open").expect("no error").into_data().expect("an event");
    let event = String::from_utf8_lossy(&event);
    assert!(event.contains(&format!("data: {cents}\n")), "{event}");
}

/// Changes `wallet` under a live query and a long poll of `path`.
async fn assert_is_live(router: &Router, path: &str, wallet: &Wallet) {
    wallet.cents.store(0, Ordering::Relaxed);
    // The node has recorded all that belongs to its start.
    sleep(30 * SECOND).await;
    let mut stream = watch(router, path).await;
    expect_reply(&mut stream, 0).await;
    let first = request(router, path, &[]).await;
    let tag = first.headers()["etag"].to_str().expect("text");

    let change = async {
        for cents in [5, 7] {
            sleep(2 * SECOND).await;
            wallet.cents.store(cents, Ordering::Relaxed);
            expect_reply(&mut stream, cents).await;
        }
    };
    let headers = [("if-none-match", tag), ("prefer", "wait=9")];
    let ((), polled) = tokio::join!(change, request(router, path, &headers));
    assert_eq!(polled.into_body().collect().await.expect("a body").to_bytes(), "5");
}

#[tokio::test(start_paused = true)]
async fn a_change_on_another_shard_is_sent() {
    let shards = Shards::placed("wallets", ["a", "b"], |_| Some(1));
    let shards = shards.key(|_: &Balance| 1_u32).local::<Total>();
    let memory = MemoryCalls::new();
    let wallets = [Arc::<Wallet>::default(), Arc::default()];
    let mut nodes = Vec::new();
    for (number, name) in shards.applications().iter().enumerate() {
        let import = Import::sharded(shards.clone(), |_| memory.of(name)).contract::<WalletsApi>();
        let export = Export::new().contract::<WalletsApi>().trusted_shards(&shards);
        let wallet = wallets[number].clone();
        let builder = Catga::builder().service(|_| Wallets(wallet));
        let builder = builder.service(|wiring| Totals(wiring.import("wallets")));
        let builder = builder.shard(number, import).export(export.over(memory.of(name)));
        nodes.push(builder.start().await.expect("it starts"));
    }
    let routes = routes().route("/total", get::<Total>().live());
    let router = routes.into_router(nodes[0].clone()).expect("valid routes");
    assert_is_live(&router, "/balance", &wallets[1]).await;
    assert_is_live(&router, "/total", &wallets[1]).await;
}

#[tokio::test(start_paused = true)]
async fn a_change_in_an_imported_application_is_sent() {
    let memory = MemoryCalls::new();
    let wallet = Arc::<Wallet>::default();
    let export = Export::new().contract::<WalletsApi>().caller("web").over(memory.of("wallets"));
    let served = wallet.clone();
    let wallets = Catga::builder().service(|_| Wallets(served)).export(export);
    let _wallets = wallets.start().await.expect("it starts");
    let import = Import::new("wallets", memory.of("web")).contract::<WalletsApi>();
    let web = Catga::builder().import(import).start().await.expect("it starts");
    assert_is_live(&routes().into_router(web).expect("valid routes"), "/balance", &wallet).await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_without_imports_does_not_run_a_live_query_again() {
    let wallet = Arc::<Wallet>::default();
    let served = wallet.clone();
    let node = Catga::builder().service(|_| Wallets(served)).start().await.expect("it starts");
    let router = routes().into_router(node).expect("valid routes");
    let mut stream = watch(&router, "/balance").await;
    let mut read_for = async |time| {
        let _ = timeout(time, async { while stream.frame().await.is_some() {} }).await;
        wallet.reads.load(Ordering::Relaxed)
    };
    let reads = read_for(30 * SECOND).await;
    assert_eq!(read_for(10 * SECOND).await, reads);
}
