//! A program gives its errors a body of its own, and the built-in routes keep their problem documents.

use std::io::Read;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use catga::FaultCode;
use catga::errors::Outcome;
use catga::prelude::*;
use catga_http::{Problem, Rate, Routes, get, post};
use flate2::read::GzDecoder;
use serde_json::{Value, json};
use tower_http::compression::CompressionLayer;
use utoipa::ToSchema;

use crate::admin::TOKEN;
use crate::app::{TestApp, TestResponse};
use crate::error_statuses::{self, builder, named};
use crate::pages::check_references;
use crate::reads::{EventSource, STREAM};
use crate::store::{Draw, NoOrder, Order, Served, WhoAmI, by_header};

const ANN: (&str, &str) = ("x-user", "ann");
const PROBLEM: Option<&str> = Some("application/problem+json");

/// What the first request of an `EventSource` has.
const BROWSER: [(&str, &str); 3] = [ANN, STREAM, ("cache-control", "no-cache")];

#[derive(Serialize, ToSchema)]
struct Errors {
    code: &'static str,
    errors: Messages,
}

#[derive(Serialize, ToSchema)]
struct Messages {
    body: Vec<String>,
}

fn errors(problem: &Problem) -> Errors {
    Errors { code: problem.code(), errors: Messages { body: problem.messages() } }
}

/// All that a program can read from a problem.
fn everything(problem: &Problem) -> Value {
    json!({
        "status": problem.status().as_u16(),
        "code": problem.code(),
        "detail": problem.detail(),
        "fields": problem.field_errors(),
        "messages": problem.messages(),
        "retryable": problem.is_retryable(),
        "mayHaveRun": problem.outcome() == Outcome::Unknown,
        "trace": problem.trace_id(),
        "debug": format!("{problem:?}"),
    })
}

fn routes() -> Routes {
    error_statuses::routes().callers(by_header).error_body(errors)
}

async fn start(routes: Routes) -> Served {
    Served::start_with(builder(), routes, |server| server).await
}

#[track_caller]
fn assert_own(got: &TestResponse, status: u16, code: &str) {
    assert_eq!(got.status, status, "{}", got.text());
    assert_eq!(got.header("content-type"), Some("application/json"), "{code}");
    assert_eq!(got.json()["code"], code);
    assert!(got.json()["errors"]["body"][0].is_string(), "{}", got.text());
}

#[track_caller]
fn assert_own_event(text: &str, code: &str) {
    let (_, data) = text.split_once("event: problem\ndata: ").expect(text);
    let data: Value = serde_json::from_str(data).expect("JSON");
    assert!(data["code"] == code && data["errors"]["body"][0].is_string(), "{text}");
}

fn busy() -> Problem {
    Fault::new(FaultCode::Overloaded, "").into()
}

#[tokio::test]
async fn each_error_has_the_programs_body_and_keeps_its_headers() {
    let draw = post::<Draw>().rate(Rate::per_minute(1));
    let served = start(routes().route("/tickets", draw)).await;
    for (line, body, status, code) in [
        ("POST /name", &*named("taken"), 422, "name-taken"),
        ("POST /name", &named("panic"), 500, "panicked"),
        ("POST /name", "{", 400, "invalid-message"),
        ("POST /nobody", "", 400, "invalid-message"),
        ("GET /nowhere", "", 404, "no-route"),
        ("GET /nobody", "", 405, "method-not-allowed"),
        ("GET /catga/sagas/Move?key=unknown", "", 404, "not-found"),
    ] {
        assert_own(&served.send(line, &[ANN], body).await, status, code);
    }

    let stranger = served.send("POST /name", &[], "").await;
    assert_own(&stranger, 401, "unauthorized");
    assert_eq!(stranger.header("www-authenticate"), Some("Bearer"));
    assert!(stranger.header("catga-position").is_some());
    let other_method = served.get("/name", &[ANN]).await;
    assert_own(&other_method, 405, "method-not-allowed");
    assert_eq!(other_method.header("allow"), Some("POST"));
    let offline = served.send("POST /name", &[("x-user", "offline")], "").await;
    assert_own(&offline, 503, "authentication-unavailable");
    assert_eq!(offline.header("retry-after"), Some("1"));
    assert_eq!(served.send("POST /tickets", &[ANN], "").await.status, 200);
    let limited = served.send("POST /tickets", &[ANN], "").await;
    assert_own(&limited, 429, "rate-limited");
    assert!(limited.header("retry-after").is_some());

    let key = ("idempotency-key", "k");
    assert_own(
        &served.send("POST /moves", &[ANN, key], r#"{"name":"taken"}"#).await,
        422,
        "name-taken",
    );
    assert_own(&served.get("/catga/sagas/Move?key=k", &[ANN]).await, 422, "name-taken");
}

#[tokio::test]
async fn the_body_is_also_that_of_routes_within_another_router() {
    let node = builder().start().await.expect("it starts");
    let inner = routes().into_router(node.clone()).expect("the routes are valid");
    let app = TestApp { node, app: Router::new().nest_service("/api", inner) };
    let text = ("content-type", "text/plain");
    assert_own(&app.send("POST /api/name", &[ANN, text], "ann").await, 415, "not-json");
    let large = ("content-length", "999999999");
    assert_own(&app.send("POST /api/name", &[ANN, large], "{}").await, 413, "command-too-large");
    assert_eq!(app.send("GET /api/metrics", &[], "").await.header("content-type"), PROBLEM);

    let got = app.send("GET /api/nowhere", &[], "").await;
    let head = app.send("HEAD /api/nowhere", &[], "").await;
    assert_eq!(head.text(), "");
    // The detail names the method, and `HEAD` is one letter longer.
    assert_eq!(head.header("content-length"), Some(&*(got.body.len() + 1).to_string()));
}

#[tokio::test]
async fn a_program_reads_all_but_the_hidden_texts_of_a_problem() {
    let routes = routes().error_body(everything).invalid_status(StatusCode::UNPROCESSABLE_ENTITY);
    let served = start(routes).await;
    let parent = ("traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00");
    let got = served.send("POST /name", &[ANN, parent], r#"{"name":"","age":3}"#).await.json();
    assert_eq!(got["status"], 422);
    assert_eq!(got["detail"], "name: must not be empty; age: must be at least 18");
    assert_eq!(got["messages"], json!(["name: must not be empty", "age: must be at least 18"]));
    assert_eq!(got["fields"][1], json!({ "field": "age", "what": "must be at least 18" }));
    assert_eq!(got["trace"], "4bf92f3577b34da6a3ce929d0e0e4736");
    assert!(got["retryable"] == false && got["mayHaveRun"] == false);
    assert_eq!(served.send("POST /nobody", &[ANN], "").await.json()["status"], 422);

    let offline = served.send("POST /name", &[("x-user", "offline")], "").await.json();
    assert!(offline["retryable"] == true && offline["fields"] == json!([]));
    for name in ["panic", "bug"] {
        let got = served.send("POST /name", &[ANN], &named(name)).await;
        assert!(got.status == 500 && !got.text().contains("secret"), "{}", got.text());
    }
}

#[tokio::test]
async fn built_in_routes_keep_their_problem_documents() {
    // This path matches all others, but the server's reserved paths come first.
    let served = start(routes().exports().route("/{*number}", get::<WhoAmI>())).await;
    for line in ["GET /metrics", "POST /livez", "POST /catga/call/x", "POST /cluster/backup"] {
        let got = served.send(line, &[], "").await;
        assert_eq!(got.header("content-type"), PROBLEM, "{line}");
    }

    let served = start(routes()).await;
    let operator = ("authorization", &*format!("Bearer {TOKEN}"));
    let document = served.get("/openapi.json", &[operator]).await.json();
    let mut built_in = 0;
    for (path, operations) in document["paths"].as_object().expect("paths") {
        for (method, operation) in operations.as_object().expect("operations") {
            let line = format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""));
            let got = served.send(&line, &[ANN], "{").await;
            let media_type = got.header("content-type").expect(&line);
            assert!(operation["responses"]["4XX"]["content"][media_type].is_object(), "{line}");
            built_in += usize::from(Some(media_type) == PROBLEM);
        }
    }
    assert!(built_in > 30, "{built_in}");
    assert_eq!(
        served.get("/cluster/of-a-later-release", &[]).await.header("content-type"),
        PROBLEM
    );
}

#[tokio::test]
async fn a_route_that_shadows_a_built_in_one_has_the_programs_body() {
    let own = Router::new().route("/metrics", axum::routing::get(async || busy()));
    let served = start(routes().route("/events", get::<WhoAmI>()).merge(own)).await;
    assert_own(&served.get("/events", &[]).await, 401, "unauthorized");
    assert_own(&served.get("/metrics", &[ANN]).await, 503, "overloaded");
    assert_own_event(&served.get("/metrics", &BROWSER).await.text(), "overloaded");
}

#[tokio::test]
async fn layers_compress_the_body_and_may_return_problems() {
    let closed = from_fn(async |request: Request, next: Next| {
        if request.headers().contains_key("x-closed") {
            return Problem::of(StatusCode::FORBIDDEN, "closed", "we are closed").into_response();
        }
        next.run(request).await
    });
    let served = start(routes().layer(closed).layer(CompressionLayer::new())).await;
    let gzip = ("accept-encoding", "gzip");
    let mut got = served.send("POST /name", &[ANN, gzip], &named("taken")).await;
    assert_eq!(got.header("content-encoding"), Some("gzip"));
    let compressed = std::mem::take(&mut got.body);
    GzDecoder::new(&*compressed).read_to_end(&mut got.body).expect("it is gzip");
    assert_own(&got, 422, "name-taken");

    let refused = served.send("POST /name", &[gzip, ("x-closed", "1")], "").await;
    assert_eq!(refused.header("content-encoding"), None);
    assert_own(&refused, 403, "closed");
    let of_operator = served.get("/cluster/status", &[("x-closed", "1")]).await;
    assert_eq!(of_operator.header("content-type"), PROBLEM);
}

#[tokio::test]
async fn the_body_tells_of_a_side_effect_of_a_handler_or_a_layer() {
    let node = builder().start().await.expect("it starts");
    let draws = async |State(node): State<Node>| {
        node.send(Draw {}).await.expect("a ticket");
        busy()
    };
    let of_layer = node.clone();
    let draws_first = from_fn(move |request: Request, next: Next| {
        let node = of_layer.clone();
        async move {
            if request.uri().path() == "/name" {
                node.send(Draw {}).await.expect("a ticket");
            }
            next.run(request).await
        }
    });
    let routes = routes()
        .error_body(everything)
        .merge(Router::new().route("/draw", axum::routing::post(draws)))
        .layer(draws_first);
    let app = TestApp::new(node, routes);
    for (line, user) in [("POST /draw", "ann"), ("POST /name", "offline")] {
        let got = app.send(line, &[("x-user", user)], "").await;
        assert_eq!(got.status, 504, "{line}");
        let body = got.json();
        assert!(body["status"] == 504 && body["mayHaveRun"] == true, "{line}: {body}");
    }
}

/// Rejects an order once it is shipped.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.unshipped", reply = bool, error = NoOrder)]
struct Unshipped {
    order: Uuid,
}

struct Shipping(catga::States<Order>);

#[service]
impl Shipping {
    async fn unshipped(&self, query: Unshipped) -> Answer<bool, NoOrder> {
        let order = self.0.get(&query.order).await?;
        if json!(order)["shipments"] == 0 { Ok(true) } else { Err(NoOrder::NotFound.into()) }
    }
}

#[tokio::test]
async fn the_last_event_of_a_stream_has_the_programs_body() {
    let routes = crate::store::routes().callers(by_header).error_body(errors);
    let routes = routes.route("/open/{order}", get::<Unshipped>().live()).events_where::<Order, _>(
        "/open/{order}/events",
        get::<Unshipped>().operation("MayRead"),
        |_| true,
    );
    let builder = builder().separate_tenants().service(|node| Shipping(node.states()));
    let served = Served::start_with(builder, routes, |server| server).await;
    let ann = ("x-user", "ann,acme");
    for suffix in ["", "/events"] {
        let order = served.place(&[ann], "tea").await;
        let mut source =
            EventSource::open(&served, &format!("/open/{order}{suffix}"), &[ann]).await;
        source.data().await;
        served.ship(&order).await;
        assert_own_event(&source.event().await.expect("a last event"), "order.not-found");
    }
}

#[tokio::test]
async fn a_refused_browser_and_a_connection_over_the_limit_get_the_programs_body() {
    let routes = || routes().route("/me", get::<WhoAmI>().live());
    let served = Served::start_with(builder(), routes(), |server| server.connections_max(1)).await;
    let _open = EventSource::open(&served, "/me", &[ANN]).await;
    assert_own(&served.get("/me", &[ANN]).await, 503, "overloaded");
    assert_own_event(&served.get("/me", &BROWSER).await.text(), "overloaded");

    let limit = async |_: Request, _: Next| {
        (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "7")], "slow down").into_response()
    };
    let served = start(routes().layer(from_fn(limit))).await;
    let text = served.get("/me", &BROWSER).await.text();
    assert!(text.starts_with("retry: 7000\n"), "{text}");
    assert_own_event(&text, "stream-refused");
    assert_eq!(served.get("/me", &[ANN]).await.text(), "slow down");
}

#[tokio::test]
async fn a_body_that_panics_leaves_the_problem_document() {
    let first_field = |problem: &Problem| problem.field_errors()[0].field.clone();
    let served = start(routes().error_body(first_field)).await;
    assert_eq!(served.send("POST /name", &[ANN], &named("")).await.json(), "name");
    let got = served.send("POST /name", &[ANN], &named("taken")).await;
    assert_eq!(got.header("content-type"), PROBLEM);
    assert_eq!(got.problem(), (422, "the name is taken".to_owned()));
}

#[tokio::test]
async fn openapi_has_the_schema_of_the_body_for_each_error() {
    let document = start(routes()).await.get("/openapi-program.json", &[ANN]).await.json();
    check_references(&document, &document);
    let schemas = &document["components"]["schemas"];
    assert_eq!(schemas["Errors"]["properties"]["errors"]["$ref"], "#/components/schemas/Messages");
    assert_eq!(schemas["Messages"]["properties"]["body"]["items"]["type"], "string");

    let responses = &document["paths"]["/name"]["post"]["responses"];
    for (status, response) in responses.as_object().expect("responses") {
        let mut expected =
            json!({ "application/json": { "schema": { "$ref": "#/components/schemas/Errors" } } });
        if status == "503" {
            // The response of a node that is still starting.
            expected["application/problem+json"]["schema"]["$ref"] =
                json!("#/components/schemas/Problem");
        }
        assert!(status == "204" || response["content"] == expected, "{status}: {response}");
    }
    assert!(responses["422"]["description"].as_str().expect("a text").contains("`name-taken`"));
}
