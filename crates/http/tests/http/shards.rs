//! The routes of a shard, for the keys of another one.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::Request;
use axum::response::Response;
use catga::applications::{Export, Import, MemoryCalls, Shards};
use catga::prelude::*;
use catga_http::{Routes, post};
use tower::ServiceExt;
use utoipa::ToSchema;

/// A saga that takes five seconds.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "parcel.ship")]
struct Ship {}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "parcel.label", reply = String)]
struct Label {}

contract! { ParcelsApi: Ship, Label }

struct Parcels;

#[service]
impl Parcels {
    async fn ship(&self, _cmd: Ship, saga: &Saga) -> Answer<()> {
        saga.sleep(Duration::from_secs(5)).await;
        Ok(())
    }

    async fn label(&self, _cmd: Label, _tx: &mut Tx) -> Answer<String> {
        Ok(catga::Context::current().principal.as_deref().unwrap_or("a guest").to_owned())
    }
}

/// Three shards, of which the last has all keys.
async fn start() -> Vec<(Node, Router)> {
    let shards = Shards::placed("parcels", ["a", "b", "c"], |_| Some(2));
    let shards = shards.key(|_: &Ship| 1_u32).key(|_: &Label| 1_u32);
    let (memory, mut all) = (MemoryCalls::new(), Vec::new());
    for (number, name) in shards.applications().iter().enumerate() {
        let import = Import::sharded(shards.clone(), |_| memory.of(name)).contract::<ParcelsApi>();
        let export = Export::new().contract::<ParcelsApi>().trusted_shards(&shards);
        let builder = Catga::builder().service(|_| Parcels).shard(number, import);
        let node = builder.export(export.over(memory.of(name))).start().await.expect("it starts");
        let routes = Routes::new("Parcels")
            .route("/shipments", post::<Ship>())
            .route("/labels", post::<Label>())
            .principal(|headers| Some(headers.get("x-user")?.to_str().ok()?.to_owned()));
        all.push((node.clone(), routes.into_router(node).expect("valid routes")));
    }
    all
}

async fn send(router: &Router, line: &str, headers: &[(&str, &str)]) -> Response {
    let (method, path) = line.split_once(' ').expect("two words");
    let request =
        Request::builder().method(method).uri(path).header("content-type", "application/json");
    let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
    router
        .clone()
        .oneshot(request.body(Body::from("{}")).expect("valid"))
        .await
        .expect("a response")
}

#[tokio::test(start_paused = true)]
async fn the_location_of_a_saga_works_at_each_shard_and_only_for_its_caller() {
    let (shards, ann) = (start().await, ("x-user", "ann"));
    let begun = send(&shards[0].1, "POST /shipments", &[ann, ("prefer", "respond-async")]).await;
    assert_eq!(begun.status(), 202);
    let line = format!("GET {}", begun.headers()["location"].to_str().expect("a text"));
    for (headers, status) in
        [(&[ann][..], 202), (&[("x-user", "bob")], 404), (&[ann, ("prefer", "wait=30")], 204)]
    {
        for (_, router) in &shards {
            assert_eq!(send(router, &line, headers).await.status(), status, "{headers:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_location_of_a_guest_works_at_each_shard_and_only_with_its_token() {
    let shards = start().await;
    let begun = send(&shards[0].1, "POST /shipments", &[("prefer", "respond-async")]).await;
    let line = format!("GET {}", begun.headers()["location"].to_str().expect("a text"));
    let (without_token, _) = line.split_once("&token=").expect("a token");
    for (_, router) in &shards {
        assert_eq!(send(router, &line, &[]).await.status(), 202);
        assert_eq!(send(router, without_token, &[]).await.status(), 404);
    }
}

#[tokio::test(start_paused = true)]
async fn a_guest_gets_no_answer_of_the_program_through_another_shard() {
    let (shards, mut context) = (start().await, catga::Context::default());
    // As a subscriber or a step has it: the user of its cause, and the keys of the program.
    (context.principal, context.key_owner) = (Some("ann".into()), Some("".into()));
    let key = "label-of-order-17";
    let of_program = shards[2].0.send(Label {}).context(context).key(key).await;
    assert_eq!(of_program.expect("a reply"), "ann");
    for (_, router) in &shards {
        let body = send(router, "POST /labels", &[("idempotency-key", key)]).await.into_body();
        assert_eq!(axum::body::to_bytes(body, 1000).await.expect("a body"), r#""a guest""#);
    }
}

/// Each shard runs its own.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "depot.sweep")]
struct Sweep {}

struct Depot;

#[service]
impl Depot {
    async fn sweep(&self, _cmd: Sweep, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }
}

/// Another application runs it.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "postage.buy")]
struct BuyPostage {}

contract! { PostageApi: BuyPostage }

#[tokio::test(start_paused = true)]
async fn a_shard_serves_no_command_whose_retry_would_run_again_at_another_shard() {
    for count in [1, 4] {
        let shards = Shards::hashed("parcels", count).local::<Sweep>();
        let shards = shards.key(|_: &Ship| 1_u32).key(|_: &Label| 1_u32);
        let calls = MemoryCalls::new().of("parcels-0");
        let import = Import::sharded(shards.clone(), |_| calls.clone()).contract::<ParcelsApi>();
        let export = Export::new().contract::<ParcelsApi>().trusted_shards(&shards);
        let builder = Catga::builder()
            .service(|_| Parcels)
            .service(|_| Depot)
            .import(Import::new("postage", calls.clone()).contract::<PostageApi>())
            .shard(0, import)
            .export(export.over(calls));
        let node = builder.start().await.expect("it starts");

        let routes = Routes::new("Parcels")
            .route("/labels", post::<Label>())
            .route("/sweeps", post::<Sweep>())
            .route("/postage", post::<BuyPostage>());
        let error = routes.into_router(node).expect_err("two commands have no key");
        let [local, imported] = error.reasons() else { panic!("{error}") };
        assert!(local.contains("would run `depot.sweep` again"), "{local}");
        assert!(imported.contains("would run `postage.buy` again"), "{imported}");
    }
}

/// Runs on the shard of its key, and sweeps there.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "depot.close")]
struct Close {}

contract! { DepotApi: Close }

struct Closer(catga::NodeHandle);

#[service]
impl Closer {
    async fn close(&self, _cmd: Close) -> Answer<()> {
        self.0.get()?.send(Sweep {}).key("closing").await
    }
}

/// Responds with the fault of the command that the path names, or with nothing.
async fn send_by_hand(State(node): State<Node>, Path(what): Path<String>) -> String {
    let answer = match what.as_str() {
        "local" => node.send(Sweep {}).key("1").await,
        "as-program" => node.send(Sweep {}).key("1").context(catga::Context::default()).await,
        "imported" => node.send(BuyPostage {}).key("1").await,
        "without-key" => node.send(Sweep {}).await,
        _ => node.send(Close {}).key("1").await,
    };
    answer.err().map(|failure| format!("{failure:?}")).unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn an_axum_handler_gives_no_key_to_a_command_that_another_shard_would_run_again() {
    let shards = Shards::hashed("depots", 1).local::<Sweep>().key(|_: &Close| 1_u32);
    let calls = MemoryCalls::new().of("depots-0");
    let import = Import::sharded(shards.clone(), |_| calls.clone()).contract::<DepotApi>();
    let export = Export::new().contract::<DepotApi>().trusted_shards(&shards);
    let builder = Catga::builder()
        .service(|_| Depot)
        .service(|it| Closer(it.node_handle()))
        .import(Import::new("postage", calls.clone()).contract::<PostageApi>())
        .shard(0, import)
        .export(export.over(calls));
    let node = builder.start().await.expect("it starts");
    node.send(Sweep {}).key("at the start").await.expect("no client repeats this call");

    for knows_callers in [false, true] {
        let own = Router::new().route("/own/{what}", axum::routing::post(send_by_hand));
        let mut routes = Routes::new("Depots").merge(own);
        if knows_callers {
            routes = routes.principal(|_| Some("ann".to_owned()));
        }
        let router = routes.into_router(node.clone()).expect("valid routes");
        for (what, is_refused) in [
            ("local", true),
            ("as-program", true),
            ("imported", true),
            ("without-key", false),
            ("of-contract", false),
        ] {
            let body = send(&router, &format!("POST /own/{what}"), &[]).await.into_body();
            let body = axum::body::to_bytes(body, 4000).await.expect("a body");
            let fault = String::from_utf8_lossy(&body);
            let is_expected = if is_refused {
                fault.contains("a retry at another shard")
            } else {
                fault.is_empty()
            };
            assert!(is_expected, "{what}: {fault}");
        }
    }
}
