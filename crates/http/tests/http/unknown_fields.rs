//! Routes that ignore the fields which their command lacks.

use catga::prelude::*;
use catga_http::{Routes, post};
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::store::by_header;

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "payment.confirm", reply = Receipt)]
struct Confirm {
    payment: u32,
    #[serde(alias = "org")]
    tenant: String,
    amounts: Vec<Amount>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Amount {
    cents: u64,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Receipt {
    id: Uuid,
    tenant: String,
    amounts: Vec<Amount>,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "bank.ping")]
struct Ping;

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "bank.strict")]
#[serde(deny_unknown_fields)]
struct Strict {
    payment: u32,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "payment.wrapped", reply = String)]
struct Wrapped(Confirm);

struct Bank;

#[service]
impl Bank {
    async fn confirm(&self, cmd: Confirm, tx: &mut Tx) -> Answer<Receipt> {
        Ok(Receipt { id: tx.new_id(), tenant: cmd.tenant, amounts: cmd.amounts })
    }

    async fn wrapped(&self, Wrapped(cmd): Wrapped) -> Answer<String> {
        Ok(format!("{} {}", cmd.tenant, cmd.payment))
    }

    async fn ping(&self, _: Ping) -> Answer<()> {
        Ok(())
    }
}

const BANK: (&str, &str) = ("x-user", "bank,acme");

async fn start() -> TestApp {
    let confirm = || post::<Confirm>().tenant_is("tenant");
    let routes = Routes::new("")
        .callers(by_header)
        .route("/hooks/{payment}", confirm().ignore_unknown_fields())
        .route("/strict/{payment}", confirm().operation("ConfirmStrictly"))
        .route("/wrapped/{payment}", post::<Wrapped>().tenant_is("tenant"))
        .route("/ping", post::<Ping>().ignore_unknown_fields());
    let node = Catga::builder().separate_tenants().service(|_| Bank).start().await;
    TestApp::new(node.expect("it starts"), routes)
}

#[tokio::test]
async fn a_retry_with_other_ignored_fields_is_the_same_command() {
    let (app, headers) = (start().await, [BANK, ("idempotency-key", "k")]);
    let body = r#"{"attempt":1,"amounts":[{"cents":5,"fee":{"a":[]}}]}"#;
    let first = app.send("POST /hooks/7?source=bank", &headers, body).await.json();
    assert_eq!(first["amounts"], json!([{ "cents": 5 }]), "{first}");
    let retry = r#"{"amounts":[{"cents":5.0}],"attempt":2,"new":null}"#;
    assert_eq!(app.send("POST /hooks/7", &headers, retry).await.json(), first);
    let other = app.send("POST /hooks/7", &headers, r#"{"amounts":[]}"#).await;
    assert_eq!(other.json()["code"], "payload-mismatch");
    assert_eq!(app.send("POST /strict/7", &[BANK], body).await.errors().len(), 2);
    assert_eq!(app.send("POST /ping", &[BANK], body).await.status, 204);
    assert_eq!(app.send("POST /ping", &[BANK], "{").await.status, 400);
}

#[tokio::test]
async fn the_client_sets_no_field_of_the_path_or_the_credential() {
    let app = start().await;
    for (query, body, expected) in [
        ("", r#"{"x":1,"amounts":[],"tenant":"globex"}"#, "tenant: is taken from the credential"),
        ("", r#"{"x":1,"amounts":[],"org":"globex"}"#, "duplicate field `tenant`"),
        ("?tenant=globex", r#"{"x":1,"amounts":[]}"#, "tenant: is taken from the credential"),
        ("", r#"{"x":1,"amounts":[],"payment":8}"#, "payment: the path says `7`"),
        ("", r#"{"x":1}"#, "amounts: is required"),
    ] {
        let errors = app.send(&format!("POST /hooks/7{query}"), &[BANK], body).await.errors();
        assert!(matches!(&*errors, [one] if one.contains(expected)), "{body}: {errors:?}");
    }
}

#[tokio::test]
async fn openapi_closes_only_the_schemas_of_strict_routes() {
    let document = start().await.send("GET /openapi.json", &[BANK], "").await.json();
    let target = |schema: &Value| {
        document.pointer(&schema["$ref"].as_str().expect("a reference")[1..]).expect("a schema")
    };
    let body_at = |path: &str| &document["paths"][path]["post"]["requestBody"];
    for (path, others) in [("/hooks/{payment}", Value::Null), ("/strict/{payment}", json!(false))] {
        let body = target(&body_at(path)["content"]["application/json"]["schema"]);
        for schema in [body, target(&body["properties"]["amounts"]["items"])] {
            assert_eq!(schema["additionalProperties"], others, "{path}: {schema}");
        }
    }
    assert_eq!(body_at("/ping")["required"], false);
}

#[tokio::test]
async fn a_command_that_denies_unknown_fields_is_an_error() {
    let routes = Routes::new("").route("/a", post::<Strict>().ignore_unknown_fields());
    let error = routes.into_router(start().await.node).expect_err("it is invalid");
    let error = catga::Error::from(error).to_string();
    assert!(error.contains("contradicts `#[serde(deny_unknown_fields)]`"), "{error}");
}

#[tokio::test]
async fn a_newtype_gets_its_fields_as_its_content_does() {
    let app = start().await;
    assert_eq!(app.send("POST /wrapped/7", &[BANK], r#"{"amounts":[]}"#).await.json(), "acme 7");
    for body in [r#"{"amounts":[],"tenant":"other"}"#, r#"{"amounts":[],"fee":1}"#] {
        assert_eq!(app.send("POST /wrapped/7", &[BANK], body).await.status, 400, "{body}");
    }
}

#[tokio::test]
async fn a_capture_of_an_outer_router_fills_its_field_or_is_ignored() {
    for outer in ["/in/{region}/{tenant}", "/in/{region}/{org}"] {
        let node = Catga::builder().service(|_| Bank).start().await.expect("it starts");
        let mut http =
            TestApp::new(node, Routes::new("").route("/pay/{payment}", post::<Confirm>()));
        http.app = axum::Router::new().nest(outer, http.app);
        let receipt = http.send("POST /in/eu/acme/pay/7", &[], r#"{"amounts":[]}"#).await.json();
        assert_eq!(receipt["tenant"], "acme", "{outer}: {receipt}");
    }
}
