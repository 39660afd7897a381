//! The built-in routes: health, status, metrics, OpenAPI, Swagger UI.

use axum::extract::State;
use axum::routing::get as axum_get;
use catga::{Limits, Node};
use catga_http::{Routes, get, post};
use serde_json::{Value, json};

use crate::app::TestApp;
use crate::order_routes::{CancelOrder, CreateOrder, GetOrder, node, start};

#[tokio::test]
async fn health_routes_report_the_state_of_the_node() {
    let shop = start().await;
    for path in ["/health", "/livez", "/readyz", "/startupz"] {
        let got = shop.send(&format!("GET {path}"), &[], "").await;
        let mut healthy =
            json!({"status": "Healthy", "node": "node1", "version": "1.2.3", "reasons": []});
        if path == "/health" {
            healthy["findings"] = json!([]);
        }
        assert_eq!((got.status.as_u16(), got.json()), (200, healthy), "{path}");
    }
    shop.node.shutdown().await;
    for (path, status, word) in [
        ("/health", 503, "Unhealthy"),
        ("/readyz", 503, "Unhealthy"),
        ("/livez", 200, "Healthy"),
        ("/startupz", 200, "Healthy"),
    ] {
        let got = shop.send(&format!("GET {path}"), &[], "").await;
        assert_eq!((got.status.as_u16(), &got.json()["status"]), (status, &json!(word)), "{path}");
        let reasons = got.json()["reasons"].clone();
        assert_eq!(reasons == json!([]), status == 200, "{path}: {reasons}");
    }
}

#[tokio::test]
async fn a_finding_has_a_code_parameters_and_the_time_when_it_began() {
    let shop = start().await;
    let checks = std::sync::atomic::AtomicU32::new(0);
    shop.node.register_check(move || {
        let count = checks.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let finding = catga::status::Finding::new("shelf-empty", format!("check {count}"));
        Some(vec![finding.with("shelf", 7)])
    });
    let first = shop.node.health().findings.remove(0);
    let clock = catga_host::TokioHost::current();
    while catga_host::Host::wall_ms(&clock) <= first.since.as_millis() {
        tokio::task::yield_now().await;
    }
    let health = shop.send("GET /health", &[], "").await.json();
    let finding = json!({
        "code": "shelf-empty", "parameters": {"shelf": "7"}, "message": health["reasons"][0],
        "since": first.since.to_string(), "blocking": false, "class": "needs-operator",
    });
    assert_eq!((&health["status"], &health["findings"]), (&json!("Degraded"), &json!([finding])));
    assert!(shop.node.metrics_text().contains("catga_findings{code=\"shelf-empty\"} 1"));
}

#[tokio::test]
async fn the_cluster_status_of_a_single_node_has_it_as_leader() {
    let shop = start().await;
    shop.node.set_endpoint("http://localhost:5001");
    shop.order(&[], "C").await;
    let (position, hash) = shop.node.rolling_hash();
    let got = shop.send("GET /cluster/status", &[], "").await;
    let mut status = got.json();
    assert!(status["term"].is_u64());
    status["term"] = json!(0);
    assert_eq!(
        status,
        json!({
            "nodeId": "node1", "isLeader": true, "leaderId": "node1", "term": 0,
            "status": "leader", "engineVersion": catga::ENGINE_VERSION,
            "members": [{
                "id": "node1", "endpoint": "http://localhost:5001", "status": "available",
                "isLeader": true, "hasVote": true, "engineVersion": catga::ENGINE_VERSION,
            }],
            "durability": {"log": "memory", "survives": "nothing"},
            "journal": {"position": position.to_string(), "hash": format!("{hash:016x}")},
        })
    );
}

#[tokio::test]
async fn metrics_count_requests_by_route_and_status() {
    let shop = start().await;
    shop.order(&[], "C").await;
    shop.order(&[], "D").await;
    shop.send("GET /orders/7", &[], "").await;
    shop.send("GET /nowhere", &[], "").await;
    let got = shop.send("GET /metrics", &[], "").await;
    let open_metrics = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    assert_eq!(got.header("content-type"), Some(open_metrics));
    let text = String::from_utf8(got.body).expect("a text");
    for line in [
        r#"catga_http_requests_total{method="POST",route="/orders",status="201"} 2"#,
        r#"catga_http_requests_total{method="GET",route="/orders/{orderId}",status="400"} 1"#,
        r#"catga_http_requests_total{method="GET",route="none",status="404"} 1"#,
        r#"catga_http_request_duration_seconds_count{method="POST",route="/orders"} 2"#,
    ] {
        assert!(text.contains(line), "no {line} in\n{text}");
    }
    assert!(text.ends_with("# EOF\n"));
}

#[tokio::test]
async fn openapi_describes_the_messages_and_swagger_ui_shows_it() {
    let shop = start().await;
    let document = shop.send("GET /openapi.json", &[], "").await.json();
    assert_eq!(document["info"], json!({"title": "Shop", "version": "1.2.3"}));
    let paths = document["paths"].as_object().expect("paths");
    let operations = |path: &Value| path.as_object().expect("operations").clone();
    let mut ids: Vec<_> = paths
        .values()
        .flat_map(|path| operations(path).into_iter().map(|(_, operation)| operation))
        .map(|operation| operation["operationId"].as_str().expect("an id").to_owned())
        .collect();
    ids.sort_unstable();
    assert_eq!(
        ids,
        [
            "CancelOrder",
            "ClusterStatus",
            "CreateOrder",
            "Echo",
            "Fail",
            "FindOrders",
            "GetOrder",
            "TouchOrder",
            "Wait",
        ]
    );

    let create = &document["paths"]["/orders"]["post"];
    assert_eq!(create["summary"], "Places an order.");
    assert_eq!(
        create["requestBody"]["content"]["application/json"]["schema"],
        json!({"$ref": "#/components/schemas/CreateOrder"})
    );
    assert!(create["responses"]["201"]["headers"]["Location"].is_object());
    assert!(create["responses"]["201"]["headers"]["Catga-Position"].is_object());
    let touched = &document["paths"]["/orders/{orderId}"]["delete"]["responses"];
    assert!(touched["204"].is_object() && touched["204"]["content"].is_null(), "{touched}");
    assert!(touched["200"].is_null(), "a reply of nothing has no body: {touched}");
    let problem = &create["responses"]["4XX"]["content"]["application/problem+json"]["schema"];
    assert_eq!(problem, &json!({"$ref": "#/components/schemas/Problem"}));

    // Path parameters are not in the body.
    let cancel = &document["paths"]["/orders/{orderId}/cancel"]["post"];
    assert_eq!(cancel["summary"], "Gives an order up");
    let body = &document["components"]["schemas"]["CancelOrderBody"];
    assert_eq!(body["required"], json!(["reason"]));
    assert!(body["properties"]["orderId"].is_null());
    let names = |operation: &Value| -> Vec<String> {
        let parameters = operation["parameters"].as_array().expect("parameters").clone();
        let name = |one: &Value| format!("{}:{}", one["in"], one["name"]).replace('"', "");
        parameters.iter().map(name).collect()
    };
    assert!(names(cancel).contains(&"path:orderId".to_owned()));
    assert!(names(cancel).contains(&"header:Idempotency-Key".to_owned()));
    let find = names(&document["paths"]["/customers/{customerId}/orders"]["get"]);
    for name in ["path:customerId", "query:limit", "query:newestFirst", "header:Catga-Read"] {
        assert!(find.contains(&name.to_owned()), "{find:?}");
    }
    check_references(&document, &document);

    let got = shop.send("GET /swagger-ui", &[], "").await;
    assert_eq!((got.status.as_u16(), got.header("location")), (308, Some("swagger-ui/")));
    assert_eq!(shop.send("GET /swagger-ui/", &[], "").await.status, 200);
    for accepts in ["", "identity", "br, gzip;q=0"] {
        let got = shop.send("GET /swagger-ui/", &[("accept-encoding", accepts)], "").await;
        assert_eq!(
            (got.header("content-encoding"), got.header("vary")),
            (None, Some("accept-encoding"))
        );
        assert!(got.body.trim_ascii_start().starts_with(b"<"), "{accepts}: {got:?}");
    }
    let got = shop.send("GET /swagger-ui/", &[("accept-encoding", "br;q=1.0, gzip")], "").await;
    assert_eq!(got.header("content-encoding"), Some("gzip"));
    assert_eq!(got.body[..2], [0x1f, 0x8b]);
    let got = shop.send("GET /swagger-ui/swagger-initializer.js", &[], "").await;
    // Relative, for a proxy with a prefix.
    assert!(String::from_utf8_lossy(&got.body).contains(r#""url": "../openapi.json""#));
    assert_eq!(document["servers"], json!([{"url": "."}]));
    for (name, content_type, part) in [
        ("index.html", "text/html", "swagger-initializer.js"),
        ("swagger-ui-bundle.js", "text/javascript", "SwaggerUIBundle"),
        ("swagger-ui.css", "text/css", ".swagger-ui"),
        ("favicon-32x32.png", "image/png", "PNG"),
    ] {
        let got = shop.send(&format!("GET /swagger-ui/{name}"), &[], "").await;
        assert_eq!(got.header("content-type"), Some(content_type), "{name}");
        assert!(String::from_utf8_lossy(&got.body).contains(part), "{name}");
    }
    assert_eq!(shop.send("GET /swagger-ui/nothing.js", &[], "").await.status, 404);
}

/// Checks that every `$ref` can be resolved.
pub(crate) fn check_references(document: &Value, part: &Value) {
    match part {
        Value::Object(object) => {
            if let Some(reference) = object.get("$ref").and_then(Value::as_str) {
                let found = document.pointer(reference.trim_start_matches('#'));
                assert!(found.is_some(), "{reference} leads nowhere");
            }
            object.values().for_each(|part| check_references(document, part));
        }
        Value::Array(list) => list.iter().for_each(|part| check_references(document, part)),
        _ => {}
    }
}

#[tokio::test]
async fn an_axum_router_is_merged_and_observed() {
    let (node, _) = node(Limits::default()).await;
    let name = async |State(node): State<Node>| node.name().to_string();
    let more = axum::Router::new().route("/more/{id}", axum_get(name));
    let shop = TestApp::new(node, Routes::new("Shop").merge(more));
    let got = shop.send("GET /more/7", &[], "").await;
    assert_eq!((got.status.as_u16(), got.body.as_slice()), (200, &b"node1"[..]));
    assert!(got.header("catga-position").is_some());
    let text = String::from_utf8(shop.send("GET /metrics", &[], "").await.body).expect("a text");
    assert!(text.contains(r#"route="/more/{id}",status="200"} 1"#), "{text}");
}

#[tokio::test]
async fn all_invalid_routes_are_reported_together() {
    let (node, _) = node(Limits::default()).await;
    let error = Routes::new("Shop")
        .route("/orders/{id}", get::<GetOrder>())
        .route("/orders", post::<CreateOrder>())
        .route("/orders", post::<CreateOrder>())
        .route("health", post::<CancelOrder>())
        .route("/metrics/more", post::<CancelOrder>().operation("More"))
        // Reserved even without an admin token.
        .route("/cluster/backup", post::<CancelOrder>().operation("MakeBackup"))
        .into_router(node)
        .expect_err("all routes are invalid");
    assert_eq!(
        error.reasons(),
        [
            "GET /orders/{id}: `order.get` has no field `id`; its fields are orderId",
            "two messages are served at POST /orders",
            "two operations are called `CreateOrder`; give one of them another name with \
             `.operation(…)`",
            "the path `health` must start with `/`",
            "the path `/metrics/more` is reserved for the server",
            "the path `/cluster/backup` is reserved for the server",
            "two operations are called `MakeBackup`; give one of them another name with \
             `.operation(…)`",
        ]
    );
}

#[tokio::test]
async fn a_parameter_without_braces_is_reported_with_what_to_write() {
    let (node, _) = node(Limits::default()).await;
    let error = Routes::new("Shop")
        .route("/orders/:orderId", get::<GetOrder>())
        .route("/new/*rest", post::<CreateOrder>())
        .into_router(node)
        .expect_err("both routes are invalid");
    assert_eq!(
        error.reasons(),
        [
            "the path `/orders/:orderId` has the segment `:orderId`: write `{orderId}`",
            "the path `/new/*rest` has the segment `*rest`: write `{*rest}`",
        ]
    );
}

#[tokio::test]
async fn a_path_that_axum_refuses_is_an_error() {
    let (node, _) = node(Limits::default()).await;
    let parameter = "has an invalid parameter: write `{name}` or `{*rest}`";
    let long = "/{orderId}".repeat(26);
    for (path, why) in [
        ("", "must start with `/`"),
        ("/orders/{orderId", parameter),
        ("/orders/orderId}", parameter),
        ("/orders/{}", parameter),
        ("/orders/{*}", parameter),
        ("/orders/{orderId}.json", "has text after a parameter: end the segment with it"),
        ("/{*orderId}/state", "has a wildcard before its end: make it the last segment"),
        (long.as_str(), "has more than 25 parameters"),
    ] {
        let routes = Routes::new("Shop").route(path, get::<GetOrder>());
        let error = routes.into_router(node.clone()).expect_err(path);
        assert_eq!(error.reasons(), [format!("the path `{path}` {why}")]);
    }
}

#[tokio::test]
async fn paths_that_conflict_are_an_error() {
    let (node, _) = node(Limits::default()).await;
    let beside_order = |path: &str| {
        let routes = Routes::new("Shop").route("/orders/{orderId}", get::<GetOrder>());
        routes.route(path, post::<CancelOrder>()).into_router(node.clone())
    };
    for path in ["/orders/{reason}", "/orders/{*orderId}"] {
        let expected = format!(
            "the path `{path}` conflicts with `/orders/{{orderId}}`: write their parameters in the same \
             way, or change one path"
        );
        assert_eq!(beside_order(path).expect_err(path).reasons(), [expected]);
    }
    // The last one is free, since the server has no operators.
    for path in ["/orders/{orderId}", "/orders/{reason}/cancel", "/cluster/people/rotate"] {
        assert!(beside_order(path).is_ok(), "{path}");
    }
}
