//! `token_is` gives a message the token by which its caller was authenticated.

use catga::Password;
use catga::prelude::*;
use catga_http::{ApiKeys, Authentication, Principal, Routes, get, post};
use serde_json::json;
use tracing::Level;
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::logging::Lines;
use crate::store::by_header;

const ANN: [(&str, &str); 1] = [("authorization", "token  s3cret")];

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "session.echo", reply = Option<String>)]
struct Echo {
    #[serde(alias = "session")]
    token: Option<Password>,
    count: Option<u32>,
    colour: Option<Colour>,
    note: Option<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
enum Colour {
    Red,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "session.end", reply = String)]
struct LogOut {
    user: String,
    #[serde(alias = "session")]
    token: Password,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "session.echo-renamed")]
struct EchoRenamed {
    #[serde(flatten)]
    session: Session,
}

/// Its schema has a field `token`, which serde reads as `session`.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(from = "SentSession")]
struct Session {
    token: Password,
}

#[derive(Deserialize)]
struct SentSession {
    session: Password,
}

impl From<SentSession> for Session {
    fn from(sent: SentSession) -> Self {
        Self { token: sent.session }
    }
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "board.role", reply = Option<String>)]
struct GetRole {
    board: String,
    token: Password,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "board.opened", stream = Board, key = board)]
struct Opened {
    board: String,
}

#[derive(Clone, Default)]
struct Board;

#[aggregate(name = "board")]
impl Board {
    fn opened(&mut self, _event: &Opened) {}
}

struct Sessions;

#[service]
impl Sessions {
    async fn echo(&self, query: Echo) -> Answer<Option<String>> {
        Ok(query.token.map(|token| token.expose().to_owned()))
    }

    async fn log_out(&self, cmd: LogOut) -> Answer<String> {
        Ok(format!("{} {}", cmd.user, cmd.token.expose()))
    }

    async fn echo_renamed(&self, _query: EchoRenamed) -> Answer<()> {
        Ok(())
    }

    async fn role(&self, query: GetRole) -> Answer<Option<String>> {
        Ok((query.token.expose() == "s3cret").then(|| "owner".to_owned()))
    }
}

/// Each token is Ann's. With the token `of-acme` she has a tenant.
fn by_token() -> Authentication {
    Authentication::token("Token", async |_: Node, token: String| {
        let ann = Principal::new("ann");
        Ok(if token == "of-acme" { ann.with_tenant("acme") } else { ann })
    })
}

fn routes() -> Routes {
    Routes::new("")
        .open_api_page()
        .route("/session", get::<Echo>().token_is("token"))
        .route("/open", get::<Echo>().open().token_is("token").operation("Open"))
        .route("/logout", post::<LogOut>().caller_is("user").token_is("token"))
}

async fn start_node() -> Node {
    Catga::builder().service(|_| Sessions).start().await.expect("it starts")
}

async fn start(routes: Routes) -> TestApp {
    TestApp::new(start_node().await, routes.callers(by_token()))
}

#[tokio::test]
async fn the_field_has_the_token_of_a_caller_and_is_none_for_a_guest() {
    let app = start(routes()).await;
    assert_eq!(app.send("GET /session", &ANN, "").await.json(), "s3cret");
    assert_eq!(app.send("GET /open", &ANN, "").await.json(), "s3cret");
    assert_eq!(app.send("POST /logout", &ANN, "").await.json(), "ann s3cret");
    assert_eq!(app.send("POST /logout", &ANN, "{}").await.json(), "ann s3cret");
    assert_eq!(app.send("GET /session", &[], "").await.status, 401);
    let guest = app.send("GET /open", &[], "").await;
    assert_eq!((guest.status.as_u16(), guest.header("vary")), (200, Some("authorization")));
    assert_eq!(guest.json(), json!(null));

    let node = Catga::builder().separate_tenants().service(|_| Sessions).start().await;
    let app = TestApp::new(node.expect("it starts"), routes().callers(by_token()));
    let of_acme = [("authorization", "Token of-acme")];
    assert_eq!(app.send("GET /session", &of_acme, "").await.json(), "of-acme");
}

#[tokio::test]
async fn no_client_sets_the_field_and_no_error_or_log_shows_it() {
    let lines = Lines::new(Level::TRACE, "catga");
    let _guard = lines.capture();
    let routes = routes()
        .route("/renamed", get::<EchoRenamed>().token_is("token"))
        .route("/colour", get::<Echo>().token_is("colour").operation("OfColour"))
        .route("/notes/{note}", get::<Echo>().token_is("token").operation("OfNote"));
    let app = start(routes).await;
    let nested = axum::Router::new().nest("/as/{token}", app.app.clone());
    let nested = TestApp { node: app.node.clone(), app: nested };
    for (app, line, body, status) in [
        (&app, "GET /session?token=other", "", 400),
        (&app, "GET /session?session=other", "", 400),
        (&app, "POST /logout", r#"{"token": "other"}"#, 400),
        (&app, "POST /logout", r#"{"session": "other"}"#, 400),
        (&app, "POST /logout?token=other", "", 400),
        (&app, "GET /renamed?session=other", "", 403),
        (&app, "GET /colour", "", 400),
        (&nested, "GET /as/other/notes/a", "", 400),
    ] {
        let refused = app.send(line, &ANN, body).await;
        assert_eq!(refused.status, status, "{line} {body}: {}", refused.text());
        assert!(!refused.text().contains("s3cret"), "{}", refused.text());
    }
    assert_eq!(app.send("GET /open?token=other", &[], "").await.status, 400);
    assert_eq!(app.send("POST /logout", &ANN, "").await.status, 200);
    let log = lines.take().join("\n");
    assert!(log.contains("/logout") && !log.contains("s3cret"), "{log}");
}

#[tokio::test]
async fn a_caller_with_another_credential_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.toml");
    let key = ApiKeys::add(&file, &Principal::new("billing")).expect("it is added");
    let keys = ApiKeys::in_file(&file).expect("the file is valid").prefix("key:");
    let app =
        start(routes().callers(keys).callers(Authentication::from(by_header).prefix("web:"))).await;
    let bearer = format!("Bearer {key}");
    assert_eq!(app.send("GET /session", &[("authorization", &bearer)], "").await.json(), key);
    // The first kind of credential decides, so nobody has checked the token beside it.
    for other in [("x-user", "bob"), ("x-api-key", key.as_str())] {
        for headers in [&[other][..], &[other, ANN[0]]] {
            for line in ["GET /session", "GET /open"] {
                let (status, detail) = app.send(line, headers, "").await.problem();
                assert_eq!(status, 403, "{line} {headers:?}");
                assert!(detail.contains("by a token in `Authorization`"), "{detail}");
            }
        }
    }
}

#[tokio::test]
async fn openapi_lacks_the_field_and_the_refused_credentials() {
    let app = start(routes().callers(Authentication::from(by_header).prefix("web:"))).await;
    let document = app.send("GET /openapi.json", &[], "").await.json();
    let paths = &document["paths"];
    let parameters = paths["/session"]["get"]["parameters"].as_array().expect("a list");
    let has = |name: &str| parameters.iter().any(|parameter| parameter["name"] == name);
    assert!(has("note") && !has("token"));
    assert_eq!(paths["/logout"]["post"]["requestBody"], json!(null));
    assert_eq!(paths["/session"]["get"]["security"], json!([{"callers2": []}]));
    assert_eq!(paths["/open"]["get"]["security"], json!([{}, {"callers2": []}]));
}

#[tokio::test]
async fn the_query_of_a_stream_decides_by_the_token() {
    let role = get::<GetRole>().token_is("token");
    let app =
        start(Routes::new("").events_where::<Board, _>("/{board}/events", role, Option::is_some))
            .await;
    assert_eq!(app.send("GET /tea/events", &ANN, "").await.status, 200);
    let other = [("authorization", "Token other")];
    assert_eq!(app.send("GET /tea/events", &other, "").await.status, 403);
}

#[tokio::test]
async fn a_field_that_can_get_no_token_is_an_error_at_the_start() {
    let node = start_node().await;
    let closed = || Routes::new("").callers(by_token());
    let echo = |field| get::<Echo>().token_is(field);
    for (routes, expected) in [
        (Routes::new("").route("/a", echo("token")), "`.token_is(…)` needs callers"),
        (
            Routes::new("").callers(by_header).route("/a", echo("token")),
            "add `Authentication::token`",
        ),
        (closed().route("/a", echo("tokn")), "has no field `tokn`"),
        (closed().route("/a", echo("count")), "cannot hold a token"),
        (closed().route("/{token}", echo("token")), "take `token` out of the path"),
        (closed().route("/a", echo("note").caller_is("note")), "both fill `note`"),
        (closed().route("/a", echo("token").for_operators()), "contradicts `.token_is(…)`"),
        (
            closed().route("/a", post::<LogOut>().open().token_is("token")),
            "make `token` an `Option`",
        ),
    ] {
        let error = routes.into_router(node.clone()).expect_err(expected).to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}
