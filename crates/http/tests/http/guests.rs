//! What a server with `Routes::principal` does with requests that one with callers refuses.

use catga::prelude::*;
use catga::{Call, Context, Layer, Settled};
use catga_http::{Routes, post};
use utoipa::ToSchema;

use crate::app::{TestApp, TestResponse};

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "pay")]
struct Pay {}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "ship")]
struct Ship {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "paid", stream = Till, key = till)]
struct Paid {
    till: u32,
}

#[derive(Clone, Default)]
struct Till(u32);

#[aggregate(name = "till")]
impl Till {
    fn paid(&mut self, _event: &Paid) {
        self.0 += 1;
    }
}

struct Shop;

#[service]
impl Shop {
    async fn pay(&self, _cmd: Pay, tx: &mut Tx) -> Answer<()> {
        tx.append(Paid { till: 1 });
        Ok(())
    }

    async fn ship(&self, _cmd: Ship, _saga: &Saga) -> Answer<()> {
        Ok(())
    }
}

const ANN: (&str, &str) = ("x-user", "ann");
const KEYED: [&str; 3] = ["POST /pay", "POST /ship", "GET /catga/sagas/Ship?key=KEY"];

async fn start() -> TestApp {
    let routes = Routes::new("Shop")
        .principal(|headers| Some(headers.get("x-user")?.to_str().ok()?.to_owned()))
        .route("/pay", post::<Pay>())
        .route("/ship", post::<Ship>())
        .merge(axum::Router::new().route("/own", axum::routing::post("done")))
        .events_open::<Till>("/public/{till}");
    TestApp::new(Catga::builder().service(|_| Shop).start().await.expect("it starts"), routes)
}

async fn as_program(app: &TestApp, key: &str, context: Context) {
    app.node.send(Pay {}).context(context.clone()).key(key).await.expect("paid");
    app.node.send(Ship {}).context(context).key(key).await.expect("shipped");
}

async fn as_guest(app: &TestApp, line: &str, key: &str) -> TestResponse {
    app.send(&line.replace("KEY", key), &[("idempotency-key", key)], "").await
}

fn findings(app: &TestApp) -> Vec<&'static str> {
    app.node.health().findings.iter().map(|it| it.code).collect()
}

#[tokio::test]
async fn a_guest_gets_no_answer_of_what_a_handler_has_sent_for_a_principal() {
    let app = start().await;
    let mut ann = Context::default();
    ann.principal = Some("ann".into());
    as_program(&app, "o-17", catga_core::CurrentCall::of(&ann).enter(Context::current)).await;
    for (line, status) in KEYED.into_iter().zip([400, 400, 404]) {
        assert_eq!(as_guest(&app, line, "o-17").await.status, status, "{line}");
    }
}

#[tokio::test]
async fn a_guessed_key_of_the_program_is_a_finding() {
    for line in KEYED {
        let app = start().await;
        as_program(&app, "renewal-2026-12-cy", Context::default()).await;
        assert_eq!(as_guest(&app, line, "renewal-2026-12-cy").await.status, 204);
        assert_eq!(findings(&app), ["key-guessable"], "{line}");
    }
}

#[tokio::test]
async fn own_keys_and_stored_random_keys_run_once_and_are_no_finding() {
    let (app, stored) = (start().await, "7b0c1a52-93de-4f6a-8c11-5e2d7a90b3f4");
    as_program(&app, stored, Context::default()).await;
    for key in [stored, "own", "own"] {
        for line in KEYED {
            assert_eq!(as_guest(&app, line, key).await.status, 204, "{line} {key}");
        }
    }
    let paid = app.node.events().of::<Paid>().page(9).await.expect("read");
    assert_eq!((paid.events.len(), findings(&app)), (2, vec![]));
}

struct UsersOnly;

impl Layer for UsersOnly {
    async fn around<C: Call>(&self, call: C) -> C::Outcome {
        match call.context().principal {
            Some(_) => call.proceed().await,
            None => C::Outcome::fault(Fault::denied("log in first")),
        }
    }
}

#[tokio::test]
async fn events_must_say_who_may_read_them_if_there_are_principals_or_layers() {
    let app = start().await;
    assert_eq!(app.send("GET /public/1", &[], "").await.status, 200);
    let events = || Routes::new("Shop").events::<Till>("/tills/{till}");
    let layered = Catga::builder().module("shop", |m| m.layer(UsersOnly).service(|_| Shop));
    for refused in [
        events().principal(|_| None).into_router(app.node.clone()),
        events().into_router(layered.start().await.expect("it starts")),
    ] {
        let error = refused.expect_err("a guest could read them").to_string();
        assert!(error.contains("use `events_where` in place of `events`"), "{error}");
    }
}

#[tokio::test]
async fn a_command_that_any_page_can_send_with_a_cookie_is_refused() {
    let app = start().await;
    let headers = [ANN, ("cookie", "session=1"), ("sec-fetch-site", "cross-site")];
    assert_eq!(app.send("POST /pay", &headers, "").await.status, 403);
    assert_eq!(app.send("POST /own", &headers, "").await.status, 403);
    assert!(app.node.events().of::<Paid>().page(9).await.expect("read").events.is_empty());
    assert_eq!(app.send("POST /pay", &headers, "{}").await.status, 204, "JSON needs a preflight");
    assert_eq!(app.send("POST /pay", &headers[1..], "").await.status, 204, "a guest is nobody");
}

#[tokio::test]
async fn a_guest_gets_no_answer_of_a_call_that_is_still_running() {
    let (app, mut ann) = (start().await, Context::default());
    ann.principal = Some("ann".into());
    let program =
        as_program(&app, "o-17", catga_core::CurrentCall::of(&ann).enter(Context::current));
    let ((), response) = tokio::join!(biased; program, as_guest(&app, "POST /pay", "o-17"));
    assert_eq!(response.status, 400);
}
