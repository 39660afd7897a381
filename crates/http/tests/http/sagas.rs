//! Routes whose handler is a saga, and who may use the routes for operators.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::http::HeaderMap;
use catga::prelude::*;
use catga::{Call, Layer, Settled};
use catga_http::{Routes, post};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use utoipa::ToSchema;

use crate::admin::{TOKEN, token};
use crate::app::{TestApp, TestResponse};
use crate::pages::check_references;
use crate::serving::{Serving, serve_routes};

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "trip.book", reply = String, error = SoldOut)]
struct Book {
    to: String,
    /// Its JSON differs from what is recorded.
    #[schema(value_type = Option<String>)]
    at: Option<Timestamp>,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum SoldOut {
    #[error("no seat is left")]
    #[rejection(code = "trip.sold-out")]
    Seats,
}

struct Trips(Arc<Semaphore>);

#[service]
impl Trips {
    async fn book(&self, cmd: Book, saga: &Saga) -> Answer<String, SoldOut> {
        saga.run("secret", || async { Answer::<_, SoldOut>::Ok(self.0.acquire().await.is_ok()) })
            .await?;
        match &*cmd.to {
            "full" => Err(SoldOut::Seats.into()),
            "broken" => Err(Fault::internal("secret").into()),
            "again" => saga.again(Book { to: "rome".into(), ..cmd }).await,
            _ => Ok(cmd.to),
        }
    }
}

struct Ban(Arc<AtomicBool>);

impl Layer for Ban {
    async fn around<C: Call>(&self, call: C) -> C::Outcome {
        if self.0.load(Ordering::Relaxed) {
            return C::Outcome::fault(Fault::denied("banned"));
        }
        call.proceed().await
    }
}

const ANN: (&str, &str) = ("x-user", "ann");
const WAIT: (&str, &str) = ("prefer", "wait=30");

fn routes() -> Routes {
    let user = |headers: &HeaderMap| Some(headers.get("x-user")?.to_str().ok()?.to_owned());
    Routes::new("Trips")
        .principal(user)
        .route("/trips", post::<Book>().created(|to| format!("/trips/{to}")))
}

struct Agency {
    http: TestApp,
    /// No saga answers until it has a permit.
    gate: Arc<Semaphore>,
    is_banned: Arc<AtomicBool>,
}

impl Agency {
    async fn start(routes: Routes) -> Self {
        let (gate, is_banned) = (Arc::new(Semaphore::new(0)), Arc::<AtomicBool>::default());
        let trips = Trips(gate.clone());
        let node = Catga::builder().edge(Ban(is_banned.clone())).service(|_| trips);
        let node = node.start().await.expect("it starts");
        Self { http: TestApp::new(node, routes), gate, is_banned }
    }

    /// Begins a saga for Ann, and returns its location.
    async fn begin(&self, body: Value, headers: &[(&str, &str)]) -> String {
        let headers = [&[ANN, ("prefer", "Respond-Async")], headers].concat();
        let got = self.http.send("POST /trips", &headers, &body.to_string()).await;
        assert_eq!((got.status.as_u16(), got.header("retry-after")), (202, Some("1")), "{got:?}");
        assert_eq!(got.header("preference-applied"), Some("wait=1"));
        got.header("location").expect("a location").to_owned()
    }

    async fn get(&self, location: &str, headers: &[(&str, &str)]) -> TestResponse {
        self.http.send(&format!("GET {location}"), headers, "").await
    }
}

#[tokio::test]
async fn the_location_is_202_and_then_has_the_answer_of_the_call() {
    let agency = Agency::start(routes()).await;
    let key = ("idempotency-key", "../a+b&c%2F#");
    let location = agency.begin(json!({"to": "oslo"}), &[key]).await;
    for headers in [&[ANN][..], &[ANN, ("prefer", "wait=1")]] {
        let open = agency.get(&location, headers).await;
        let body = json!({"code": "saga-running", "key": key.1, "location": location});
        assert_eq!((open.status.as_u16(), open.json()), (202, body));
    }
    agency.gate.add_permits(1);
    let waited = agency.get(&location, &[ANN, WAIT]).await;
    assert_eq!(waited.header("cache-control"), Some("no-store"));
    let repeated = agency.http.send("POST /trips", &[ANN, key], r#"{"to":"oslo"}"#).await;
    for got in [waited, agency.get(&location, &[ANN]).await, repeated] {
        assert_eq!((got.status.as_u16(), got.json()), (201, json!("oslo")));
        assert_eq!(got.header("location"), Some("/trips/oslo"));
    }
}

#[tokio::test]
async fn only_the_caller_gets_the_answer_and_only_through_the_layers() {
    let agency = Agency::start(routes()).await;
    let location = agency.begin(json!({"to": "oslo"}), &[]).await;
    agency.gate.add_permits(1);
    assert_eq!(agency.get(&location, &[ANN, WAIT]).await.status, 201);
    for headers in [&[WAIT][..], &[("x-user", "bob"), WAIT]] {
        let got = agency.get(&location, headers).await;
        assert_eq!((got.status.as_u16(), &got.json()["code"]), (404, &json!("not-found")));
    }
    assert_eq!(agency.get("/catga/sagas/Book", &[ANN]).await.status, 400);
    agency.is_banned.store(true, Ordering::Relaxed);
    assert_eq!(agency.get(&location, &[ANN]).await.status, 403);
}

#[tokio::test]
async fn a_command_need_not_be_recorded_as_its_json() {
    let agency = Agency::start(routes()).await;
    let location = agency.begin(json!({"to": "oslo", "at": "2027-01-01T00:00:00Z"}), &[]).await;
    agency.gate.add_permits(1);
    assert_eq!(agency.get(&location, &[ANN, WAIT]).await.status, 201);
}

#[tokio::test]
async fn the_answer_of_a_later_run_is_at_the_same_location() {
    let agency = Agency::start(routes()).await;
    let key = ("idempotency-key", "k");
    let location = agency.begin(json!({"to": "again"}), &[key]).await;
    agency.gate.add_permits(1);
    agency.http.send("POST /trips", &[ANN, key, WAIT], r#"{"to":"again"}"#).await;
    assert_eq!(agency.get(&location, &[ANN]).await.json(), "rome");
    agency.is_banned.store(true, Ordering::Relaxed);
    assert_eq!(agency.get(&location, &[ANN]).await.status, 403);
}

#[tokio::test]
async fn rejections_and_failures_are_final_and_show_no_step() {
    for (to, code) in [("full", "trip.sold-out"), ("broken", "saga-failed")] {
        let agency = Agency::start(routes()).await;
        let location = agency.begin(json!({ "to": to }), &[]).await;
        agency.gate.add_permits(1);
        let problem = agency.get(&location, &[ANN, WAIT]).await.json();
        let got = json!([problem["status"], problem["code"], problem["retryable"]]);
        assert_eq!(got, json!([409, code, false]));
        assert!(!problem.to_string().contains("secret"), "{problem}");
    }
}

#[tokio::test]
async fn the_location_has_the_prefixes_of_proxies_and_routers() {
    let mut agency = Agency::start(routes()).await;
    let proxy = ("x-forwarded-prefix", "/eu");
    let location = agency.begin(json!({"to": "oslo"}), &[proxy, ("idempotency-key", "k")]).await;
    assert_eq!(location, "/eu/catga/sagas/Book?key=k");
    agency.http.app = Router::new().nest("/v1", agency.http.app);
    let got = agency.get("/v1/catga/sagas/Book?key=k", &[ANN, proxy]).await;
    assert_eq!(got.header("location"), Some("/eu/v1/catga/sagas/Book?key=k"));
}

#[tokio::test]
async fn only_the_route_of_a_saga_has_a_location_and_openapi_describes_it() {
    let document = Agency::start(routes()).await.get("/openapi.json", &[]).await.json();
    check_references(&document, &document);
    let responses = &document["paths"]["/trips"]["post"]["responses"];
    assert!(responses["202"]["headers"]["Location"].is_object(), "{responses}");
    let answers = &document["paths"]["/catga/sagas/Book"]["get"]["responses"];
    for status in ["201", "202", "409"] {
        assert_eq!(answers[status], responses[status], "{status}");
    }
    assert!(answers["404"].is_object() && answers["413"].is_null(), "{answers}");
    let without = Agency::start(Routes::new("Trips")).await;
    assert_eq!(without.get("/catga/sagas/Book?key=k", &[]).await.json()["code"], "no-route");
    let shop = crate::order_routes::start().await.send("GET /openapi.json", &[], "").await;
    assert!(!shop.text().contains("/catga/sagas") && !shop.text().contains("SagaAccepted"));
}

async fn serve(routes: Routes) -> Serving {
    let node = Agency::start(Routes::new("Trips")).await.http.node;
    serve_routes(node, Arc::default(), routes, |server| server.admin(token())).await
}

async fn request(serving: &Serving, line: &str, token: &str) -> String {
    serving.ask(line, &format!("authorization: Bearer {token}\r\n")).await
}

#[tokio::test]
async fn routes_for_operators_require_the_token_and_valid_parameters() {
    let serving = serve(Routes::new("Trips").route("/trips", post::<Book>().for_operators())).await;
    for (line, status) in [
        ("GET /catga/sagas/Book?key=k", "404"),
        ("GET /cluster/sagas?state=%20Paused", "200"),
        ("GET /cluster/sagas?state=ended", "200"),
        ("GET /cluster/sagas?state=gone", "400"),
        ("GET /cluster/sagas?limit=0", "400"),
        ("GET /cluster/sagas/c/k", "404"),
        ("POST /cluster/sagas/c/k/cancel?reason=%20", "400"),
        ("POST /cluster/sagas/c/k/retry", "404"),
        ("POST /cluster/sagas/c/k/skip?principle=ann", "400"),
        ("POST /cluster/sagas/c/k/accept", "404"),
        ("POST /cluster/sagas/c/k/replace", "400"),
        ("POST /cluster/sagas/c/k/settle?step=0&notRun", "404"),
        ("POST /cluster/sagas/c/k/settle?step=0", "400"),
        ("POST /cluster/sagas/c/k/settle?step=-1&notRun", "400"),
        ("GET /cluster/imports/a/lost", "404"),
        ("POST /cluster/imports/a/resume", "404"),
        ("POST /cluster/imports/a/hand-over?withSends=a&withSends=b", "404"),
        ("POST /cluster/imports/a/hand-over?into=elsewhere", "400"),
        ("GET /cluster/importers", "200"),
        ("DELETE /cluster/importers/a", "404"),
        ("GET /cluster/sends", "200"),
        ("GET /cluster/sends/s", "404"),
        ("POST /cluster/sends/s/retry", "404"),
        ("DELETE /cluster/sends/s", "404"),
        ("GET /cluster/schedules", "200"),
        ("DELETE /cluster/schedules/s", "404"),
        ("GET /cluster/leases?from=a&limit=1", "200"),
        ("GET /cluster/leases?limit=0", "400"),
        ("GET /cluster/leases?name=a", "400"),
        ("POST /cluster/resume", "204"),
    ] {
        for (token, status) in [("wrong", "401"), (TOKEN, status)] {
            let answer = request(&serving, line, token).await;
            assert_eq!(&answer[9..12], status, "{line}: {answer}");
        }
    }
}

#[tokio::test]
async fn the_routes_and_operation_names_of_the_program_take_precedence() {
    let own = || axum::routing::get(async || "its own");
    let router = Router::new().route("/cluster/sagas", own()).route("/catga/sagas/Book", own());
    let routes =
        routes().merge(router).route("/cluster/sends/{to}", post::<Book>().operation("ListSagas"));
    let serving = serve(routes).await;
    for line in ["GET /cluster/sagas", "GET /catga/sagas/Book"] {
        assert!(request(&serving, line, TOKEN).await.ends_with("its own"), "{line}");
    }
    let document = request(&serving, "GET /openapi.json", "").await;
    let count = |name| document.matches(&format!(r#""operationId":"{name}""#)).count();
    assert_eq!(["ListSagas", "ShowSend", "ListSends", "ListLeases"].map(count), [1, 0, 1, 1]);
}
