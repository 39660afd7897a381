//! What a request without a principal reaches.

use catga::prelude::*;
use catga::{Call, Layer, Settled};
use catga_http::{Routes, post};
use utoipa::ToSchema;

use crate::app::{TestApp, TestResponse};
use crate::store::{Place, Served, Track, by_header};

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "pay")]
struct Pay {}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "ship")]
struct Ship {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "paid", stream = Till, key = till)]
struct Paid {
    till: u32,
}

#[derive(Clone, Default)]
struct Till(u32);

#[aggregate(name = "till")]
impl Till {
    fn paid(&mut self, _event: &Paid) {
        self.0 += 1;
    }
}

struct Shop;

#[service]
impl Shop {
    async fn pay(&self, _cmd: Pay, tx: &mut Tx) -> Answer<()> {
        tx.append(Paid { till: 1 });
        Ok(())
    }

    async fn ship(&self, _cmd: Ship, _saga: &Saga) -> Answer<()> {
        Ok(())
    }
}

const ANN: (&str, &str) = ("x-user", "ann");
const KEY: &str = "renewal-2026-12-cy";

async fn start() -> TestApp {
    let routes = Routes::new("Shop")
        .principal(|headers| Some(headers.get("x-user")?.to_str().ok()?.to_owned()))
        .route("/pay", post::<Pay>())
        .route("/ship", post::<Ship>())
        .merge(axum::Router::new().route("/own", axum::routing::post("done")))
        .events_open::<Till>("/public/{till}");
    TestApp::new(Catga::builder().service(|_| Shop).start().await.expect("it starts"), routes)
}

async fn as_guest(app: &TestApp, line: &str, key: &str) -> TestResponse {
    app.send(line, &[("idempotency-key", key)], "").await
}

async fn payments(app: &TestApp) -> usize {
    app.node.events().of::<Paid>().page(9).await.expect("read").events.len()
}

#[tokio::test]
async fn a_guest_gets_no_answer_of_the_program() {
    let app = start().await;
    app.node.send(Pay {}).key(KEY).await.expect("paid");
    app.node.send(Ship {}).key(KEY).await.expect("shipped");
    let answer = app.send(&format!("GET /catga/sagas/Ship?key={KEY}"), &[], "").await;
    assert_eq!(answer.status, 404);
    assert_eq!(as_guest(&app, "POST /pay", KEY).await.status, 204);
    assert_eq!(payments(&app).await, 2, "the guest's own command has run");
}

#[tokio::test]
async fn a_guest_cannot_use_up_a_key_of_the_program() {
    let app = start().await;
    for _ in 0..2 {
        assert_eq!(as_guest(&app, "POST /pay", KEY).await.status, 204);
    }
    assert_eq!(payments(&app).await, 1);
    app.node.send(Pay {}).key(KEY).await.expect("paid");
    assert_eq!(payments(&app).await, 2);
}

#[tokio::test]
async fn the_location_of_a_guests_saga_needs_its_token() {
    let routes = || Routes::new("").open_api_page().route("/track", post::<Track>().open());
    for routes in [routes().callers(by_header), routes().principal(|_| None), routes().public()] {
        let served = Served::start(routes).await;
        let place = r#"{"customer":"cy","tenant":"","item":"tea"}"#;
        let place: Place = serde_json::from_str(place).expect("a command");
        let placed = serde_json::json!(served.node.send(place).await.expect("placed"));
        let order = placed["order"].as_str().expect("an id");
        let begin = async |key| {
            let headers = [("idempotency-key", key), ("prefer", "respond-async")];
            let body = format!(r#"{{"order":"{order}"}}"#);
            let begun = served.send("POST /track", &headers, &body).await;
            begun.header("location").expect("it goes on").to_owned()
        };
        let location = begin(KEY).await;
        assert_eq!(begin(KEY).await, location, "a retry gets the same token");
        assert_eq!(served.get(&location, &[]).await.header("location"), Some(&*location));

        let other = begin("renewal-2026-12-bob").await;
        let (_, other_token) = other.split_once("&token=").expect("a token");
        let (by_key, _) = location.split_once("&token=").expect("a token");
        served.ship(order).await;
        let unknown = served.get("/catga/sagas/Track?key=unknown", &[]).await.problem();
        assert_eq!(unknown.0, 404);
        for token in [String::new(), "&token=".to_owned(), format!("&token={other_token}")] {
            let got = served.get(&format!("{by_key}{token}"), &[]).await;
            assert_eq!(got.problem(), unknown, "{token}");
        }
        let answer = served.get(&location, &[("prefer", "wait=30")]).await;
        assert_eq!(answer.json(), format!("shipped {order}"));

        let document = served.get("/openapi.json", &[]).await.json();
        let parameters = &document["paths"]["/catga/sagas/Track"]["get"]["parameters"];
        assert_eq!(parameters[1]["name"], "token");
    }
}

struct UsersOnly;

impl Layer for UsersOnly {
    async fn around<C: Call>(&self, call: C) -> C::Outcome {
        match call.context().principal {
            Some(_) => call.proceed().await,
            None => C::Outcome::fault(Fault::denied("log in first")),
        }
    }
}

#[tokio::test]
async fn events_must_say_who_may_read_them_if_there_are_principals_or_layers() {
    let app = start().await;
    assert_eq!(app.send("GET /public/1", &[], "").await.status, 200);
    let events = || Routes::new("Shop").events::<Till>("/tills/{till}");
    let layered = Catga::builder().module("shop", |m| m.layer(UsersOnly).service(|_| Shop));
    for refused in [
        events().principal(|_| None).into_router(app.node.clone()),
        events().into_router(layered.start().await.expect("it starts")),
    ] {
        let error = refused.expect_err("a guest could read them").to_string();
        assert!(error.contains("use `events_where` in place of `events`"), "{error}");
    }
}

#[tokio::test]
async fn a_command_that_any_page_can_send_with_a_cookie_is_refused() {
    let app = start().await;
    let headers = [ANN, ("cookie", "session=1"), ("sec-fetch-site", "cross-site")];
    assert_eq!(app.send("POST /pay", &headers, "").await.status, 403);
    assert_eq!(app.send("POST /own", &headers, "").await.status, 403);
    assert_eq!(payments(&app).await, 0);
    assert_eq!(app.send("POST /pay", &headers, "{}").await.status, 204, "JSON needs a preflight");
    assert_eq!(app.send("POST /pay", &headers[1..], "").await.status, 204, "a guest is nobody");
}
