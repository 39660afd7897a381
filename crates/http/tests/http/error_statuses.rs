//! The statuses 401 and 422: as kinds of rejections, and for invalid fields.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use catga::applications::{Export, Import, MemoryCalls};
use catga::prelude::*;
use catga::{Builder, Password};
use catga_http::{Problem, Routes, get, post};
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::store::{self, GetAccount, Order, by_header};

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "user.log-in", error = UserError)]
pub(crate) struct LogIn {
    password: Password,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "user.rename", error = UserError, check = check_name)]
pub(crate) struct Rename {
    pub(crate) name: String,
    pub(crate) age: u8,
}

fn check_name(cmd: &Rename, faults: &mut FieldFaults) {
    faults.require(!cmd.name.is_empty(), "name", "must not be empty");
    faults.require(cmd.age >= 18, "age", "must be at least 18");
}

/// A saga whose only step is a `Rename`.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "user.move", error = UserError)]
pub(crate) struct Move {
    name: String,
}

#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum UserError {
    #[error("the password is wrong")]
    #[rejection(kind = Unauthenticated)]
    WrongPassword,
    #[error("the name is taken")]
    #[rejection(kind = Unprocessable)]
    NameTaken,
    #[error("the name is rude")]
    #[rejection(kind = Invalid)]
    Rude,
}

contract! { Accounts: Rename }

struct Users;

#[service]
impl Users {
    async fn log_in(&self, cmd: LogIn, _tx: &mut Tx) -> Answer<(), UserError> {
        if cmd.password.expose() != "right" {
            return Err(UserError::WrongPassword.into());
        }
        Ok(())
    }

    async fn rename(&self, cmd: Rename, _tx: &mut Tx) -> Answer<(), UserError> {
        match &*cmd.name {
            "stranger" => Err(UserError::WrongPassword.into()),
            "taken" => Err(UserError::NameTaken.into()),
            "rude" => Err(UserError::Rude.into()),
            "panic" => panic!("the secret is 4711"),
            "bug" => Err(Fault::internal("the secret is 4711").into()),
            _ => Ok(()),
        }
    }

    async fn move_user(&self, cmd: Move, saga: &Saga) -> Answer<(), UserError> {
        saga.send(Rename { name: cmd.name, age: 30 }).await
    }
}

pub(crate) fn builder() -> Builder {
    store::builder().service(|_| Users)
}

pub(crate) fn routes() -> Routes {
    let rename_nobody = async |State(node): State<Node>| {
        node.send(Rename { name: String::new(), age: 30 }).await.map_err(Problem::from)
    };
    Routes::new("Users")
        .route("/login", post::<LogIn>())
        .route("/name", post::<Rename>())
        .route("/moves", post::<Move>())
        .route("/accounts/{number}", get::<GetAccount>())
        .merge(Router::new().route("/nobody", axum::routing::post(rename_nobody)))
}

pub(crate) fn named(name: &str) -> String {
    json!({ "name": name, "age": 30 }).to_string()
}

async fn start(routes: Routes) -> TestApp {
    TestApp::new(builder().start().await.expect("it starts"), routes)
}

async fn responses_of_rename(app: &TestApp) -> Value {
    let document = app.send("GET /openapi.json", &[], "").await.json();
    document["paths"]["/name"]["post"]["responses"].clone()
}

fn codes(response: &Value) -> &Value {
    let schema = &response["content"]["application/problem+json"]["schema"];
    &schema["allOf"][1]["properties"]["code"]["enum"]
}

#[tokio::test]
async fn a_wrong_password_is_401_and_a_retry_under_its_key_may_succeed() {
    let app = start(routes()).await;
    let key = [("idempotency-key", "k")];
    let wrong = app.send("POST /login", &key, r#"{"password":"wrong"}"#).await;
    assert_eq!(wrong.problem(), (401, "the password is wrong".to_owned()));
    assert_eq!(wrong.header("www-authenticate"), Some("Bearer"));
    // The first request makes the node write a record of its own, so the second guess is measured.
    let before = app.node.position();
    assert_eq!(app.send("POST /login", &key, r#"{"password":"worse"}"#).await.status, 401);
    assert_eq!(app.node.position(), before, "a guess writes nothing to the journal");
    assert_eq!(app.send("POST /login", &key, r#"{"password":"right"}"#).await.status, 204);
}

#[tokio::test]
async fn an_unprocessable_rejection_is_422_and_is_recorded() {
    let app = start(routes()).await;
    let key = [("idempotency-key", "k")];
    let taken = app.send("POST /name", &key, &named("taken")).await;
    assert_eq!(taken.problem(), (422, "the name is taken".to_owned()));
    let other = app.send("POST /name", &key, &named("free")).await;
    assert_eq!(other.json()["code"], "payload-mismatch");
}

#[tokio::test]
async fn a_saga_gets_both_kinds_from_its_step() {
    let app = start(routes()).await;
    for (name, status) in [("stranger", 401), ("taken", 422)] {
        let got = app.send("POST /moves", &[], &json!({ "name": name }).to_string()).await;
        assert_eq!(got.status, status);
        assert_eq!(got.header("www-authenticate").is_some(), status == 401);
    }
}

#[tokio::test]
async fn another_application_gets_both_kinds_as_rejections() {
    let calls = MemoryCalls::new();
    let export = Export::new().contract::<Accounts>().caller("web").over(calls.of("users"));
    let _users = builder().export(export).start().await.expect("it starts");
    let import = Import::new("users", calls.of("web")).contract::<Accounts>();
    let web = Catga::builder().import(import).start().await.expect("it starts");
    for (name, error) in [("stranger", UserError::WrongPassword), ("taken", UserError::NameTaken)] {
        let answer = web.send(Rename { name: name.to_owned(), age: 30 }).await;
        assert_eq!(answer, Err(Failure::Domain(error)));
    }

    let as_web = async |_: &axum::http::request::Parts| {
        let web = catga_http::Principal::new("web").with_grants(["catga:application"]);
        Ok::<_, catga_http::AuthenticationError>(Some(web))
    };
    let export = Export::new().contract::<Accounts>().caller("web");
    let users = builder().export(export).start().await.expect("it starts");
    let app = TestApp::new(users, Routes::new("").callers(as_web).exports());
    let got = app.send("POST /catga/call/user.rename", &[], &named("stranger")).await;
    assert_eq!(got.problem(), (401, "the password is wrong".to_owned()));
    assert_eq!(got.header("www-authenticate"), Some("Bearer"));
}

#[tokio::test]
async fn openapi_has_both_kinds_on_a_server_without_callers() {
    let responses = responses_of_rename(&start(routes()).await).await;
    assert_eq!(codes(&responses["401"])[0], "wrong-password");
    assert!(responses["401"]["headers"]["WWW-Authenticate"].is_object());
    let expected = json!(["name-taken", "payload-mismatch", "position-unknown"]);
    assert_eq!(codes(&responses["422"]), &expected);
}

#[tokio::test]
async fn invalid_fields_have_the_chosen_status() {
    let routes = || routes().events::<Order>("/orders/{order}/events");
    let usual = start(routes()).await;
    let chosen = start(routes().invalid_status(StatusCode::UNPROCESSABLE_ENTITY)).await;
    for (line, body) in [
        ("POST /name", r#"{"name":"ann"}"#),
        ("POST /name", r#"{"name":7,"age":30}"#),
        ("POST /name", r#"{"name":"ann","age":30,"hat":true}"#),
        ("POST /name", r#"{"name":"","age":30}"#),
        ("POST /name", "[]"),
        ("POST /name", ""),
        ("POST /nobody", ""),
        ("GET /accounts/seven", ""),
        ("GET /orders/0198f0a0-0000-7000-8000-000000000000/events?limit=many", ""),
    ] {
        assert_eq!(usual.send(line, &[], body).await.status, 400, "{line} {body}");
        let got = chosen.send(line, &[], body).await;
        assert_eq!(got.status, 422, "{line} {body}");
        assert_eq!(got.json()["status"], 422, "{line} {body}");
    }

    let metrics = chosen.send("GET /metrics", &[], "").await.text();
    assert!(metrics.contains(r#"route="/nobody",status="422"} 1"#), "{metrics}");
    let responses = responses_of_rename(&chosen).await;
    for status in ["400", "422"] {
        let codes = codes(&responses[status]).as_array().expect("codes");
        assert!(codes.contains(&json!("invalid-message")), "{status}");
    }
}

#[tokio::test]
async fn a_request_that_cannot_be_read_stays_400() {
    let routes = routes().callers(by_header).invalid_status(StatusCode::UNPROCESSABLE_ENTITY);
    let app = start(routes).await;
    let ann = ("x-user", "ann");
    assert_eq!(app.send("POST /name", &[ann], r#"{"name":"#).await.status, 400);
    assert_eq!(app.send("POST /name", &[ann, ("catga-position", "?")], "{}").await.status, 400);
    assert_eq!(app.send("GET /accounts/%FF", &[ann], "").await.status, 400);
    assert_eq!(app.send("POST /name", &[ann], &named("rude")).await.status, 400);
    assert_eq!(app.send("POST /name", &[ann], &named("")).await.status, 422);
}

#[tokio::test]
async fn a_status_that_means_something_else_is_refused_at_the_start() {
    let node = builder().start().await.expect("it starts");
    for status in [StatusCode::OK, StatusCode::UNAUTHORIZED, StatusCode::SERVICE_UNAVAILABLE] {
        let refused = routes().invalid_status(status).into_router(node.clone());
        let error = refused.expect_err("it is refused").to_string();
        assert!(error.contains("`Routes::invalid_status`") && error.contains("use 400 or 422"));
    }
}
