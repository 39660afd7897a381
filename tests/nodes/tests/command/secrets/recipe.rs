//! Runs the program of the recipe for passwords. `recipe/program.rs.in` is a copy of it, which a test compares.
//! Its extension keeps formatters from changing it.

use std::cell::RefCell;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use catga::FaultCode;
use catga::http::Caller;
use catga_testkit::{SkippingHost, Wait, run};
use catga_tests::TestCluster;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tower::ServiceExt;

include!("recipe/program.rs.in");

const ANN: &str = "ann@example.com";
const FIRST: &str = "open sesame, said Ali";
const SECOND: &str = "open barley, said Cassim";
const RESET_KEY: (&str, &str) = ("idempotency-key", "c41d9b7a-03e6-4f58-a2b9-7e5d10c8f364");
const LOGIN_KEY: (&str, &str) = ("idempotency-key", "5f0c6f0e-8a52-4c1b-9d37-6b1e2a7c4d90");
const WAIT: Wait = Wait::secs(30);

thread_local! {
    /// The recipients and the texts of the mails that no test has read yet.
    static MAILS: RefCell<Vec<(String, String)>> = RefCell::default();
}

async fn send_mail(to: &str, text: &str) -> Result<(), Fault> {
    MAILS.with_borrow_mut(|mails| mails.push((to.to_owned(), text.to_owned())));
    Ok(())
}

fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// A client of one node.
struct Browser(Router, Node);

struct Response {
    status: u16,
    body: Value,
    /// The token in `Set-Cookie`.
    session: Option<String>,
}

impl Browser {
    fn of(node: &Node) -> Self {
        let me = axum::routing::get(async |caller: Caller| json!(*caller.id).to_string());
        let routes = routes().merge(Router::new().route("/me", me));
        Self(routes.into_router(node.clone()).expect("the routes are valid"), node.clone())
    }

    async fn send(&self, line: &str, header: Option<(&str, &str)>, body: Value) -> Response {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let mut request = Request::builder().method(method).uri(path);
        if let Some((name, value)) = header {
            request = request.header(name, value);
        }
        let request = request.header("content-type", "application/json");
        let request = request.body(Body::from(body.to_string())).expect("a request");
        let response = self.0.clone().oneshot(request).await.expect("a response");
        let status = response.status().as_u16();
        let cookie = response.headers().get("set-cookie").and_then(|line| line.to_str().ok());
        let session = cookie.and_then(|line| line.split(['=', ';']).nth(1)).map(str::to_owned);
        let body = to_bytes(response.into_body(), usize::MAX).await.expect("a body");
        Response { status, body: serde_json::from_slice(&body).unwrap_or_default(), session }
    }

    /// Requests a link, and returns the token in the mail.
    async fn link(&self, email: &str) -> String {
        let requested = self.send("POST /links", None, json!({ "email": email })).await;
        assert_eq!(requested.status, 204, "{}", requested.body);
        WAIT.until("a mail arrives", || MAILS.with_borrow(|mails| !mails.is_empty())).await;
        let (to, text) = MAILS.with_borrow_mut(|mails| mails.remove(0));
        assert_eq!(to, email.to_ascii_lowercase());
        let token = text.split_once('#').expect("a link").1;
        let tickets = self.1.states::<Ticket>();
        let is_issued = async || tickets.get(&sha256(token)).await.expect("it is read").is_some();
        WAIT.until_async("the job commits", is_issued).await;
        token.to_owned()
    }

    async fn set_password(&self, token: &str, password: &str) -> u16 {
        let body = json!({ "token": token, "password": password });
        self.send("PUT /password", None, body).await.status
    }

    async fn log_in(&self, email: &str, password: &str) -> Response {
        let body = json!({ "email": email, "password": password });
        // Only with a key would the journal keep an answer for a retry.
        self.send("POST /login", Some(LOGIN_KEY), body).await
    }

    async fn session(&self, password: &str) -> String {
        let Response { body, session, .. } = self.log_in(ANN, password).await;
        session.unwrap_or_else(|| panic!("{body}"))
    }

    async fn as_user(&self, line: &str, token: &str) -> Response {
        let header = ("cookie", &*format!("__Host-session={token}"));
        self.send(line, Some(header), json!({})).await
    }

    async fn me(&self, token: &str) -> Response {
        self.as_user("GET /me", token).await
    }
}

fn bytes_below(dir: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            bytes.extend(bytes_below(&path));
        } else {
            bytes.extend(path.as_os_str().as_encoded_bytes());
            // The log of the journal is allocated in advance, and searching its zeros would take many seconds.
            let file = fs::read(path).expect("a file");
            for block in file.chunks(4096).filter(|block| **block != [0; 4096]) {
                bytes.extend(block);
            }
        }
    }
    bytes
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// A password and its fast hashes, as bytes and as text.
fn traces_of(password: &str) -> Vec<Vec<u8>> {
    let short = catga_vocabulary::payload_hash(password.as_bytes());
    vec![
        password.into(),
        sha256(password).into(),
        Sha256::digest(password).to_vec(),
        short.to_le_bytes().into(),
        short.to_be_bytes().into(),
        short.to_string().into(),
        format!("{short:x}").into(),
    ]
}

#[test]
fn the_manual_has_this_program() {
    let manual = include_str!("../../../../../docs/recipes/passwords.md");
    assert!(manual.contains(include_str!("recipe/program.rs.in")), "copy the change to both files");
}

#[tokio::test]
async fn the_whole_flow_leaves_no_secret_on_the_disk_or_in_the_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = tempfile::NamedTempFile::new().expect("a file");
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::TRACE);
    let subscriber = subscriber.with_writer(log.reopen().expect("it opens")).finish();
    let _guard = tracing::subscriber::set_default(subscriber);
    // With this host the node has no threads of its own, whose lines the subscriber would miss.
    let builder = shop().host(Arc::new(SkippingHost::current())).data_dir(dir.path());
    let node = Box::pin(builder.start()).await.expect("it starts");
    let browser = Browser::of(&node);

    let sign_up = browser.link("Ann@example.com").await;
    assert_eq!(browser.me(&sign_up).await.status, 401, "a link is no session");
    assert_eq!(browser.set_password(&sign_up, "sesame").await, 400);
    assert_eq!(browser.set_password(&sign_up, FIRST).await, 204);
    assert_eq!(browser.set_password(&sign_up, SECOND).await, 401, "a link works once");

    let laptop = browser.session(FIRST).await;
    let phone = browser.session(FIRST).await;
    assert_eq!(browser.set_password(&phone, SECOND).await, 401, "a session is no link");
    assert_eq!(browser.as_user("POST /logout", &laptop).await.status, 204);
    assert_eq!(browser.me(&laptop).await.status, 401);
    let account = node.states::<Account>().get(ANN).await.expect("it is read");
    let tenant = account.expect("Ann has signed up").tenant;
    let expiry =
        async |token: &str| node.sends().get(&format!("end/{}%@{tenant}", sha256(token))).await;
    assert_eq!(expiry(&laptop).await.expect_err("it is removed").code(), FaultCode::NotFound);
    assert_eq!(expiry(&phone).await.expect("it waits").command, "ticket.end");
    let user = browser.me(&phone).await;
    assert_eq!(user.status, 200);

    let unused = browser.link(ANN).await;
    let reset = browser.link(ANN).await;
    assert_eq!(browser.me(&phone).await.status, 200, "a stranger may have asked for the link");
    // The stored hash of a command would tell these two apart if it depended on the password.
    for password in [SECOND, FIRST] {
        let body = json!({ "token": reset, "password": password });
        let set = browser.send("PUT /password", Some(RESET_KEY), body).await;
        assert_eq!(set.status, 204, "{}", set.body);
    }
    assert_eq!(browser.me(&phone).await.status, 401, "a reset ends the sessions");
    assert_eq!(browser.set_password(&unused, FIRST).await, 401, "and the other links");
    assert_eq!(browser.log_in(ANN, FIRST).await.status, 401);
    let account = node.states::<Account>().get(ANN).await.expect("it is read");
    assert_eq!(account.expect("it exists").tenant, tenant, "a reset keeps the tenant");
    let tablet = browser.session(SECOND).await;
    assert_eq!(browser.me(&tablet).await.body, user.body);
    let findings = node.health().findings;
    assert!(findings.is_empty(), "{findings:?}");
    node.shutdown().await;

    let disk = bytes_below(dir.path());
    let log = fs::read(log.path()).expect("it is read");
    assert!(contains(&disk, sha256(&tablet).as_bytes()) && contains(&disk, b"$argon2id$"));
    assert!(contains(&log, b"/login") && !contains(&log, b"$argon2id$"));
    let mut secrets = [traces_of(FIRST), traces_of(SECOND)].concat();
    secrets.extend([sign_up, laptop, phone, unused, reset, tablet].map(String::into_bytes));
    for secret in secrets {
        let text = String::from_utf8_lossy(&secret);
        assert!(!contains(&disk, &secret), "the disk has {text}");
        assert!(!contains(&log, &secret), "the log has {text}");
    }
}

#[tokio::test]
async fn an_unknown_address_gets_the_answer_of_a_wrong_password() {
    let node = shop().start().await.expect("it starts");
    let browser = Browser::of(&node);
    assert_eq!(browser.set_password(&browser.link(ANN).await, FIRST).await, 204);
    let mut answers = Vec::new();
    for email in [ANN, "bob@example.com"] {
        let Response { status, mut body, .. } = browser.log_in(email, SECOND).await;
        assert_eq!(status, 401);
        body["traceId"].take();
        answers.push(body);
    }
    assert_eq!(answers[0], answers[1]);
    for email in [String::new(), "a/\0".repeat(2000)] {
        let status = browser.log_in(&email, SECOND).await.status;
        assert!(matches!(status, 400 | 401), "{status}");
    }
    let two_lines = json!({ "email": "ann@example.com\r\nBcc: bob@example.com" });
    assert_eq!(browser.send("POST /links", None, two_lines).await.status, 400);
}

#[tokio::test]
async fn a_letter_with_a_tilde_is_one_password_in_both_spellings() {
    let node = shop().start().await.expect("it starts");
    let browser = Browser::of(&node);
    let composed = "open sesame, se\u{f1}or";
    let decomposed = "open sesame, sen\u{303}or";
    for (chosen, typed) in [(composed, decomposed), (decomposed, composed)] {
        assert_eq!(browser.set_password(&browser.link(ANN).await, chosen).await, 204);
        assert_eq!(browser.log_in(ANN, typed).await.status, 204);
    }
    assert_eq!(browser.log_in(ANN, "open sesame, senor").await.status, 401);
    assert_eq!(browser.set_password("a link", &"n\u{303}".repeat(8)).await, 400, "8 characters");
}

#[tokio::test]
async fn a_session_that_has_ended_prevents_no_login_and_no_reset() {
    let node = shop().start().await.expect("it starts");
    let browser = Browser::of(&node);
    assert_eq!(browser.set_password(&browser.link(ANN).await, FIRST).await, 204);
    let session = browser.session(FIRST).await;
    assert_eq!(browser.as_user("POST /logout", &session).await.status, 204);
    // The expiry may already be running when the user logs out.
    node.send(End { hash: sha256(&session) }).await.expect("a ticket can be ended twice");

    let link = browser.link(ANN).await;
    let header = ("cookie", &*format!("__Host-session={session}"));
    for (line, body, status) in [
        ("POST /login", json!({ "email": ANN, "password": FIRST }), 204),
        ("PUT /password", json!({ "token": link, "password": SECOND }), 204),
        ("POST /links", json!({ "email": ANN }), 204),
        ("POST /logout", json!({}), 401),
    ] {
        assert_eq!(browser.send(line, Some(header), body).await.status, status, "{line}");
    }
}

#[tokio::test]
async fn of_two_uses_of_a_link_at_once_one_counts() {
    let node = shop().start().await.expect("it starts");
    let browser = Browser::of(&node);
    let link = browser.link(ANN).await;
    let statuses =
        tokio::join!(browser.set_password(&link, FIRST), browser.set_password(&link, SECOND));
    assert!(matches!(statuses, (204, 401) | (401, 204)), "{statuses:?}");
}

#[tokio::test]
async fn links_and_sessions_expire_and_their_streams_end() {
    let host = Arc::new(SkippingHost::current());
    let node = shop().host(host.clone()).start().await.expect("it starts");
    let browser = Browser::of(&node);
    assert_eq!(browser.set_password(&browser.link(ANN).await, FIRST).await, 204);
    let session = browser.session(FIRST).await;
    let link = browser.link(ANN).await;

    host.skip(Duration::from_mins(31));
    assert_eq!(browser.set_password(&link, SECOND).await, 401);
    assert_eq!(browser.me(&session).await.status, 200);
    host.skip(Duration::from_hours(14 * 24));
    assert_eq!(browser.me(&session).await.status, 401);
    let tickets = node.states::<Ticket>();
    for token in [link, session] {
        let has_ended = async || tickets.get(&sha256(&token)).await.expect("it is read").is_none();
        WAIT.until_async("the ticket ends", has_ended).await;
    }
}

#[test]
fn a_node_that_is_behind_knows_a_new_password_a_new_session_and_a_logout() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let nodes = cluster.start_all(|_| shop()).await;
        let [leader, _, behind] = nodes.each_ref().map(Browser::of);
        let catch_up = async || {
            host.advance(Duration::from_millis(100)).await;
            cluster.log().set_lagging(2, false);
        };
        let link = leader.link(ANN).await;

        cluster.log().set_lagging(2, true);
        assert_eq!(leader.set_password(&link, FIRST).await, 204);
        assert_eq!(tokio::join!(behind.log_in(ANN, FIRST), catch_up()).0.status, 204);

        cluster.log().set_lagging(2, true);
        let session = leader.session(FIRST).await;
        assert_eq!(tokio::join!(behind.me(&session), catch_up()).0.status, 200);

        cluster.log().set_lagging(2, true);
        assert_eq!(leader.as_user("POST /logout", &session).await.status, 204);
        assert_eq!(tokio::join!(behind.me(&session), catch_up()).0.status, 401);
    });
}
