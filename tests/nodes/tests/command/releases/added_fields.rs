//! A release changes the fields of a command, and gets the retry of a call that another release has recorded.

use std::collections::HashMap;
use std::path::Path;

use catga::axum::body::{Body, to_bytes};
use catga::axum::http::Request;
use catga::errors::Outcome;
use catga::http::{Routes, post};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Builder, DataDir, FaultCode, Password, Private, RootKeys};
use catga_tests::{TestCluster, copy_dir, fault};
use tower::ServiceExt;

/// Defines a release whose commands have further fields. Each handler replies with the name of the release.
macro_rules! release {
    ($name:ident { $($field:tt)* } parts { $($part:tt)* }) => {
        mod $name {
            use super::*;

            #[derive(Command, Default, Serialize, Deserialize, ToSchema)]
            #[command(name = "repair.book", reply = String)]
            pub(super) struct Book {
                pub(super) bike: u32,
                $($field)*
                pub(super) coupon: Option<String>,
                #[serde(default)]
                pub(super) parts: Vec<Part>,
                #[serde(default)]
                pub(super) prices: HashMap<String, u32>,
            }

            #[derive(Default, Serialize, Deserialize, ToSchema)]
            pub(super) struct Part {
                $($part)*
                pub(super) number: u32,
            }

            #[derive(Command, Serialize, Deserialize, ToSchema)]
            #[command(name = "repair.join", reply = String, public_reply)]
            pub(super) struct Join {
                $($field)*
                password: Password,
                #[schema(value_type = String)]
                card: Private<String>,
            }

            #[derive(Command, Serialize, Deserialize, ToSchema)]
            #[command(name = "repair.fetch", reply = String)]
            pub(super) struct Fetch {
                $($field)*
                street: String,
                #[serde(default = "next_ticket")]
                ticket: u32,
            }

            pub(super) struct Workshop;

            #[service]
            impl Workshop {
                async fn book(&self, _cmd: Book, _tx: &mut Tx) -> Answer<String> {
                    Ok(stringify!($name).to_owned())
                }

                async fn join(&self, _cmd: Join, _tx: &mut Tx) -> Answer<String> {
                    Ok(stringify!($name).to_owned())
                }

                async fn fetch(&self, _cmd: Fetch, _saga: &Saga) -> Answer<String> {
                    Ok(stringify!($name).to_owned())
                }
            }

            pub(super) fn builder() -> Builder {
                Catga::builder().service(|_| Workshop)
            }

            #[allow(clippy::needless_update, reason = "only some releases have further fields")]
            pub(super) fn book(numbers: [u32; 2]) -> Book {
                let parts = numbers.map(|number| Part { number, ..Part::default() }).into();
                Book { bike: 7, parts, ..Book::default() }
            }

            /// Equal commands, each with its map in another order.
            pub(super) fn priced() -> Book {
                let prices = (0..9).map(|price| (price.to_string(), price)).collect();
                Book { prices, ..Book::default() }
            }

            pub(super) async fn post_json(node: &Node, path: &str, key: &str, body: &str) -> String {
                let routes = Routes::new("Workshop")
                    .route("/bikes/{bike}", post::<Book>())
                    .route("/members", post::<Join>())
                    .route("/fetches", post::<Fetch>());
                request(routes, node, path, key, body).await
            }
        }
    };
}

release!(first {} parts {});
release!(optional { pub(super) note: Option<String>, } parts { pub(super) colour: Option<String>, });
release!(
    defaulted { #[serde(default = "yes")] pub(super) is_insured: bool, }
    parts { #[serde(default)] pub(super) is_used: bool, }
);

fn yes() -> bool {
    true
}

/// A default that differs at each request.
fn next_ticket() -> u32 {
    static NEXT: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
    NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
}

/// The reply, or the code and the outcome of the fault.
async fn request(routes: Routes, node: &Node, path: &str, key: &str, body: &str) -> String {
    let router = routes.into_router(node.clone()).expect("valid routes");
    let request = Request::post(path)
        .header("Idempotency-Key", key)
        .header("Content-Type", "application/json")
        .body(Body::from(body.to_owned()));
    let response = router.oneshot(request.expect("a request")).await.expect("a response");
    let body = to_bytes(response.into_body(), 1 << 20).await.expect("a body");
    let json: serde_json::Value = serde_json::from_slice(&body).expect("JSON");
    let text = |value: &serde_json::Value| value.as_str().map(str::to_owned);
    text(&json).unwrap_or_else(|| format!("{} {}", json["code"], json["outcome"]).replace('"', ""))
}

async fn start(dir: &Path, builder: Builder) -> Node {
    let data = DataDir::new(dir).segment_bytes(4096);
    builder.name("bank").data_dir(data).start().await.expect("it starts")
}

#[track_caller]
fn mismatch(answer: Answer<String>) -> Outcome {
    let fault = fault(answer);
    assert_eq!(fault.code(), FaultCode::PayloadMismatch, "{fault}");
    fault.outcome()
}

const BOOK: &str = r#"{"parts":[{"number":1},{"number":2}],"prices":{"a":1,"b":2}}"#;
const JOIN: &str = r#"{"password":"sesame","card":"4111"}"#;
const FETCH: &str = r#"{"street":"Long Lane"}"#;

async fn record_first_calls(dir: &Path) {
    let node = start(dir, first::builder()).await;
    node.send(first::book([1, 2])).key("list").await.expect("booked");
    node.send(first::priced()).key("map").await.expect("booked");
    for (path, body) in [("/bikes/7", BOOK), ("/members", JOIN), ("/fetches", FETCH)] {
        assert_eq!(first::post_json(&node, path, "http", body).await, "first");
    }
    node.shutdown().await;
}

async fn retry_first_calls(written: &Path) {
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(written, dir.path());
    let first = Ok("first".to_owned());

    let node = start(dir.path(), optional::builder()).await;
    assert_eq!(node.send(optional::book([1, 2])).key("list").await, first);
    assert_eq!(node.send(optional::priced()).key("map").await, first);
    let with_note = optional::Book { note: Some("urgent".to_owned()), ..optional::book([1, 2]) };
    for other in [with_note, optional::book([2, 1]), optional::book([1, 3])] {
        assert_eq!(mismatch(node.send(other).key("list").await), Outcome::Unknown);
    }
    node.shutdown().await;

    let node = start(dir.path(), defaulted::builder()).await;
    let book = |is_insured| defaulted::Book { is_insured, ..defaulted::book([1, 2]) };
    assert_eq!(node.send(book(true)).key("list").await, first);
    let mut used = book(true);
    used.parts[1].is_used = true;
    for other in [book(false), used, defaulted::priced()] {
        assert_eq!(mismatch(node.send(other).key("list").await), Outcome::Unknown);
    }

    let refused = "payload-mismatch not-executed";
    for (path, body, expected) in [
        ("/bikes/7", BOOK, "first"),
        (
            "/bikes/7",
            r#"{ "prices": {"b": 2, "a": 1}, "parts": [{"number": 1}, {"number": 2}] }"#,
            "first",
        ),
        ("/bikes/8", BOOK, refused),
        ("/bikes/7", r#"{"parts":[{"number":2},{"number":1}],"prices":{"a":1,"b":2}}"#, refused),
        ("/members", JOIN, "first"),
        ("/members", r#"{"card":"4111","password":"no hash has it"}"#, "first"),
        ("/members", r#"{"password":"sesame","card":"5500"}"#, refused),
        ("/fetches", FETCH, "first"),
        ("/fetches", r#"{"street":"Short Lane"}"#, refused),
    ] {
        assert_eq!(
            defaulted::post_json(&node, path, "http", body).await,
            expected,
            "{path} {body}"
        );
    }
    node.shutdown().await;
}

/// `GOLDEN_RETRIES=DIR` writes the directory.
#[tokio::test]
async fn a_retry_gets_the_first_answer_although_its_command_has_new_fields() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN_RETRIES").map_or(dir.path().to_owned(), Into::into);
    record_first_calls(&path).await;
    retry_first_calls(&path).await;
}

#[tokio::test]
async fn the_stored_hashes_of_commands_and_requests_stay_valid() {
    retry_first_calls(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/retries")).await;
}

#[tokio::test]
async fn a_retry_after_a_rollback_is_never_told_that_it_has_not_run() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(dir.path(), defaulted::builder()).await;
    node.send(defaulted::book([1, 2])).key("defaulted").await.expect("booked");
    assert_eq!(defaulted::post_json(&node, "/bikes/7", "http", BOOK).await, "defaulted");
    node.shutdown().await;
    let node = start(dir.path(), optional::builder()).await;
    node.send(optional::book([1, 2])).key("optional").await.expect("booked");
    node.shutdown().await;

    let node = start(dir.path(), first::builder()).await;
    assert_eq!(first::post_json(&node, "/bikes/7", "http", BOOK).await, "defaulted");
    assert_eq!(node.send(first::book([1, 2])).key("optional").await, Ok("optional".to_owned()));
    assert_eq!(mismatch(node.send(first::book([1, 2])).key("defaulted").await), Outcome::Unknown);
}

#[tokio::test]
async fn a_retry_that_the_release_cannot_read_gets_its_answer_unless_a_layer_may_deny_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let requests = [
        ("/bikes/7", r#"{"note":"urgent"}"#),
        ("/fetches", r#"{"note":"urgent","street":"Long Lane"}"#),
    ];
    let node = start(dir.path(), optional::builder()).await;
    for (path, body) in requests {
        assert_eq!(optional::post_json(&node, path, "used", body).await, "optional");
    }
    node.shutdown().await;

    let node = start(dir.path(), first::builder()).await;
    for (path, body) in requests {
        assert_eq!(first::post_json(&node, path, "used", body).await, "optional");
        let other = body.replace("urgent", "later");
        assert_eq!(first::post_json(&node, path, "used", &other).await, "invalid-message unknown");
        let unused = first::post_json(&node, path, "new", body).await;
        assert_eq!(unused, "invalid-message not-executed");
    }
    node.shutdown().await;

    let builder = Catga::builder().edge(catga_vocabulary::Identity).service(|_| first::Workshop);
    let data = DataDir::new(dir.path()).segment_bytes(4096);
    let node = builder.name("bank").data_dir(data).start().await.expect("it starts");
    for (path, body) in requests {
        assert_eq!(first::post_json(&node, path, "used", body).await, "invalid-message unknown");
    }
}

/// `Book` in the release after `optional`.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "repair.book", reply = String, retired = ["note", "parts.colour"])]
struct PlainBook {
    bike: u32,
    #[serde(default)]
    parts: Vec<first::Part>,
}

struct PlainWorkshop;

#[service]
impl PlainWorkshop {
    async fn book(&self, _cmd: PlainBook, _tx: &mut Tx) -> Answer<String> {
        Ok("plain".to_owned())
    }
}

#[tokio::test]
async fn a_route_drops_the_retired_fields_of_its_command_and_no_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let body = r#"{"note":"urgent","parts":[{"number":1,"colour":"red"}]}"#;
    let node = start(dir.path(), optional::builder()).await;
    assert_eq!(optional::post_json(&node, "/bikes/7", "used", body).await, "optional");
    node.shutdown().await;

    let node = start(dir.path(), Catga::builder().service(|_| PlainWorkshop)).await;
    for (key, body, expected) in [
        ("used", body, "optional"),
        ("new", body, "plain"),
        ("new", body, "plain"),
        ("other", r#"{"colour":"red"}"#, "invalid-message not-executed"),
        ("other", r#"{"parts":[{"number":1,"note":""}]}"#, "invalid-message not-executed"),
    ] {
        let routes = Routes::new("Workshop").route("/bikes/{bike}", post::<PlainBook>());
        assert_eq!(request(routes, &node, "/bikes/7", key, body).await, expected, "{key} {body}");
    }
}

macro_rules! closed_workshop {
    ($release:ident, $($variant:tt)*) => {
        mod $release {
            use super::*;

            #[derive(DomainError, Debug, thiserror::Error, Serialize, Deserialize)]
            #[error("not today")]
            pub(super) enum Refused { $($variant)* }

            #[derive(Command, Serialize, Deserialize, ToSchema)]
            #[command(name = "repair.visit", error = Refused)]
            struct Visit {}

            struct Door(fn() -> Answer<(), Refused>);

            #[service]
            impl Door {
                async fn visit(&self, _cmd: Visit, _tx: &mut Tx) -> Answer<(), Refused> {
                    (self.0)()
                }
            }

            pub(super) async fn visit(dir: &Path, answer: fn() -> Answer<(), Refused>) -> String {
                let node = start(dir, Catga::builder().service(move |_| Door(answer))).await;
                let routes = Routes::new("Workshop").route("/visits", post::<Visit>());
                let answer = request(routes, &node, "/visits", "used", "{}").await;
                node.shutdown().await;
                answer
            }
        }
    };
}

closed_workshop!(shut, Shut);
closed_workshop!(
    closed,
    #[serde(alias = "Shut")]
    Closed
);
closed_workshop!(
    locked,
    #[rejection(code = "shut")]
    Locked
);

#[tokio::test]
async fn a_recorded_rejection_has_the_code_that_the_release_gives_to_its_variant() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = shut::visit(dir.path(), || Err(Failure::Domain(shut::Refused::Shut))).await;
    assert_eq!(first, "shut not-executed");
    assert_eq!(closed::visit(dir.path(), || Ok(())).await, "closed not-executed");
    assert_eq!(locked::visit(dir.path(), || Ok(())).await, "shut not-executed");
}

#[test]
fn a_retry_is_recognized_at_each_node_of_a_rollout() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let leader = cluster.start(0, first::builder()).await;
        let newer = cluster.start(1, optional::builder()).await;
        let first = Ok("first".to_owned());

        assert_eq!(newer.send(optional::priced()).key("a").await, first);
        assert_eq!(leader.send(first::priced()).key("a").await, first);
        assert_eq!(leader.send(first::priced()).key("b").await, first);
        assert_eq!(newer.send(optional::priced()).key("b").await, first);
        assert_eq!(
            mismatch(newer.send(optional::book([1, 2])).key("a").await),
            Outcome::NotExecuted
        );

        assert_eq!(first::post_json(&leader, "/bikes/7", "c", BOOK).await, "first");
        assert_eq!(optional::post_json(&newer, "/bikes/7", "c", BOOK).await, "first");
    });
}

#[tokio::test]
async fn the_order_of_a_map_does_not_count_with_root_keys() {
    let keys = RootKeys::parse(&"7".repeat(64)).expect("a key");
    let node = first::builder().personal_data(keys).start().await.expect("it starts");
    let report = node.send(first::priced()).reported().await.report.expect("it has run");
    for _ in 0..4 {
        node.send(first::priced()).key("k").await.expect("it is the same command");
        node.send(first::priced()).id(report.message_id).await.expect("it is the same command");
    }
    assert_eq!(mismatch(node.send(first::book([1, 2])).key("k").await), Outcome::NotExecuted);
    let other = node.send(first::book([1, 2])).id(report.message_id).await;
    assert_eq!(mismatch(other), Outcome::NotExecuted);
}
