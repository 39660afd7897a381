//! The ways on which a password comes to its handler.

use axum::body::{Body, to_bytes};
use axum::http::request::Parts;
use axum::http::{Request, StatusCode};
use catga::Past;
use catga::applications::{Export, Import, MemoryCalls};
use catga::bridges::{Inbox, MemoryBroker};
use catga::http::{Authentication, Principal, Routes, post};
use catga_tests::ledger::{is_degraded_by, message};
use tower::ServiceExt;

use super::*;

/// The next version of [`password::Register`].
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "user.register", version = 2, past = FormerRegister)]
#[command(reply = Registered, public_reply)]
struct Register {
    password: Password,
}

#[derive(Past, Deserialize)]
#[past(name = "user.register", version = 1, retired = ["roles"])]
struct FormerRegister {
    secret: Password,
}

impl From<FormerRegister> for Register {
    fn from(former: FormerRegister) -> Self {
        Self { password: former.secret }
    }
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "user.change-password", reply = String, public_reply)]
struct ChangePassword {
    user: String,
    version: Option<u64>,
    password: Password,
}

contract! { UsersApi: Register }
contract! { FormerUsersApi: password::Register }

struct Users;

#[service]
impl Users {
    async fn register(&self, cmd: Register, tx: &mut Tx) -> Answer<Registered> {
        Ok(Registered { id: tx.new_id(), length: cmd.password.expose().len() })
    }

    async fn change_password(&self, cmd: ChangePassword, _tx: &mut Tx) -> Answer<String> {
        Ok(format!("{} {:?} {}", cmd.user, cmd.version, cmd.password.expose().len()))
    }
}

#[tokio::test]
async fn a_request_has_its_password_as_a_string_and_no_error_quotes_it() {
    let node = Catga::builder().service(|_| Users).start().await.expect("it starts");
    let router = Routes::new("Users")
        .route("/users", post::<Register>())
        .into_router(node.clone())
        .expect("valid");
    for (body, expected) in [
        (r#"{"password": "sesame"}"#, r#""length":6"#),
        (r#"{"password": ["sesame"]}"#, "invalid private value"),
        ("{}", "password: is required"),
    ] {
        let request = Request::post("/users").header("content-type", "application/json");
        let request = request.body(Body::from(body)).expect("valid");
        let response = router.clone().oneshot(request).await.expect("a response");
        let bytes = to_bytes(response.into_body(), usize::MAX).await.expect("a body");
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.contains(expected) && !text.contains("sesame"), "{text}");
    }
}

#[tokio::test]
async fn a_route_fills_the_caller_and_the_version_beside_a_password() {
    let node = Catga::builder().service(|_| Users).start().await.expect("it starts");
    let route = post::<ChangePassword>().caller_is("user").if_match("version", |_| true);
    let router = Routes::new("Users")
        .callers(Authentication::from(async |_: &Parts| Ok(Some(Principal::new("ann")))))
        .route("/password", route)
        .into_router(node.clone())
        .expect("valid");
    let request = Request::post("/password")
        .header("content-type", "application/json")
        .header("if-match", "\"a1-v3\"")
        .body(Body::from(r#"{"password": "sesame"}"#))
        .expect("valid");
    let response = router.oneshot(request).await.expect("a response");
    let status = response.status();
    let bytes = to_bytes(response.into_body(), usize::MAX).await.expect("a body");
    assert_eq!(String::from_utf8_lossy(&bytes), r#""ann Some(3) 6""#);
    assert_eq!(status, StatusCode::OK);
}

#[tokio::test]
async fn a_password_reaches_another_application_that_has_a_newer_version() {
    let calls = MemoryCalls::new();
    let export =
        Export::new().contract::<UsersApi>().trusted_caller("shop").over(calls.of("users"));
    let _users =
        Catga::builder().service(|_| Users).export(export).start().await.expect("it starts");
    let import = Import::new("users", calls.of("shop")).contract::<FormerUsersApi>();
    let shop = Catga::builder().import(import).start().await.expect("it starts");
    assert_eq!(shop.send(password::register("sesame")).await.expect("registered").length, 6);
}

#[test]
fn an_inbox_leaves_a_password_at_its_source_and_says_why() {
    run(1, async |host| {
        let topic = MemoryBroker::new().topic("users");
        topic.push(message("1", &plain::register("sesame")));
        let inbox = Inbox::new("in", topic).command::<password::Register>();
        let node = start(&host, password::users().take(inbox)).await;
        host.sleep(Duration::from_mins(6)).await;
        assert!(node.letters().with_source("in").all().await.expect("listed").is_empty());
        assert!(is_degraded_by(&node, "has a `Password`"), "{:?}", node.health());
    });
}
