//! Queries whose fields are in the body.

use catga::prelude::*;
use catga_http::{Page, Paged, Routes, post_query};
use serde_json::json;
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::pages::check_references;

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "shelf.search", reply = Paged<String>)]
struct Search {
    shelf: u32,
    words: Vec<String>,
    #[serde(flatten)]
    page: Page,
}

struct Shelves;

#[service]
impl Shelves {
    async fn search(&self, query: Search) -> Answer<Paged<String>> {
        let all = query.words.iter().map(|word| format!("{}{word}", query.shelf));
        Ok(query.page.of(all.filter(|it| Some(it) > query.page.after.as_ref()), String::clone))
    }
}

async fn start() -> TestApp {
    let node = Catga::builder().service(|_| Shelves).start().await.expect("it starts");
    TestApp::new(node, Routes::new("Shop").route("/{shelf}/search", post_query::<Search>()))
}

#[tokio::test]
async fn the_path_and_the_body_fill_a_query() {
    let site = start().await;
    let headers = [("catga-read", "linearizable"), ("idempotency-key", "ignored")];
    let first = site.send("POST /7/search", &headers, r#"{"words":["a","b"],"limit":1}"#).await;
    assert_eq!(first.json(), json!({ "items": ["7a"], "next": "7a" }));
    assert_eq!(first.header("link"), None);
    let next = site.send("POST /7/search", &headers, r#"{"words":["a","b"],"after":"7a"}"#).await;
    assert_eq!(next.json()["items"], json!(["7b"]));
}

#[tokio::test]
async fn a_wrong_request_is_refused_with_its_cause() {
    let (site, body) = (start().await, r#"{"words":[]}"#);
    assert!(site.send("POST /7/search", &[], "").await.errors()[0].starts_with("words"));
    assert!(site.send("POST /7/search?limit=1", &[], body).await.errors()[0].starts_with("limit"));
    for (header, status) in [(("if-none-match", "*"), 412), (("content-encoding", "br"), 415)] {
        assert_eq!(site.send("POST /7/search", &[header], body).await.status, status);
    }
    let live = Routes::new("Shop").route("/search", post_query::<Search>().live());
    assert!(live.into_router(site.node).expect_err("invalid").to_string().contains("needs `get`"));
}

#[tokio::test]
async fn openapi_has_the_body_and_the_headers_of_a_query() {
    let document = start().await.send("GET /openapi.json", &[], "").await.json();
    check_references(&document, &document);
    let operation = &document["paths"]["/{shelf}/search"]["post"];
    assert_eq!(operation["requestBody"]["required"], true);
    let has = |name| operation["parameters"].to_string().contains(name);
    assert!(has("Catga-Read") && !has("Idempotency-Key") && !has("If-None-Match") && !has("words"));
    assert!(operation["responses"]["413"].is_object() && operation["responses"]["304"].is_null());
}
