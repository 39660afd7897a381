//! After a side effect, no response says `not-executed`, or has the status that a proxy repeats.

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use catga::applications::{Export, Import, MemoryCalls};
use catga::errors::Outcome;
use catga::prelude::*;
use catga::{Builder, Call, FaultCode, Layer, NodeHandle, Settled};
use catga_http::{Problem, Routes, post};
use futures_util::FutureExt;
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::store::{Draw, builder, by_header};

/// Does what `first` names, and fails as `then` says.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "seat.book", error = NoSeat)]
struct Book {
    first: String,
    then: String,
}

/// The same with a `Tx`.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "seat.hold", error = NoSeat)]
struct Hold(Book);

/// A saga that is rejected after a step.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "seat.swap", error = NoSeat)]
struct Swap {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "seat.shown", ephemeral)]
struct Shown;

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum NoSeat {
    #[error("the office is closed")]
    #[rejection(kind = Unavailable)]
    Closed,
    #[error("the seat is taken")]
    Taken,
}

contract! { Seats: Book }

async fn book(node: &Node, Book { first, then }: Book) -> Answer<(), NoSeat> {
    match &*first {
        "command" => assert!(node.send(Draw {}).key(then.as_str()).await.is_ok()),
        "saga" => assert!(node.send(Swap {}).key(then.as_str()).await.is_err()),
        "event" => assert!(node.publish(Shown).await.is_err()),
        _ => {}
    }
    Err(match &*then {
        "closed" => NoSeat::Closed.into(),
        "taken" => NoSeat::Taken.into(),
        "denied" => Fault::denied("").into(),
        _ => Fault::new(FaultCode::Overloaded, "").into(),
    })
}

struct Office(NodeHandle);

#[service]
impl Office {
    async fn book(&self, cmd: Book) -> Answer<(), NoSeat> {
        book(&self.0.get()?, cmd).await
    }

    async fn hold(&self, cmd: Hold, _tx: &mut Tx) -> Answer<(), NoSeat> {
        book(&self.0.get()?, cmd.0).await
    }

    async fn swap(&self, _: Swap, saga: &Saga) -> Answer<(), NoSeat> {
        saga.send(Draw {}).await.map_err(Failure::into_fault)?;
        Err(NoSeat::Closed.into())
    }

    #[subscriber(name = "display")]
    async fn display(&self, _: &Shown) -> Result<(), String> {
        Err("the display is off".to_owned())
    }
}

fn office() -> Builder {
    builder().service(|it| Office(it.node_handle()))
}

async fn start(builder: Builder, routes: Routes) -> TestApp {
    TestApp::new(builder.start().await.expect("it starts"), routes)
}

/// The status and the outcome of a problem.
async fn failure(app: &TestApp, path: &str) -> String {
    let got = app.send(&format!("POST {path}"), &[], "").await;
    let problem = got.json();
    assert_eq!(problem["status"], got.status.as_u16());
    assert_eq!(got.header("retry-after").is_some(), got.status == 503);
    assert!(problem["outcome"] == "not-executed" || problem["retryable"] == false);
    format!("{} {}", problem["status"], problem["outcome"].as_str().expect("a text"))
}

/// A handler without a `Tx` may have used a client of its own, so "nothing" counts too.
async fn check_failures_without_tx(app: TestApp) {
    check_failures(app, &[], &["nothing", "command", "event", "saga"]).await;
}

async fn check_failures(app: TestApp, harmless: &[&str], side_effects: &[&str]) {
    for (then, without, with) in
        [("closed", 503, 504), ("busy", 503, 504), ("taken", 409, 409), ("denied", 403, 403)]
    {
        for first in harmless {
            let path = format!("/book/{first}/{then}");
            assert_eq!(failure(&app, &path).await, format!("{without} not-executed"), "{path}");
        }
        for first in side_effects {
            let path = format!("/book/{first}/{then}");
            assert_eq!(failure(&app, &path).await, format!("{with} unknown"), "{path}");
        }
    }
}

const PATH: &str = "/book/{first}/{then}";

#[tokio::test]
async fn a_handler_without_a_tx_that_has_run_is_never_reported_as_not_executed() {
    let app = start(office(), Routes::new("").route(PATH, post::<Book>())).await;
    check_failures_without_tx(app).await;
}

#[tokio::test]
async fn a_handler_with_a_tx_tells_of_its_side_effects() {
    let app = start(office(), Routes::new("").route(PATH, post::<Hold>())).await;
    check_failures(app, &["nothing"], &["command", "saga"]).await;
}

#[tokio::test]
async fn an_axum_handler_tells_of_its_side_effects() {
    let handler = async |State(node): State<Node>, Path(cmd): Path<Book>| {
        book(&node, cmd).await.map_err(Problem::from)
    };
    let router = Router::new().route(PATH, axum::routing::post(handler));
    let app = start(office(), Routes::new("").merge(router)).await;
    check_failures(app, &["nothing"], &["command", "event", "saga"]).await;
}

#[tokio::test]
async fn an_axum_handler_tells_of_a_failed_command_without_a_tx() {
    let handler = async |State(node): State<Node>, Path(cmd): Path<Book>| {
        node.send(cmd).await.map_err(Problem::from)
    };
    let router = Router::new().route(PATH, axum::routing::post(handler));
    let app = start(office(), Routes::new("").merge(router)).await;
    assert_eq!(failure(&app, "/book/nothing/closed").await, "504 unknown");
}

#[tokio::test]
async fn an_import_tells_of_the_side_effects_of_its_callee() {
    let calls = MemoryCalls::new();
    let export = Export::new().contract::<Seats>().caller("web").over(calls.of("office"));
    let _office = office().export(export).start().await.expect("it starts");
    let web = Catga::builder().import(Import::new("office", calls.of("web")).contract::<Seats>());
    check_failures_without_tx(start(web, Routes::new("").route(PATH, post::<Book>())).await).await;
}

#[tokio::test]
async fn an_export_tells_a_client_of_json_of_its_side_effects() {
    let office = office().export(Export::new().contract::<Seats>().caller("web"));
    async fn as_web(
        _: &axum::http::request::Parts,
    ) -> Result<Option<catga_http::Principal>, catga_http::AuthenticationError> {
        Ok(Some(catga_http::Principal::new("web").with_grants(["catga:application"])))
    }
    let app = start(office, Routes::new("").callers(as_web).exports()).await;
    for first in ["nothing", "command"] {
        let body = format!(r#"{{"first":"{first}","then":"taken"}}"#);
        let got = app.send("POST /catga/call/seat.book", &[], &body).await.json();
        assert!(got["status"] == 409 && got["outcome"] == "unknown", "{got}");
    }
}

#[tokio::test]
async fn the_rejection_of_a_saga_is_no_503() {
    let app = start(office(), Routes::new("").route("/swap", post::<Swap>())).await;
    assert_eq!(failure(&app, "/swap").await, "504 unknown");
}

#[tokio::test]
async fn a_publication_that_has_reached_a_subscriber_is_in_doubt() {
    let published = office().start().await.expect("it starts").publish(Shown).await;
    assert_eq!(published.map_err(|fault| fault.outcome()), Err(Outcome::Unknown));
}

#[tokio::test]
async fn the_503_of_a_tower_layer_stays_only_if_nothing_has_run() {
    let impatient = from_fn(async |request: Request, next: Next| {
        next.run(request).now_or_never();
        StatusCode::SERVICE_UNAVAILABLE.into_response()
    });
    let routes = Routes::new("").callers(by_header).route("/draw", post::<Draw>());
    let app = start(builder(), routes.layer(impatient)).await;
    assert_eq!(app.send("POST /draw", &[], "").await.status, 503);
    assert_eq!(app.send("POST /draw", &[("x-user", "ann")], "").await.status, 504);
}

/// Fails each call when its principal says: before it, after it, or while it runs.
struct Failing;

impl Layer for Failing {
    async fn around<C: Call>(&self, call: C) -> C::Outcome {
        match call.context().principal.clone().as_deref() {
            Some("after") => drop(call.proceed().await),
            Some("during") => drop(call.proceed().now_or_never()),
            _ => {}
        }
        C::Outcome::fault(Fault::new(FaultCode::Overloaded, ""))
    }
}

#[tokio::test]
async fn the_fault_of_an_edge_layer_is_in_doubt_once_its_command_has_begun() {
    let builder = crate::store::add_to(Catga::builder().edge(Failing));
    let node = builder.start().await.expect("it starts");
    for (when, outcome) in [
        ("before", Outcome::NotExecuted),
        ("during", Outcome::Unknown),
        ("after", Outcome::Unknown),
    ] {
        let failure = node.send(Draw {}).principal(when).await.expect_err("the layer fails");
        assert_eq!(failure.into_fault().outcome(), outcome, "{when}");
    }
}
