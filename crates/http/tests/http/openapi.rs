//! `/openapi.json` is valid, and says what the routes do.

mod awkward;

use catga::prelude::*;
use serde_json::{Value, json};

use crate::app::TestApp;
use crate::order_routes::{self, Order};
use crate::pages::check_references;

async fn node() -> Node {
    Catga::builder().service(|_| awkward::Echo).start().await.expect("it starts")
}

async fn document_of(app: TestApp) -> Value {
    let document = app.send("GET /openapi.json", &[], "").await.json();
    check_references(&document, &document);
    document
}

async fn document() -> Value {
    document_of(TestApp::new(node().await, awkward::routes())).await
}

/// Follows `path` from `part`, and each reference on the way.
fn at<'d>(document: &'d Value, mut part: &'d Value, path: &str) -> &'d Value {
    for step in path.split(' ') {
        part = step.parse().map_or(&part[step], |index: usize| &part[index]);
        while let Some(to) = part["$ref"].as_str() {
            part = document.pointer(&to[1..]).expect("a target");
        }
    }
    part
}

fn reply<'d>(document: &'d Value, operation: &str) -> &'d Value {
    let (method, path) = operation.split_once(' ').expect("a method and a path");
    let content = &document["paths"][path][method]["responses"]["200"]["content"];
    at(document, content, "application/json schema")
}

fn parameter<'d>(operation: &'d Value, name: &str) -> &'d Value {
    let mut all = operation["parameters"].as_array().expect("parameters").iter();
    all.find(|it| it["name"] == name).expect(name)
}

#[tokio::test]
async fn types_of_one_name_have_their_own_schemas() {
    let document = document().await;
    let names = reply(&document, "post /names");
    let required = |path: &str| at(&document, names, &format!("properties {path} required"));
    assert_eq!(required("cart properties item"), &json!(["sku"]));
    assert_eq!(required("invoice properties item"), &json!(["cents"]));
    assert_eq!(required("problem"), &json!(["riddle"]));
    let schemas = document["components"]["schemas"].as_object().expect("schemas");
    assert!(schemas["Problem"]["properties"]["traceId"].is_object(), "it keeps its name");
    let named = |end: &str| schemas.keys().filter(|name| name.contains(end)).collect::<Vec<_>>();
    assert_eq!(named("Problem"), ["Problem", "awkward.Problem"]);
    assert_eq!(named("Gift"), ["Gift"], "one type has one name, wherever it is used");
}

#[tokio::test]
async fn the_argument_of_a_generic_type_is_described() {
    let document = document().await;
    let parcel = at(&document, reply(&document, "get /parcel"), "properties data");
    assert_eq!(parcel["required"], json!(["id", "size"]));
    assert_eq!(parcel["properties"]["id"], json!({"type": "string", "format": "uuid"}));
    assert_eq!(at(&document, parcel, "properties size oneOf 0 enum"), &json!(["Small"]));
    let item = at(&document, reply(&document, "get /items"), "properties items items oneOf");
    assert_eq!((&item[0]["type"], &item[1]["required"]), (&json!("null"), &json!(["sku"])));
    let wrapped = at(&document, reply(&document, "post /names"), "properties wrapped properties");
    assert_eq!(wrapped["former"]["type"], json!(["object", "null"]));
}

#[tokio::test]
async fn a_recursive_type_refers_to_itself() {
    let document = document().await;
    let comments = reply(&document, "put /comments/{path}");
    let path = "items properties replies items properties replies items required";
    assert_eq!(at(&document, comments, path), &json!(["text", "replies"]));
    assert_eq!(document["components"]["schemas"]["Comment"]["additionalProperties"], false);
}

#[tokio::test]
async fn a_parameter_that_is_described_as_json_takes_any_json_of_its_type() {
    let app = TestApp::new(node().await, awkward::routes());
    for given in ["size=null", "size=%22Small%22", "size=Small", "rows=[[1,2],[]]"] {
        let got = app.send(&format!("GET /parcel?grams=1&{given}"), &[], "").await;
        assert_eq!(got.status, 200, "{given}: {}", got.text());
    }
}

#[tokio::test]
async fn a_whole_number_with_a_fraction_is_an_integer() {
    let app = order_routes::start().await;
    let order = |quantity| {
        format!(r#"{{"customerId":"1.0","items":[{{"productId":"P","quantity":{quantity}}}]}}"#)
    };
    let created = app.send("POST /orders", &[], &order("2.0")).await;
    assert_eq!((created.status.as_u16(), &created.json()["customerId"]), (201, &json!("1.0")));
    assert_eq!(app.send("POST /orders", &[], &order("2.5")).await.status, 400);
}

#[tokio::test]
async fn a_body_has_the_bounds_that_the_server_applies() {
    let document = document().await;
    let body = &document["paths"]["/shapes"]["post"]["requestBody"];
    let of = |path: &str| at(&document, body, &format!("content application/json schema {path}"));
    assert_eq!(of("additionalProperties"), false);
    assert_eq!(of("properties gift additionalProperties"), false);
    assert!(of("properties counts allOf 0 additionalProperties").is_null(), "it is flattened");
    assert_eq!(of("properties counts unevaluatedProperties type"), "boolean");
    assert_eq!(of("properties fixed maxItems"), 2);
    assert_eq!(of("properties fixed items maximum"), 255);
    assert_eq!(of("properties pair prefixItems 1 type"), "string");
    assert!(of("properties tuple maxItems") == 2 && of("properties tuple items").is_null());
    assert_eq!(of("properties sku type"), "string");
    assert_eq!(of("properties by_number propertyNames type"), "string");
    assert_eq!(of("properties units enum"), &json!(["One", "Other"]));
    assert_eq!(of("properties external oneOf 3 properties Fields required"), &json!(["unitPrice"]));
    assert!(of("properties untagged anyOf").is_array(), "1 is whole, and a fraction");
}

#[tokio::test]
async fn each_rejection_is_listed_under_its_status() {
    let document = document().await;
    let responses = &document["paths"]["/names"]["post"]["responses"];
    for (status, code) in [("404", "riddle.not-found"), ("409", "solved")] {
        let path = "content application/problem+json schema allOf 1 properties code enum 0";
        assert_eq!(at(&document, &responses[status], path), code);
    }
    let query = &document["paths"]["/parcel"]["get"]["responses"];
    assert!(query["304"].is_object() && query["404"].is_null() && query["413"].is_null());
}

#[tokio::test]
async fn only_a_recorded_command_promises_safe_retries() {
    let (plain, recorded) = (document().await, document_of(order_routes::start().await).await);
    let parameters = plain["paths"]["/names"]["post"]["parameters"].as_array().expect("parameters");
    assert!(parameters.iter().all(|parameter| parameter["name"] != "Idempotency-Key"));
    let key = parameter(&recorded["paths"]["/orders"]["post"], "Idempotency-Key");
    assert!(key.to_string().contains("safe"), "{key}");
}

#[tokio::test]
async fn each_route_of_events_has_an_id_of_its_own() {
    let routes = awkward::routes().events::<Order>("/a/{orderId}").events::<Order>("/b/{orderId}");
    let document = document_of(TestApp::new(node().await, routes)).await;
    let [one, other] = ["/a/{orderId}", "/b/{orderId}"].map(|it| &document["paths"][it]["get"]);
    assert_eq!(
        [&one["operationId"], &other["operationId"]],
        ["ReadOrderEvents", "ReadOrderEvents2"]
    );
    assert_eq!(parameter(one, "orderId")["schema"]["format"], "uuid");
    assert_eq!(parameter(one, "limit")["schema"]["maximum"], 1000);
}

#[tokio::test]
async fn each_variant_that_is_an_object_has_a_name() {
    let schemas = &document().await["components"]["schemas"];
    for (of, index, variant) in [
        ("External", 3, "Fields"),
        ("Adjacent", 0, "Unit"),
        ("Formula", 1, "Negated"),
        ("Formula", 2, "Priced"),
    ] {
        let reference = format!("#/components/schemas/{of}{variant}");
        assert_eq!(schemas[of]["oneOf"][index], json!({ "$ref": reference }));
    }
}
