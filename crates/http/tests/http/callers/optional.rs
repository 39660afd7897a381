//! An open route gives its message the caller, or `None` for a guest.

use axum::body::Body;
use catga::prelude::*;
use catga::{Builder, States};
use catga_http::{Authentication, Principal, Routes, get, post};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::client::request;
use crate::store::{Served, by_header};

const ANN: &str = "0198c0de-0000-7000-8000-000000000007";

#[derive(Id, Serialize, Deserialize, ToSchema)]
struct UserId(Uuid);

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "article.read", reply = String)]
struct Read {
    #[serde(alias = "user", default = "somebody")]
    viewer: Option<Uuid>,
    tenant: Option<String>,
    article: Option<String>,
}

#[allow(clippy::unnecessary_wraps, reason = "it is the default of an `Option`")]
fn somebody() -> Option<Uuid> {
    Some(Uuid::nil())
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "article.comment", reply = String)]
struct Comment {
    #[serde(flatten)]
    by: Author,
    text: String,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Author {
    #[serde(alias = "user", skip_serializing_if = "Option::is_none")]
    viewer: Option<UserId>,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "profile.get", reply = String)]
struct GetProfile {
    plain: Uuid,
    typed: UserId,
    #[serde(default)]
    name: String,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "draft.read", reply = Option<String>)]
struct ReadDraft {
    #[serde(flatten)]
    reader: Reader,
}

/// Its schema has a field `viewer`, which serde reads as `user`. Flattening hides that from the checks at the start.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(from = "SentReader")]
struct Reader {
    #[serde(skip_serializing_if = "Option::is_none")]
    viewer: Option<String>,
}

#[derive(Deserialize)]
struct SentReader {
    user: Option<String>,
}

impl From<SentReader> for Reader {
    fn from(sent: SentReader) -> Self {
        Self { viewer: sent.user }
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "article.commented", stream = Article, key = article)]
struct Commented {
    article: String,
}

#[derive(Clone, Default)]
struct Article {
    comments: u32,
}

#[aggregate(name = "article")]
impl Article {
    fn commented(&mut self, _event: &Commented) {
        self.comments += 1;
    }
}

struct Blog(States<Article>);

fn name_of(id: Option<impl ToString>) -> String {
    id.map_or_else(|| "nobody".to_owned(), |id| id.to_string())
}

#[service]
impl Blog {
    async fn read(&self, query: Read) -> Answer<String> {
        let comments = self.0.get("tea").await?.map_or(0, |article| article.comments);
        Ok(format!("{} of {}: {comments}", name_of(query.viewer), name_of(query.tenant)))
    }

    async fn comment(&self, cmd: Comment, tx: &mut Tx) -> Answer<String> {
        tx.append(Commented { article: "tea".to_owned() });
        Ok(format!("{}: {}", name_of(cmd.by.viewer), cmd.text))
    }

    async fn profile(&self, query: GetProfile) -> Answer<String> {
        Ok(format!("{} {}", query.plain, query.typed))
    }

    async fn draft(&self, query: ReadDraft) -> Answer<Option<String>> {
        Ok(query.reader.viewer)
    }
}

fn blog() -> Builder {
    Catga::builder().separate_tenants().shared_by_tenants::<Article>().service(|n| Blog(n.states()))
}

/// Takes a token `ID[,TENANT]` at its word.
fn by_token() -> Authentication {
    Authentication::token("Token", async |_: Node, token: String| {
        Ok(match token.split_once(',') {
            Some((id, tenant)) => Principal::new(id).with_tenant(tenant),
            None => Principal::new(token),
        })
    })
}

fn routes() -> Routes {
    let of_tenant = get::<Read>().open().caller_is("viewer").tenant_is("tenant");
    Routes::new("Blog")
        .route("/article", get::<Read>().open().any_tenant().caller_is("viewer").live())
        .route("/tenant", of_tenant.operation("ReadOfTenant"))
        .route("/public", get::<Read>().open().any_tenant().operation("ReadPublic"))
        .route("/comments", post::<Comment>().open().caller_is("viewer").ignore_unknown_fields())
}

async fn start(routes: Routes) -> TestApp {
    TestApp::new(blog().start().await.expect("it starts"), routes)
}

#[tokio::test]
async fn a_guest_is_none_and_a_caller_is_its_id() {
    let app = start(routes().callers(by_token())).await;
    let ann = format!("Token {ANN}");
    let ann = [("authorization", ann.as_str())];
    let of_acme = format!("Token {ANN},acme");
    let of_acme = [("authorization", of_acme.as_str())];
    assert_eq!(app.send("GET /article", &[], "").await.json(), "nobody of nobody: 0");
    assert_eq!(app.send("GET /article", &ann, "").await.json(), format!("{ANN} of nobody: 0"));
    assert_eq!(app.send("GET /tenant", &[], "").await.json(), "nobody of nobody: 0");
    assert_eq!(app.send("GET /tenant", &of_acme, "").await.json(), format!("{ANN} of acme: 0"));
    assert_eq!(app.send("GET /tenant", &ann, "").await.status, 403);
    let comment = r#"{"text": "fine"}"#;
    assert_eq!(app.send("POST /comments", &[], comment).await.json(), "nobody: fine");
    assert_eq!(app.send("POST /comments", &ann, comment).await.json(), format!("{ANN}: fine"));
    assert_eq!(app.send("GET /article", &[("authorization", "Basic a")], "").await.status, 401);
}

#[tokio::test]
async fn a_guest_cannot_set_the_field_in_any_spelling() {
    let draft = get::<ReadDraft>().open().caller_is("viewer");
    let by_path = get::<Read>().open().any_tenant().caller_is("viewer").operation("ReadByPath");
    let routes = routes().route("/draft", draft).route("/articles/{article}", by_path);
    let app = start(routes.callers(by_token())).await;
    for name in ["viewer", "%76iewer", "user", "Viewer"] {
        let refused = app.send(&format!("GET /article?{name}={ANN}"), &[], "").await;
        assert_eq!(refused.status, 400, "{name}: {}", refused.text());
    }
    let refused = app.send("GET /tenant?tenant=acme", &[], "").await;
    assert_eq!(refused.errors(), ["tenant: is taken from the credential; leave it out"]);
    for name in ["viewer", r"\u0076iewer", "user"] {
        let body = format!(r#"{{"text": "a", "{name}": "{ANN}"}}"#);
        assert_eq!(app.send("POST /comments", &[], &body).await.status, 400, "{name}");
    }
    let in_query = format!("POST /comments?viewer={ANN}");
    assert_eq!(app.send(&in_query, &[], r#"{"text": "a"}"#).await.status, 400);
    assert_eq!(app.send("POST /comments", &[], &format!(r#"["{ANN}", "a"]"#)).await.status, 400);
    let renamed = app.send("GET /draft?user=ann", &[], "").await;
    assert_eq!(renamed.status, 403, "{}", renamed.text());

    let nested = axum::Router::new().nest("/as/{viewer}", app.app);
    let nested = TestApp { node: app.node, app: nested };
    let ignored = nested.send(&format!("GET /as/{ANN}/article"), &[], "").await;
    assert_eq!(ignored.json(), "nobody of nobody: 0");
    assert_eq!(nested.send(&format!("GET /as/{ANN}/articles/tea"), &[], "").await.status, 401);
}

#[tokio::test]
async fn a_field_that_cannot_be_none_is_an_error_at_the_start() {
    let node = blog().start().await.expect("it starts");
    let closed = || Routes::new("").callers(by_token());
    let profile = || get::<GetProfile>().open();
    let read = || get::<Read>().open();
    for (routes, expected) in [
        (closed().route("/a", profile().caller_is("plain")), "make `plain` an `Option`"),
        (closed().route("/a", profile().caller_is("typed")), "make `typed` an `Option`"),
        (closed().route("/a", profile().tenant_is("name")), "make `name` an `Option`"),
        (closed().route("/{viewer}", read().caller_is("viewer")), "take `viewer` out of the path"),
        (closed().tenant_field("tenant").route("/a", read()), "no caller's tenant fills `tenant`"),
    ] {
        let error = routes.into_router(node.clone()).expect_err(expected).to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let explicit = closed().tenant_field("tenant").route("/a", read().tenant_is("tenant"));
    assert!(explicit.into_router(node).is_ok());
}

#[tokio::test]
async fn the_caller_fills_a_uuid_and_an_id() {
    let profile = get::<GetProfile>().caller_is("plain").tenant_is("typed");
    let swapped = get::<GetProfile>().caller_is("typed").tenant_is("plain").operation("Swapped");
    let routes = Routes::new("").callers(by_token()).route("/a", profile).route("/b", swapped);
    let app = start(routes).await;
    let nil = Uuid::nil();
    let ann = format!("Token {ANN},{nil}");
    let ann = [("authorization", ann.as_str())];
    assert_eq!(app.send("GET /a", &ann, "").await.json(), format!("{ANN} {nil}"));
    assert_eq!(app.send("GET /b", &ann, "").await.json(), format!("{nil} {ANN}"));
}

#[tokio::test]
async fn no_cache_gives_the_reply_of_a_guest_to_a_caller() {
    let app = start(routes().callers(by_token())).await;
    let guest = app.send("GET /tenant", &[], "").await;
    let tag = guest.header("etag").expect("a tag");
    let unchanged = app.send("GET /tenant", &[("if-none-match", tag)], "").await;
    assert_eq!(unchanged.status, 304);
    let ann = format!("Token {ANN},acme");
    let caller =
        app.send("GET /tenant", &[("if-none-match", tag), ("authorization", &ann)], "").await;
    assert_eq!(caller.status, 200);
    for response in [&guest, &unchanged, &caller] {
        assert_eq!(response.header("cache-control"), Some("private"));
        assert_eq!(response.header("vary"), Some("authorization"));
    }
    let public = app.send("GET /public", &[], "").await;
    assert_eq!((public.header("cache-control"), public.header("vary")), (None, None));

    // The server does not know which headers this function reads.
    let app = start(routes().callers(by_header)).await;
    assert_eq!(app.send("GET /tenant", &[], "").await.header("vary"), Some("*"));
}

#[tokio::test]
async fn a_live_query_keeps_its_guest_or_caller() {
    let served = Served::start_with(blog(), routes().callers(by_token()), |server| server).await;
    let ann = format!("Token {ANN}");
    let headers = [("accept", "text/event-stream"), ("authorization", ann.as_str())];
    let mut streams = Vec::new();
    for (name, headers) in [("nobody", &headers[..1]), (ANN, &headers[..])] {
        let response = request(served.connect().await, "GET /article", headers, "").await;
        let response = response.expect("it responds");
        let vary: Vec<_> = response.headers().get_all("vary").iter().collect();
        assert_eq!(vary, ["authorization", "accept"]);
        streams.push((name, Body::new(response.into_body())));
    }
    served.send("POST /comments", &[], r#"{"text": "a"}"#).await;
    for (name, mut body) in streams {
        let mut events = String::new();
        while !events.contains(": 1\"") {
            let frame = body.frame().await.expect("it is open").expect("a frame");
            events.push_str(&String::from_utf8_lossy(frame.data_ref().expect("data")));
        }
        assert!(events.contains(&format!("\"{name} of nobody: 1\"")), "{events}");
    }
}

#[tokio::test]
async fn the_query_of_a_stream_decides_about_guests_too() {
    let reader = get::<Read>().open().any_tenant().caller_is("viewer");
    let is_ann = |reply: &String| reply.starts_with(ANN);
    let routes = Routes::new("").callers(by_token());
    let app = start(routes.events_where::<Article, _>("/{article}/events", reader, is_ann)).await;
    let line = format!("GET /tea/events?viewer={ANN}");
    assert_eq!(app.send(&line, &[], "").await.status, 403);
    let ann = app.send(&line, &[("authorization", &format!("Token {ANN}"))], "").await;
    assert_eq!((ann.status.as_u16(), ann.header("vary")), (200, Some("authorization")));
}

#[tokio::test]
async fn openapi_has_the_credential_as_optional_and_lacks_the_field() {
    let app = start(routes().callers(by_token()).open_api_page()).await;
    let document = app.send("GET /openapi.json", &[], "").await.json();
    let read = &document["paths"]["/article"]["get"];
    assert_eq!(read["security"], json!([{}, {"callers": []}]));
    let names = read["parameters"].as_array().expect("a list").iter();
    let names: Vec<&Value> = names.map(|parameter| &parameter["name"]).collect();
    assert!(names.contains(&&json!("article")) && !names.contains(&&json!("viewer")));
    assert_eq!(document["paths"]["/public"]["get"]["security"], Value::Null);
}
