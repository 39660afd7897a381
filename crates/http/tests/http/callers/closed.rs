//! A server with callers answers only those whom a route admits.

use std::collections::BTreeSet;

use axum::Router;
use axum::extract::State;
use axum::routing::{any, get as axum_get};
use catga::prelude::*;
use catga_fuzz::by_tier;
use catga_http::{ApiKeys, Authentication, Principal, Rate, Tokens};
use serde_json::json;

use super::issuer::{Issuer, bearer};
use crate::admin::TOKEN;
use crate::pages::check_references;
use crate::reads::live_routes;
use crate::store::{Order, Served, WhoAmI, builder, by_header, routes};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Who {
    Anonymous,
    Wrong,
    Caller,
    Shipper,
    OperatorByGrant,
    OperatorByToken,
}

const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/// The paths that OpenAPI does not list.
const UNLISTED: [&str; 14] = [
    "/health",
    "/livez",
    "/readyz",
    "/startupz",
    "/metrics",
    "/openapi.json",
    "/openapi-program.json",
    "/swagger-ui",
    "/swagger-ui/",
    "/swagger-ui/index.css",
    "/report",
    "/any",
    "/nested/unknown",
    "/news",
];

/// The status with which a route that has the method must reject a request; none if it must admit it.
fn rejection(path: &str, who: Who) -> Option<u16> {
    let is_any = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
    let is_page = is_any(&["/openapi", "/swagger-ui"]);
    let for_operators = is_any(&["/metrics", "/cluster/", "/events", "/streams/", "/operators/"]);
    let needs_grant = path.ends_with("/ship") || path.to_lowercase().ends_with("/track");
    match who {
        _ if is_any(&["/health", "/livez", "/readyz", "/startupz", "/news"]) => None,
        Who::Wrong => Some(401),
        _ if ["/me", "/tickets"].contains(&path) => None,
        Who::Anonymous => Some(401),
        Who::OperatorByToken => (!is_page && !for_operators).then_some(401),
        _ if for_operators => (who != Who::OperatorByGrant).then_some(403),
        _ if needs_grant => (who != Who::Shipper).then_some(403),
        _ => None,
    }
}

fn merged() -> Router<Node> {
    let report = async |State(node): State<Node>| node.ask(WhoAmI {}).await.expect("no errors");
    let nested = Router::new().route("/known", any("known")).fallback("unknown");
    Router::new()
        .route("/report", axum_get(report))
        .route("/any", any("any"))
        .nest("/nested", nested)
}

#[tokio::test]
async fn each_route_admits_only_its_audience_by_each_credential_and_method() {
    let (issuer, dir) =
        (Issuer::start(Some(vec![1]), None).await, tempfile::tempdir().expect("one"));
    let file = dir.path().join("keys.toml");
    let key = ApiKeys::add(&file, &Principal::new("7").with_tenant("acme")).expect("it is added");
    let routes = live_routes()
        .callers(
            Tokens::of(&issuer.url, "store")
                .tenant("org")
                .grants_only_in("scope")
                .grants_only_in("roles"),
        )
        .callers(ApiKeys::in_file(file).expect("it is valid").prefix("key:"))
        .callers(Authentication::from(by_header).prefix("web:"))
        .failed_authentications(Rate::per_second(10_000))
        .history::<Order>()
        .merge(merged())
        .merge_open(Router::new().route("/news", axum_get("news")));
    let builder = builder().separate_tenants();
    let served = Served::start_with(builder, routes, |server| server.operators("admin")).await;
    let token = |key, mut claims: serde_json::Value| {
        claims["org"] = "acme".into();
        ("authorization", bearer(&issuer.url, key, &claims))
    };
    let credentials = [
        (Who::Anonymous, "7", ("x-other", String::new())),
        (Who::Wrong, "7", ("authorization", "Basic YTpi".to_owned())),
        (Who::Wrong, "7", ("x-api-key", format!("{key}0"))),
        (Who::Wrong, "7", ("x-user", "wrong".to_owned())),
        (Who::Wrong, "7", token(2, json!({}))),
        (Who::Wrong, "7", token(1, json!({"exp": 1000}))),
        (Who::Wrong, "7", token(1, json!({"aud": "bank"}))),
        (Who::Wrong, "key:7", token(1, json!({"sub": "key:7"}))),
        (Who::Caller, "7", token(1, json!({"scope": "orders admin:x"}))),
        (Who::Caller, "key:7", ("x-api-key", key)),
        (Who::Shipper, "web:7", ("x-user", "7,acme,orders:ship,orders:track".to_owned())),
        (Who::OperatorByGrant, "7", token(1, json!({"roles": ["admin"]}))),
        (Who::OperatorByToken, "7", ("authorization", format!("Bearer {TOKEN}"))),
    ];
    let operator = format!("Bearer {TOKEN}");
    let document = served.get("/openapi.json", &[("authorization", &operator)]).await.json();
    let listed = document["paths"].as_object().expect("paths");
    assert!(listed.contains_key("/catga/sagas/Track") && listed.contains_key("/cluster/sagas"));
    let paths: BTreeSet<_> = listed.keys().map(String::as_str).chain(UNLISTED).collect();
    for (path, method) in paths.into_iter().flat_map(|path| METHODS.map(|method| (path, method))) {
        let documented = if method == "HEAD" { "get".to_owned() } else { method.to_lowercase() };
        let exists = match listed.get(path) {
            Some(operations) => operations.get(&documented).is_some(),
            None => documented == "get" || ["/any", "/nested/unknown"].contains(&path),
        };
        // A missing method, such as `PUT /health`, gets no credential, a wrong one and the admin token.
        let step = if exists { 1 } else { by_tier(6, 1) };
        for (who, id, (name, value)) in credentials.iter().step_by(step) {
            let target = path.replace("{customer}", id).replace(['{', '}'], "");
            let got = served.send(&format!("{method} {target}"), &[(name, value)], "").await;
            let status = got.status.as_u16();
            let is_right = match rejection(path, *who) {
                _ if !exists => status == 405,
                Some(expected) => status == expected,
                None => ![401, 403, 405, 429].contains(&status),
            };
            assert!(is_right, "{method} {target} by {who:?} with {name}: {status} {}", got.text());
        }
    }
    let report = served.get("/report", &[("x-user", "7,acme,a")]).await;
    assert_eq!(report.text(), r#"web:7 (acme) {"a"}"#, "its messages inherit the caller");
}

#[tokio::test]
async fn errors_say_what_is_missing_and_reveal_no_panic() {
    let served = Served::with_tenants(routes().callers(by_header)).await;
    let ship = async |user: &[(&str, &str)]| served.send("POST /orders/7/ship", user, "").await;
    let advice = "`order.ship` needs a caller: send a credential of this service";
    assert_eq!(ship(&[]).await.problem(), (401, advice.into()));
    let denied = ship(&[("x-user", "7")]).await;
    assert_eq!(denied.problem(), (403, "`order.ship` needs the grant `orders:ship`".into()));
    assert_eq!(denied.json()["code"], "denied");
    assert_eq!(
        ship(&[("x-user", "offline")]).await.problem(),
        (503, "the sessions are offline".into())
    );
    let panicked = ship(&[("x-user", "panic")]).await;
    assert!(panicked.status == 500 && !panicked.text().contains("is 4711"), "{panicked:?}");
    assert_eq!(panicked.json()["outcome"], "not-executed");
    let as_operator = served.get("/events", &[("x-user", "7,acme,admin")]).await;
    assert_eq!(as_operator.status, 401, "no grant makes an operator by itself");
}

#[tokio::test]
async fn the_program_opens_the_api_page_alone_or_with_metrics_and_status() {
    for (routes, api, metrics) in [
        (routes(), 401, 401),
        (routes().open_api_page(), 200, 401),
        (routes().open_pages(), 200, 200),
    ] {
        let served = Served::with_tenants(routes.callers(by_header)).await;
        for (path, status) in [
            ("/openapi.json", api),
            ("/openapi-program.json", api),
            ("/swagger-ui/", api),
            ("/metrics", metrics),
            ("/cluster/status", metrics),
        ] {
            assert_eq!(served.get(path, &[]).await.status, status, "{path}");
        }
    }
}

#[tokio::test]
async fn openapi_names_the_credentials_and_omits_the_fields_of_the_caller() {
    let issuer = Issuer::start(Some(vec![1]), None).await;
    let routes = routes()
        .callers(
            Tokens::of(&issuer.url, "store").tenant("org").grants_only_in("roles").prefix("user:"),
        )
        .callers(by_header);
    let served = Served::with_tenants(routes).await;
    let document = served.get("/openapi.json", &[("x-user", "7")]).await.json();
    check_references(&document, &document);
    let components = &document["components"];
    assert_eq!(components["securitySchemes"]["tokens"]["bearerFormat"], "JWT");
    let security = |path: &str, method: &str| document["paths"][path][method]["security"].clone();
    let shippers = json!([{"tokens": ["orders:ship"]}, {"callers": ["orders:ship"]}]);
    assert_eq!(security("/orders/{order}/ship", "post"), shippers);
    assert_eq!(security("/catga/sagas/Track", "get"), security("/orders/{order}/track", "post"));
    assert_eq!(security("/me", "get"), json!(null));
    let readers = json!([{"operators": []}, {"dashboardPass": ["reader"]}]);
    assert_eq!(security("/events", "get"), readers);
    let readers =
        json!([{"operators": []}, {"tokens": ["catga:metrics"]}, {"callers": ["catga:metrics"]}]);
    assert_eq!(security("/cluster/status", "get"), readers);
    assert_eq!(components["schemas"]["PlaceBody"]["required"], json!(["item"]));
    let parameters = document["paths"]["/orders/{order}"]["get"]["parameters"].to_string();
    assert!(!parameters.contains("customer") && !parameters.contains("tenant"), "{parameters}");
}
