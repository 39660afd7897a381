//! An anonymous route admits anyone, and ignores any credential.

use axum::http::HeaderMap;
use catga::prelude::*;
use catga_http::{Rate, Route, Routes, post};
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::store::by_header;

const KEY: (&str, &str) = ("idempotency-key", "5f0c6f0e-8a52-4c1b-9d37-6b1e2a7c4d90");

/// Its reply is the principal and a new id.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "door.knock", reply = (Option<String>, Uuid))]
struct Knock {
    name: Option<String>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "door.knocked", stream = Door, key = door)]
struct Knocked {
    door: Uuid,
}

#[derive(Clone, Default)]
struct Door;

#[aggregate(name = "door")]
impl Door {
    fn knocked(&mut self, _event: &Knocked) {}
}

struct Doors;

#[service]
impl Doors {
    async fn knock(&self, _cmd: Knock, tx: &mut Tx) -> Answer<(Option<String>, Uuid)> {
        let door = tx.new_id();
        tx.append(Knocked { door });
        Ok((tx.context().principal.as_deref().map(str::to_owned), door))
    }
}

fn anonymous() -> Route<Knock> {
    post::<Knock>().anonymous()
}

fn routes() -> Routes {
    Routes::new("")
        .route("/anonymous", anonymous())
        .route("/open", post::<Knock>().open().operation("Open"))
}

async fn start_node() -> Node {
    Catga::builder().service(|_| Doors).start().await.expect("it starts")
}

async fn knock(app: &TestApp, path: &str, headers: &[(&str, &str)]) -> Value {
    let response = app.send(&format!("POST {path}"), headers, "").await;
    assert_eq!(response.status, 200, "{headers:?}: {}", response.text());
    response.json()
}

#[tokio::test]
async fn no_authenticator_runs_and_a_forged_request_is_a_guests() {
    let app = TestApp::new(start_node().await, routes().callers(by_header));
    for user in ["ann", "wrong", "offline", "panic"] {
        assert_eq!(knock(&app, "/anonymous", &[("x-user", user)]).await[0], json!(null));
    }
    assert_eq!(knock(&app, "/open", &[("x-user", "ann")]).await[0], "ann");
    assert_eq!(app.send("POST /open", &[("x-user", "wrong")], "").await.status, 401);

    let forged = [("x-user", "ann"), ("cookie", "session=ann"), ("sec-fetch-site", "cross-site")];
    assert_eq!(app.send("POST /open", &forged, "").await.status, 403);
    assert_eq!(knock(&app, "/anonymous", &forged).await[0], json!(null));
}

#[tokio::test]
async fn a_key_is_a_guests_whatever_the_credential() {
    let user = |headers: &HeaderMap| Some(headers.get("x-user")?.to_str().ok()?.to_owned());
    for routes in [routes().callers(by_header), routes().principal(user)] {
        let app = TestApp::new(start_node().await, routes);
        let of_ann = knock(&app, "/open", &[KEY, ("x-user", "ann")]).await;
        assert_eq!(of_ann[0], "ann");
        let first = knock(&app, "/anonymous", &[KEY, ("x-user", "ann")]).await;
        assert_eq!(first[0], json!(null));
        assert_eq!(knock(&app, "/anonymous", &[KEY, ("x-user", "wrong")]).await, first);
        assert_eq!(knock(&app, "/anonymous", &[KEY]).await, first);
    }
}

#[tokio::test]
async fn callers_at_one_address_share_the_rate() {
    let limited = anonymous().rate(Rate::per_minute(1));
    let routes = Routes::new("").callers(by_header).route("/limited", limited);
    let app = TestApp::new(start_node().await, routes);
    knock(&app, "/limited", &[("x-user", "ann")]).await;
    assert_eq!(app.send("POST /limited", &[("x-user", "bob")], "").await.status, 429);
}

#[tokio::test]
async fn openapi_has_no_security_and_no_refusal_of_a_credential() {
    let app = TestApp::new(start_node().await, routes().callers(by_header).open_api_page());
    let document = app.send("GET /openapi.json", &[], "").await.json();
    let operation = &document["paths"]["/anonymous"]["post"];
    assert!(operation["security"].as_array().is_none_or(Vec::is_empty), "{operation}");
    assert_eq!(operation["responses"]["401"], json!(null));
    assert!(document["paths"]["/open"]["post"]["responses"]["401"].is_object());
}

#[tokio::test]
async fn an_option_that_needs_a_credential_is_an_error_at_the_start() {
    let node = start_node().await;
    for (route, option) in [
        (anonymous().caller_is("name"), "caller_is"),
        (anonymous().tenant_is("name"), "tenant_is"),
        (anonymous().token_is("name"), "token_is"),
        (anonymous().needs("doors"), "needs"),
        (anonymous().for_operators(), "for_operators"),
    ] {
        let routes = Routes::new("").callers(by_header).route("/a", route);
        let error = routes.into_router(node.clone()).expect_err(option).to_string();
        assert!(error.contains(&format!("`.anonymous()` contradicts `.{option}(")), "{error}");
    }
}
