//! A name that differs from a field only in case and separators: a route refuses it.

use catga::prelude::*;
use catga_http::{Page, Routes, get, post, post_query};
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::order_routes::Order;
use crate::reads::STREAM;

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "room.find")]
struct Find {
    min_beds: Option<u8>,
    #[serde(alias = "seaView")]
    sea_view: Option<String>,
    price: Option<Price>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Price {
    at_most: Option<u32>,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "room.page")]
struct FindPage {
    #[serde(flatten)]
    find: Find,
    #[serde(flatten)]
    page: Page,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "room.watch")]
struct Watch {
    dry_run: Option<bool>,
    #[serde(default)]
    rooms: Vec<Find>,
    #[serde(default)]
    labels: std::collections::BTreeMap<String, bool>,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "room.watch-flat")]
struct WatchFlat {
    #[serde(flatten)]
    watch: Watch,
}

struct Hotel;

#[service]
impl Hotel {
    async fn find(&self, _: Find) -> Answer<()> {
        Ok(())
    }

    async fn page(&self, _: FindPage) -> Answer<()> {
        Ok(())
    }

    async fn watch(&self, _: Watch) -> Answer<()> {
        Ok(())
    }

    async fn watch_flat(&self, _: WatchFlat) -> Answer<()> {
        Ok(())
    }
}

async fn start() -> TestApp {
    let routes = Routes::new("")
        .route("/rooms", get::<Find>().live())
        .route("/any", get::<Find>().operation("Any").ignore_unknown_fields())
        .route("/page", get::<FindPage>())
        .route("/search", post_query::<FindPage>().operation("Search"))
        .route("/open", post::<Watch>().ignore_unknown_fields())
        .route("/watches", post::<Watch>().operation("WatchStrictly"))
        .route("/flat", post::<WatchFlat>())
        .events::<Order>("/orders/{orderId}");
    TestApp::new(Catga::builder().service(|_| Hotel).start().await.expect("it starts"), routes)
}

/// `meant` is the field that the error must name; none if the request is valid.
async fn check(app: &TestApp, line: &str, body: &str, meant: Option<&str>) {
    let got = app.send(line, &[], body).await;
    let is_expected = match meant {
        Some(field) => got.status == 400 && got.errors().concat().contains(field),
        None => got.status.is_success(),
    };
    assert!(is_expected, "{line} {body}: {} {}", got.status, got.text());
}

#[tokio::test]
async fn a_query_refuses_another_spelling_unless_it_is_an_alias() {
    let app = start().await;
    for path in ["/rooms", "/page"] {
        for (query, meant) in [
            ("minBeds=2", Some("min_beds")),
            ("MIN-BEDS=many", Some("min_beds")),
            ("min_beds=1&minBeds=2", Some("min_beds")),
            ("min_beds=2&minBeds=2", None),
            ("seaView=west", None),
            ("_=1&utm_source=a&atMost=1", None),
        ] {
            check(&app, &format!("GET {path}?{query}"), "", meant).await;
        }
    }
    check(&app, "GET /rooms?price=%7B%22atMost%22:1%7D", "", Some("at_most")).await;
    check(&app, "GET /page?Limit=1", "", Some("limit")).await;
    assert_eq!(app.send("GET /rooms?minBeds=2", &[STREAM], "").await.status, 400);
}

#[tokio::test]
async fn a_query_refuses_another_spelling_in_its_body() {
    let app = start().await;
    check(&app, "POST /search", r#"{"minBeds":1}"#, Some("min_beds")).await;
    check(&app, "POST /search?minBeds=1", "{}", Some("min_beds")).await;
    check(&app, "POST /search", r#"{"seaView":"west"}"#, None).await;
}

#[tokio::test]
async fn a_command_refuses_another_spelling_unless_its_route_ignores_unknown_fields() {
    let app = start().await;
    for (query, body, meant) in [
        ("", r#" {"dryRun":true}"#, Some("dry_run")),
        ("?dryRun=true", "{}", Some("dry_run")),
        ("?dryRun=true", r#"{"dry_run":true}"#, None),
        ("", r#"{"rooms":[{},{"price": {"AtMost":1}}]}"#, Some("at_most")),
        ("", r#"{"rooms":[{"seaView":"west"}]}"#, None),
        ("", r#"{"dry_run":true,"dryRun":1}"#, None),
        ("", r#"{"labels":{"dryRun":true},"other":{"dryRun":true},"minBeds":1}"#, None),
    ] {
        check(&app, &format!("POST /open{query}"), body, None).await;
        check(&app, &format!("POST /flat{query}"), body, meant).await;
    }
    check(&app, "POST /watches?dryRun=true", "{}", Some("dry_run")).await;
    check(&app, "POST /watches?utm_source=a", "{}", None).await;
}

#[tokio::test]
async fn a_query_that_ignores_unknown_fields_checks_no_spelling() {
    check(&start().await, "GET /any?utm=%FF&minBeds=2&price=%7B%22atMost%22:1%7D", "", None).await;
}

#[tokio::test]
async fn a_route_of_events_refuses_another_spelling() {
    check(&start().await, &format!("GET /orders/{}?Limit=1", Uuid::nil()), "", Some("limit")).await;
}
