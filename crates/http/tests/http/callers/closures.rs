//! Functions and closures authenticate callers, and get the node.

use std::sync::{Arc, Mutex};

use axum::http::request::Parts;
use catga::prelude::*;
use catga_http::{Authentication, AuthenticationError, Principal, Problem, Rate, Routes, get};
use catga_testkit::Wait;
use serde_json::json;
use tracing::Level;
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::logging::Lines;
use crate::store::{Served, WhoAmI, builder, by_header};

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "session.find", reply = String, error = NoSession)]
struct FindSession {
    token: String,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum NoSession {
    #[error("the session has ended")]
    #[rejection(kind = Unauthenticated)]
    Ended,
    #[error("the table 4711 is locked")]
    Locked,
}

#[derive(Default)]
struct Sessions {
    /// Tells a test when the node drops this service.
    _owned: Arc<()>,
}

#[service]
impl Sessions {
    async fn find(&self, query: FindSession) -> Answer<String, NoSession> {
        match query.token.as_str() {
            "of-ann" => Ok("ann".to_owned()),
            "fault" => Err(Fault::denied("the table 4711 is closed").into()),
            "locked" => Err(NoSession::Locked.into()),
            _ => Err(NoSession::Ended.into()),
        }
    }
}

async fn start_node() -> Node {
    builder().service(|_| Sessions::default()).start().await.expect("it starts")
}

async fn by_session(node: Node, token: String) -> Result<Principal, AuthenticationError> {
    if token == "offline" {
        Err(Fault::internal("the disk 4711 is full"))?;
    }
    Ok(Principal::new(node.ask(FindSession { token }).await?))
}

async fn by_cookie(node: Node, request: &Parts) -> Result<Option<Principal>, AuthenticationError> {
    let Some(cookie) = request.headers.get("cookie") else { return Ok(None) };
    by_session(node, String::from_utf8_lossy(cookie.as_bytes()).into_owned()).await.map(Some)
}

fn routes() -> Routes {
    let refuse = async || Problem::of(axum::http::StatusCode::UNAUTHORIZED, "no", "no");
    Routes::new("")
        .open_api_page()
        .route("/me", get::<WhoAmI>())
        .route("/open", get::<WhoAmI>().open().operation("Open"))
        .route("/sessions/{token}", get::<FindSession>().open())
        .merge(axum::Router::new().route("/own", axum::routing::get(refuse)))
}

async fn start(scheme: &'static str) -> TestApp {
    TestApp::new(start_node().await, routes().callers(Authentication::token(scheme, by_session)))
}

#[tokio::test]
async fn an_async_closure_asks_the_node_about_the_request() {
    let header = "cookie".to_owned();
    let by_cookie = Authentication::from_fn(async move |node: Node, request: &Parts| {
        let Some(cookie) = request.headers.get(&header) else { return Ok(None) };
        let token = String::from_utf8_lossy(cookie.as_bytes()).into_owned();
        Ok(Some(Principal::new(node.ask(FindSession { token }).await?)))
    });
    let app = TestApp::new(start_node().await, routes().callers(by_cookie));
    assert!(app.send("GET /me", &[("cookie", "of-ann")], "").await.text().contains("ann"));
    assert_eq!(app.send("GET /me", &[("cookie", "old")], "").await.status, 401);
    assert_eq!(app.send("GET /me", &[("cookie", "fault")], "").await.status, 503);
    assert_eq!(app.send("GET /open", &[], "").await.status, 200);
}

#[tokio::test]
async fn no_authenticator_keeps_the_node_after_its_server() {
    let start = "of-".to_owned();
    let by_name = Authentication::token("Token", async move |node: Node, name: String| {
        by_session(node, format!("{start}{name}")).await
    });
    let routes =
        routes().callers(by_name).callers(Authentication::from_fn(by_cookie).prefix("web:"));
    let service = Arc::new(());
    let sessions = Sessions { _owned: Arc::clone(&service) };
    let node = builder().service(|_| sessions).start().await.expect("it starts");
    let app = TestApp::new(node, routes);
    for credential in [("authorization", "Token ann"), ("cookie", "of-ann")] {
        assert!(app.send("GET /me", &[credential], "").await.text().contains("ann"));
    }
    assert_eq!(Arc::strong_count(&service), 2);
    drop(app);
    Wait::secs(10).until("the node drops its services", || Arc::strong_count(&service) == 1).await;
}

#[tokio::test]
async fn the_state_of_a_plain_closure_need_not_be_clone() {
    let user = Mutex::new("ann");
    let as_user = move |_: &Parts| {
        let user = *user.lock().expect("not poisoned");
        async move { Ok(Some(Principal::new(user))) }
    };
    let app = TestApp::new(start_node().await, routes().callers(as_user));
    assert!(app.send("GET /me", &[], "").await.text().contains("ann"));
}

#[tokio::test]
async fn a_token_follows_its_scheme_in_any_case() {
    for (scheme, other) in [("Token", "Bearer"), ("Bearer", "Token")] {
        let app = start(scheme).await;
        let open = async |value: &str| app.send("GET /open", &[("authorization", value)], "").await;
        for scheme in [scheme.to_owned(), scheme.to_uppercase(), scheme.to_lowercase() + " "] {
            assert!(open(&format!("{scheme} of-ann")).await.text().starts_with("\"ann"));
        }
        assert!(app.send("GET /open", &[], "").await.text().starts_with("\"-"));
        let ended = open(&format!("{scheme} old")).await;
        assert_eq!(ended.problem(), (401, "the session has ended".to_owned()));
        for wrong in [format!("{other} of-ann"), scheme.to_owned(), "of-ann".to_owned()] {
            let (status, detail) = open(&wrong).await.problem();
            assert_eq!(status, 401);
            assert!(detail.contains(&format!("`Authorization: {scheme} …`")), "{detail}");
        }
    }
}

#[tokio::test]
async fn each_401_names_the_scheme() {
    let app = start("Token").await;
    let ann = [("authorization", "Token of-ann")];
    for (line, headers) in [
        ("GET /me", &[][..]),
        ("GET /me", &[("authorization", "Token old")]),
        ("GET /me", &[("authorization", "Bearer of-ann")]),
        ("GET /sessions/old", &[]),
        ("GET /own", &[]),
        ("GET /own", &ann),
    ] {
        let refused = app.send(line, headers, "").await;
        let challenges: Vec<_> = refused.headers.get_all("www-authenticate").iter().collect();
        assert_eq!(challenges, ["Token"], "{line} {headers:?}");
    }
    let ended = start("Bearer").await.send("GET /me", &[("authorization", "Bearer old")], "").await;
    let challenge = ended.header("www-authenticate").expect("a challenge");
    assert!(challenge.starts_with("Bearer error=\"invalid_token\""), "{challenge}");
}

#[tokio::test]
async fn bearer_stays_among_the_challenges_where_a_route_takes_it() {
    let token = || by_scheme_alone("Token");
    let served = Served::start(Routes::new("").callers(token())).await;
    let both = Routes::new("").callers(token().prefix("a:")).callers(by_header);
    let both = Served::start(both.route("/me", get::<WhoAmI>())).await;
    for (refused, expected) in [
        (served.get("/cluster/letters", &[]).await, &["Bearer"][..]),
        (served.get("/metrics", &[]).await, &["Bearer", "Token"]),
        (both.get("/me", &[]).await, &["Bearer", "Token"]),
    ] {
        let challenges: Vec<_> = refused.headers.get_all("www-authenticate").iter().collect();
        assert_eq!(challenges, expected);
    }
}

fn by_scheme_alone(scheme: &'static str) -> Authentication {
    Authentication::token(scheme, async |_: Node, token: String| Ok(Principal::new(token)))
}

#[tokio::test]
async fn openapi_names_the_scheme() {
    let description = "The word `Token`, a space, and the token";
    let key = json!({"type": "apiKey", "in": "header", "name": "Authorization", "description": description});
    for (scheme, expected) in
        [("Token", key), ("Bearer", json!({"type": "http", "scheme": "bearer"}))]
    {
        let document = start(scheme).await.send("GET /openapi.json", &[], "").await.json();
        assert_eq!(document["components"]["securitySchemes"]["callers"], expected);
    }
}

#[tokio::test]
async fn a_failure_gives_503_and_only_the_log_has_its_text() {
    let lines = Lines::new(Level::DEBUG, "catga_http");
    let _guard = lines.capture();
    let app = start("Token").await;
    for token in ["Token offline", "Token fault", "Token locked"] {
        let failed = app.send("GET /open", &[("authorization", token)], "").await;
        assert_eq!(failed.status, 503, "{token}");
        assert!(failed.header("retry-after").is_some() && !failed.text().contains("4711 is"));
        let trace = failed.json()["traceId"].as_str().expect("an id").to_owned();
        let lines = lines.take();
        assert!(
            lines.iter().any(|line| line.contains("4711 is") && line.contains(&trace)),
            "{lines:?}"
        );
    }
}

#[tokio::test]
async fn wrong_tokens_stop_further_checks_but_no_guest() {
    let node = start_node().await;
    let routes = routes().failed_authentications(Rate::per_minute(1).burst(1));
    let app = TestApp::new(node, routes.callers(Authentication::token("Token", by_session)));
    let wrong = [("authorization", "Token old")];
    assert_eq!(app.send("GET /open", &wrong, "").await.status, 401);
    assert_eq!(app.send("GET /open", &wrong, "").await.status, 429);
    assert_eq!(app.send("GET /open", &[], "").await.status, 200);
}

#[tokio::test]
async fn a_scheme_that_gets_no_request_is_an_error_at_the_start() {
    let node = start_node().await;
    let with = |scheme| Routes::new("").callers(by_scheme_alone(scheme));
    for (routes, expected) in [
        (with("Token "), "must be one word"),
        (with(""), "must be one word"),
        (with("Token").callers(by_scheme_alone("token").prefix("a:")), "would get no request"),
    ] {
        let error = routes.into_router(node.clone()).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}
