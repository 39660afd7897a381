//! Query strings, which `/openapi.json` describes.

use std::collections::{BTreeSet, HashSet};

use catga::prelude::*;
use catga_http::{Routes, get, post};
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::pages::check_references;

/// Replies with itself.
#[derive(Query, Clone, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "wares.find", reply = Find)]
#[serde(rename_all = "camelCase")]
struct Find {
    tag: Vec<String>,
    #[serde(default)]
    colours: BTreeSet<Colour>,
    size: Option<Vec<u32>>,
    at: Option<Place>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    near: Vec<Place>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Colour {
    Red,
    Blue,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
struct Place {
    shelf: u64,
}

#[derive(Query, Clone, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "wares.browse", reply = Browse)]
struct Browse {
    shop: u64,
    #[serde(flatten)]
    page: Page,
    #[serde(flatten)]
    filter: Option<Filter>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Page {
    number: u32,
    limit: Option<i16>,
    #[serde(default)]
    newest_first: bool,
    ids: Vec<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
struct Filter {
    price: f64,
    colour: Colour,
    name: String,
}

/// Replies with the page.
#[derive(Query, Clone, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "wares.page", reply = u64)]
struct GetPage {
    number: u64,
    #[serde(alias = "from")]
    first: Option<u64>,
}

/// Rejects unknown parameters.
#[derive(Query, Clone, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "wares.count", reply = u64)]
#[serde(deny_unknown_fields)]
struct Count {
    colour: Option<Colour>,
}

/// Has lists of all types that a text may stand for.
#[derive(Query, Clone, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "wares.lists", reply = Lists)]
struct Lists {
    prices: Vec<f64>,
    flags: Vec<bool>,
    ids: Vec<Uuid>,
    names: HashSet<String>,
    range: Option<(u8, i8)>,
}

/// Has nested flattened structs and an enum.
#[derive(Query, Clone, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "wares.sorted", reply = Sorted)]
struct Sorted {
    #[serde(flatten)]
    outer: Outer,
    #[serde(flatten)]
    sort: Option<Sort>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
struct Outer {
    all: Option<bool>,
    #[serde(flatten)]
    inner: Inner,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
struct Inner {
    id: Option<Uuid>,
    colours: Option<BTreeSet<Colour>>,
    ratio: Option<f32>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "by", rename_all = "lowercase")]
enum Sort {
    Price { most: u64 },
    Name { prefix: String },
}

/// Replies with itself; a part of it is in the path.
#[derive(Command, Clone, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "wares.turn", reply = Turn)]
struct Turn {
    #[serde(flatten)]
    page: Page,
    note: Option<String>,
}

struct Wares;

#[service]
impl Wares {
    async fn find(&self, query: Find) -> Answer<Find> {
        Ok(query)
    }

    async fn browse(&self, query: Browse) -> Answer<Browse> {
        Ok(query)
    }

    async fn page(&self, query: GetPage) -> Answer<u64> {
        Ok(query.number + query.first.unwrap_or_default())
    }

    async fn count(&self, query: Count) -> Answer<u64> {
        Ok(u64::from(query.colour.is_some()))
    }

    async fn lists(&self, query: Lists) -> Answer<Lists> {
        Ok(query)
    }

    async fn sorted(&self, query: Sorted) -> Answer<Sorted> {
        Ok(query)
    }

    async fn turn(&self, cmd: Turn) -> Answer<Turn> {
        Ok(cmd)
    }
}

async fn wares() -> TestApp {
    let node = Catga::builder().service(|_| Wares).start().await.expect("it is valid");
    let routes = Routes::new("Wares")
        .route("/wares", get::<Find>())
        .route("/shops/{shop}/pages/{number}", get::<Browse>())
        .route("/shops/{shop}", get::<Browse>().operation("BrowseShop"))
        .route("/pages", get::<GetPage>())
        .route("/count", get::<Count>())
        .route("/lists", get::<Lists>())
        .route("/sorted", get::<Sorted>())
        .route("/pages/{number}", post::<Turn>());
    TestApp::new(node, routes)
}

#[tokio::test]
async fn a_list_has_a_parameter_for_each_item() {
    let wares = wares().await;
    let cases = [
        ("", json!({"tag": [], "colours": [], "size": null, "at": null})),
        ("?tag=a", json!({"tag": ["a"], "colours": [], "size": null, "at": null})),
        (
            "?tag=b&size=7&tag=a&tag=b&colours=red&colours=red&colours=blue&size=5",
            json!({"tag": ["b", "a", "b"], "colours": ["red", "blue"], "size": [7, 5], "at": null}),
        ),
        (
            "?tag[]=%5B1%5D&tag%5B%5D=%7B&at=%7B%22shelf%22:3%7D",
            json!({"tag": ["[1]", "{"], "colours": [], "size": null, "at": {"shelf": 3}}),
        ),
    ];
    for (query, expected) in cases {
        let got = wares.send(&format!("GET /wares{query}"), &[], "").await;
        assert_eq!((got.status.as_u16(), got.json()), (200, expected), "{query}");
    }
    for count in [1, 2] {
        let query = "&near=%7B%22shelf%22:3%7D".repeat(count);
        let got = wares.send(&format!("GET /wares?{query}"), &[], "").await;
        assert_eq!(got.json()["near"], json!(vec![json!({"shelf": 3}); count]), "{query}");
    }
    let got = wares.send("GET /wares?size=1&size=large", &[], "").await;
    let what = "size[1]: invalid type: string \"large\", expected a whole number of 32 bits, not \
                negative";
    assert_eq!((got.status.as_u16(), got.errors()), (400, vec![what.to_owned()]));
}

#[tokio::test]
async fn a_parameter_that_is_read_must_be_utf8() {
    let wares = wares().await;
    for (path, status) in [
        ("wares?tag=M%FCller", 400),
        ("wares?tag[]=a&tag[]=%F6", 400),
        ("sorted?by=name&prefix=%FC", 400),
        ("wares?tag=M%C3%BCller&tag=%EF%BF%BD&utm=%FC&%FC", 200),
        ("sorted?utm=%FC", 200),
    ] {
        assert_eq!(wares.send(&format!("GET /{path}"), &[], "").await.status, status, "{path}");
    }
}

#[tokio::test]
async fn a_list_has_items_of_any_type() {
    let wares = wares().await;
    let id = "01a29fef-4d1e-70c3-93b9-d2b986acb2a6";
    let line = format!(
        "GET /lists?prices=0.1&prices=5&flags=true&flags=False&ids={id}&names=7&names=7&range=1&range=-1"
    );
    let all = json!({
        "prices": [0.1, 5.0], "flags": [true, false], "ids": [id], "names": ["7"], "range": [1, -1],
    });
    let got = wares.send(&line, &[], "").await;
    assert_eq!((got.status.as_u16(), got.json()), (200, all));
    let got = wares.send("GET /lists", &[], "").await;
    let none = json!({"prices": [], "flags": [], "ids": [], "names": [], "range": null});
    assert_eq!((got.status.as_u16(), got.json()), (200, none));
}

#[tokio::test]
async fn flattened_structs_may_be_nested_and_enums() {
    let wares = wares().await;
    let id = "01a29fef-4d1e-70c3-93b9-d2b986acb2a6";
    let line = format!("GET /sorted?all=true&id={id}&colours=blue&ratio=0.5&by=price&most=7");
    let got = wares.send(&line, &[], "").await;
    let all = json!({
        "all": true, "id": id, "colours": ["blue"], "ratio": 0.5, "by": "price", "most": 7,
    });
    assert_eq!((got.status.as_u16(), got.json()), (200, all));
    let got = wares.send("GET /sorted?by=name&prefix=7", &[], "").await;
    let some = json!({
        "all": null, "id": null, "colours": null, "ratio": null, "by": "name", "prefix": "7",
    });
    assert_eq!((got.status.as_u16(), got.json()), (200, some));
}

#[tokio::test]
async fn fields_of_flattened_structs_have_their_types() {
    let wares = wares().await;
    let got = wares.send("GET /shops/7/pages/2?limit=-1&newestFirst=True&ids=3", &[], "").await;
    let page = json!({"shop": 7, "number": 2, "limit": -1, "newestFirst": true, "ids": [3]});
    assert_eq!((got.status.as_u16(), got.json()), (200, page));
    let line = "GET /shops/7/pages/2?ids=3&ids=4&price=5&colour=red&name=12";
    let all = json!({
        "shop": 7, "number": 2, "limit": null, "newestFirst": false, "ids": [3, 4],
        "price": 5.0, "colour": "red", "name": "12",
    });
    let got = wares.send(line, &[], "").await;
    assert_eq!((got.status.as_u16(), got.json()), (200, all));
    let got = wares.send("POST /pages/2", &[], r#"{"ids":[1],"note":"n"}"#).await;
    let turned = json!({"number": 2, "limit": null, "newestFirst": false, "ids": [1], "note": "n"});
    assert_eq!((got.status.as_u16(), got.json()), (200, turned));
}

#[tokio::test]
async fn an_unknown_parameter_is_ignored() {
    let wares = wares().await;
    for line in ["GET /wares", "GET /shops/7/pages/2", "POST /pages/2"] {
        let line = format!("{line}?_=1765929600000&utm_source=a&utm_source=b&colour[]=x");
        let body = if line.starts_with("POST") { r#"{"ids":[]}"# } else { "" };
        let got = wares.send(&line, &[], body).await;
        assert_eq!(got.status, 200, "{line}: {got:?}");
    }
    let got = wares.send("GET /count?colour=red", &[], "").await;
    assert_eq!((got.status.as_u16(), got.json()), (200, json!(1)));
    let got = wares.send("GET /count?color=red", &[], "").await;
    assert_eq!((got.status.as_u16(), got.errors().len()), (400, 1));
    assert!(got.errors()[0].contains("unknown field `color`, expected `colour`"), "{got:?}");
}

#[tokio::test]
async fn unknown_parameters_are_reported_if_a_field_is_missing() {
    let wares = wares().await;
    let got = wares.send("GET /pages?nunber=2&from=5", &[], "").await;
    let named = ["nunber: is not a field of this message", "number: is required"];
    assert_eq!((got.status.as_u16(), got.errors()), (400, named.map(str::to_owned).to_vec()));
    let got = wares.send("GET /shops/7?nunber=2&ids=1", &[], "").await;
    assert_eq!((got.status.as_u16(), got.errors()), (400, named.map(str::to_owned).to_vec()));
}

#[tokio::test]
async fn openapi_describes_all_parameters() {
    let document = wares().await.send("GET /openapi.json", &[], "").await.json();
    check_references(&document, &document);
    for path in document["paths"].as_object().expect("paths").values() {
        for (method, operation) in path.as_object().expect("operations") {
            check_parameters(method, operation);
        }
    }
    let browse = &document["paths"]["/shops/{shop}/pages/{number}"]["get"];
    let described: Vec<_> = parameters(browse)
        .iter()
        .filter(|one| one["in"] != "header")
        .map(|one| (one["name"].as_str().expect("a name"), &one["in"], &one["required"]))
        .collect();
    let (path, query, yes, no) = (&json!("path"), &json!("query"), &json!(true), &json!(false));
    let expected = [
        ("shop", path, yes),
        ("number", path, yes),
        ("colour", query, no),
        ("ids", query, no),
        ("limit", query, no),
        ("name", query, no),
        ("newestFirst", query, no),
        ("price", query, no),
    ];
    assert_eq!(described, expected);
    let body = &document["components"]["schemas"]["TurnBody"]["allOf"];
    assert_eq!(body[0]["required"], json!(["ids"]));
    assert!(body[0]["properties"]["number"].is_null() && body[1]["properties"]["note"].is_object());
}

fn parameters(operation: &Value) -> &[Value] {
    operation["parameters"].as_array().map_or(&[], Vec::as_slice)
}

/// Checks the rules of OpenAPI for parameters.
fn check_parameters(method: &str, operation: &Value) {
    let mut names = BTreeSet::new();
    for one in parameters(operation) {
        let is_new = names.insert((one["in"].to_string(), one["name"].to_string()));
        assert!(is_new, "{method} has it twice: {one}");
        assert!(one["schema"].is_object() != one["content"].is_object(), "{method}: {one}");
        assert!(one["in"] != "path" || one["required"] == true, "{method}: {one}");
    }
}
