//! One route serves the status of a named job to its owner.

use std::sync::Arc;
use std::time::Duration;

use catga::applications::{Import, MemoryCalls, Shards};
use catga::prelude::*;
use catga::resilience::Retry;
use catga::{Context, Personal, Progress, RootKeys};
use catga_http::{JobQuery, Route, Routes, job_status, post};
use catga_testkit::Wait;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use utoipa::ToSchema;

use crate::reads::EventSource;
use crate::store::{Served, by_header};

const ANN: (&str, &str) = ("x-user", "ann,acme");
const BOB: (&str, &str) = ("x-user", "bob,acme");
const OTHER_ANN: (&str, &str) = ("x-user", "ann,globex");

const DAY: Duration = Duration::from_hours(24);

/// The `id` says what becomes of the job.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "export.order")]
struct Order {
    id: String,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.run", reply = File, error = ExportError)]
struct Export {
    id: String,
    mail: Personal<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct File {
    link: String,
    #[schema(value_type = Option<String>)]
    mail: Personal<String>,
}

#[derive(Debug, Serialize, Deserialize, DomainError, thiserror::Error)]
enum ExportError {
    #[error("there is nothing to export")]
    #[rejection(code = "empty")]
    Empty,
}

/// An export takes a permit before it reports, and one before it ends.
struct Exports(Arc<Semaphore>);

#[service]
impl Exports {
    async fn order(&self, cmd: Order, tx: &mut Tx) -> Answer<()> {
        let mail = tx.person(&("customer", 17)).await?.encrypt(&"ann@example.org".to_owned())?;
        let send = tx.send(Export { id: cmd.id.clone(), mail }).named(&("export", &cmd.id));
        match cmd.id.as_str() {
            "unkept" => send.after(DAY),
            "later" => send.after(DAY).keep_status(DAY),
            "for-globex" => send.tenant("globex").after(DAY).keep_status(DAY),
            "slow" => send.retry(Retry::fixed(2, DAY)).expires_after(DAY / 24).keep_status(DAY),
            _ => send.retry(Retry::fixed(1, DAY)).keep_status(DAY),
        };
        Ok(())
    }

    async fn export(&self, cmd: Export) -> Answer<File, ExportError> {
        match cmd.id.as_str() {
            "empty" => return Err(Failure::Domain(ExportError::Empty)),
            "broken" | "slow" => return Err(Fault::internal("db7 is down").into()),
            "long" => {
                self.0.acquire().await.expect("it is open").forget();
                Progress::report(40, 100);
                self.0.acquire().await.expect("it is open").forget();
            }
            _ => {}
        }
        Ok(File { link: format!("/files/{}", cmd.id), mail: cmd.mail })
    }
}

fn status_route() -> Route<JobQuery<Export>> {
    job_status::<Export>(&("export", "{id}"))
}

async fn start() -> (Served, Arc<Semaphore>) {
    let routes = Routes::new("Exports")
        .callers(by_header)
        .route("/exports/{id}", post::<Order>())
        .route("/exports/{id}", status_route().live());
    let permits = Arc::new(Semaphore::new(0));
    let exports = Exports(Arc::clone(&permits));
    let builder = Catga::builder().separate_tenants().personal_data(RootKeys::random());
    (Served::start_with(builder.service(|_| exports), routes, |server| server).await, permits)
}

async fn order(served: &Served, id: &str) {
    let got = served.send(&format!("POST /exports/{id}"), &[ANN], "").await;
    assert_eq!(got.status, 204, "{}", got.text());
}

/// The status that Ann gets once the job has `state`.
async fn status_in(served: &Served, id: &str, state: &str) -> Value {
    let path = format!("/exports/{id}");
    let has_state = async || served.get(&path, &[ANN]).await.json()["state"] == state;
    Wait::secs(30).until_async(state, has_state).await;
    served.get(&path, &[ANN]).await.json()
}

/// Checks that `user` gets for the job `id` what it gets for a job that does not exist.
async fn assert_hidden(served: &Served, id: &str, user: (&str, &str)) {
    let unknown = served.get("/exports/unknown", &[user]).await.problem();
    assert_eq!(unknown.0, 404);
    assert_eq!(served.get(&format!("/exports/{id}"), &[user]).await.problem(), unknown);
}

#[tokio::test]
async fn the_owner_follows_a_job_to_its_reply_and_no_other_caller_finds_it() {
    let (served, permits) = start().await;
    order(&served, "long").await;
    assert_eq!(status_in(&served, "long", "running").await, json!({ "state": "running" }));

    let mut events = EventSource::open(&served, "/exports/long", &[ANN]).await;
    assert_eq!(events.data().await, json!({ "state": "running" }));
    permits.add_permits(1);
    let progress = json!({ "done": 40, "total": 100 });
    assert_eq!(events.data().await, json!({ "state": "running", "progress": progress }));
    assert_hidden(&served, "long", BOB).await;
    assert_hidden(&served, "long", OTHER_ANN).await;

    permits.add_permits(1);
    let reply = json!({ "link": "/files/long", "mail": "ann@example.org" });
    assert_eq!(events.data().await, json!({ "state": "done", "reply": reply }));
    assert_hidden(&served, "long", BOB).await;
    assert_hidden(&served, "long", OTHER_ANN).await;
    let got = served.get("/exports/long", &[ANN]).await;
    assert_eq!(got.header("cache-control"), Some("private"));
    assert_eq!(served.get("/exports/long", &[]).await.status, 401);
}

#[tokio::test]
async fn a_job_that_waits_or_ends_badly_shows_its_state_and_no_internal_error() {
    let (served, _permits) = start().await;
    for id in ["later", "empty", "broken", "slow"] {
        order(&served, id).await;
    }
    assert_eq!(status_in(&served, "later", "waiting").await, json!({ "state": "waiting" }));
    assert_eq!(status_in(&served, "broken", "failed").await, json!({ "state": "failed" }));
    let rejection = json!({ "code": "empty", "detail": "there is nothing to export" });
    assert_eq!(status_in(&served, "empty", "rejected").await["rejection"], rejection);
    served.skip_secs(2 * 3600);
    assert_eq!(status_in(&served, "slow", "expired").await, json!({ "state": "expired" }));
    for id in ["later", "empty", "broken", "slow"] {
        assert_hidden(&served, id, BOB).await;
    }
}

#[tokio::test]
async fn the_reply_has_no_data_of_an_erased_person() {
    let (served, _permits) = start().await;
    order(&served, "a%2Fb").await;
    assert_eq!(status_in(&served, "a%2Fb", "done").await["reply"]["mail"], "ann@example.org");
    let people = served.node.people();
    let erase = people.erase(&("customer", 17), "a letter");
    catga_vocabulary::CurrentCall::of(&of_acme(None)).scope(erase).await.expect("erased");
    let reply = json!({ "link": "/files/a/b", "mail": null });
    assert_eq!(status_in(&served, "a%2Fb", "done").await["reply"], reply);
}

fn of_acme(principal: Option<&str>) -> Context {
    let mut context = Context::default();
    context.tenant = Some("acme".into());
    context.principal = principal.map(Into::into);
    context
}

#[tokio::test]
async fn a_job_without_a_principal_or_for_another_tenant_has_no_owner() {
    let (served, _permits) = start().await;
    for id in ["later", "unkept"] {
        let order = served.node.send(Order { id: id.to_owned() }).context(of_acme(None));
        order.await.expect("sent");
        assert_hidden(&served, id, ANN).await;
    }
    order(&served, "for-globex").await;
    assert_hidden(&served, "for-globex", ANN).await;
    assert_hidden(&served, "for-globex", OTHER_ANN).await;
}

#[tokio::test]
async fn a_served_job_that_would_keep_no_status_is_refused_before_the_commit() {
    let (served, _permits) = start().await;
    let order = served.node.send(Order { id: "unkept".to_owned() }).context(of_acme(Some("ann")));
    let refusal = order.await.expect_err("it is refused").to_string();
    assert!(refusal.contains("add `.keep_status("), "{refusal}");
    assert_hidden(&served, "unkept", ANN).await;
}

#[tokio::test]
async fn a_served_job_replaces_no_job_or_status_of_another_caller() {
    let (served, _permits) = start().await;
    for (id, state) in [("later", "waiting"), ("2026", "done"), ("broken", "failed")] {
        order(&served, id).await;
        let status = status_in(&served, id, state).await;
        for other in [Some("bob"), None] {
            let sent = served.node.send(Order { id: id.to_owned() }).context(of_acme(other));
            let refusal = sent.await.expect_err("it is refused").to_string();
            assert!(refusal.contains("put the caller into the name"), "{refusal}");
        }
        assert_eq!(served.get(&format!("/exports/{id}"), &[ANN]).await.json(), status);
        assert_hidden(&served, id, BOB).await;
    }

    // The owner may use the name again, and each tenant has its own names.
    order(&served, "later").await;
    assert_eq!(served.send("POST /exports/later", &[OTHER_ANN], "").await.status, 204);
    // The name is free once the status is no longer kept.
    served.skip_secs(25 * 3600);
    assert_eq!(served.send("POST /exports/2026", &[BOB], "").await.status, 204);
}

#[tokio::test]
async fn openapi_has_the_states_and_the_type_of_the_reply() {
    let (served, _permits) = start().await;
    let document = served.get("/openapi.json", &[ANN]).await.json();
    let operation = &document["paths"]["/exports/{id}"]["get"];
    assert_eq!(operation["operationId"], "ExportStatus");
    assert_eq!(operation["parameters"][0]["name"], "id");
    assert!(operation["responses"]["404"].is_object(), "{operation}");
    let schema = &operation["responses"]["200"]["content"]["application/json"]["schema"];
    assert_eq!(schema["$ref"], "#/components/schemas/JobStatus");
    let status = &document["components"]["schemas"]["JobStatus"];
    assert_eq!(status["required"], json!(["state"]), "{status}");
    assert!(status["properties"]["state"].to_string().contains("expired"), "{status}");
    assert!(status["properties"]["reply"].to_string().contains("link"), "{status}");
}

#[tokio::test]
async fn a_route_that_would_miss_jobs_does_not_start() {
    let builder = Catga::builder().personal_data(RootKeys::random());
    let node = builder.service(|_| Exports(Arc::new(Semaphore::new(0)))).start().await;
    let node = node.expect("it starts");
    let with_callers = || Routes::new("Exports").callers(by_header);
    let cases = [
        (Routes::new("Exports"), status_route(), "add `Routes::callers`"),
        (with_callers(), status_route().open(), "remove `.open()`"),
        (with_callers(), job_status::<Export>(&("export", "{number}")), "no such parameter"),
        (with_callers(), job_status::<Export>("export/{id}"), "write a tuple"),
    ];
    for (routes, route, remedy) in cases {
        let error = routes.route("/exports/{id}", route).into_router(node.clone());
        let error = error.expect_err("it is refused").to_string();
        assert!(error.contains(remedy), "{error}");
    }
}

#[derive(Clone, Command, Serialize, Deserialize)]
#[command(name = "report.print")]
struct Print {}

contract! { PrinterApi: Print }

struct Printer;

#[service]
impl Printer {
    async fn print(&self, _cmd: Print, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_shard_refuses_the_route_since_another_shard_may_have_the_job() {
    let shards = Shards::placed("printer", ["a", "b"], |_| Some(0)).key(|_: &Print| 1_u32);
    let name = &shards.applications()[0];
    let memory = MemoryCalls::new();
    let import = Import::sharded(shards.clone(), |_| memory.of(name)).contract::<PrinterApi>();
    let export = catga::applications::Export::new().contract::<PrinterApi>();
    let export = export.trusted_shards(&shards).over(memory.of(name));
    let builder = Catga::builder().service(|_| Printer).shard(0, import).export(export);
    let node = builder.start().await.expect("it starts");

    let routes = Routes::new("Printer").callers(by_header);
    let routes = routes.route("/reports/{id}", job_status::<Print>("{id}"));
    let error = routes.into_router(node).expect_err("it is refused").to_string();
    assert!(error.contains("`node.sends().own_state(…)`"), "{error}");
}
