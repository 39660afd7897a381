//! The routes as a part of the program's own router.

use std::net::SocketAddr;

use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::routing::{get, post};
use axum::{Extension, Router};
use catga::prelude::*;
use catga::status::Finding;
use catga_http::Routes;
use tokio::sync::oneshot;
use tower::ServiceExt;

use crate::app::TestApp;
use crate::order_routes;

const TOKEN: &str = "the-token-of-the-operators";
const OPERATOR: &[(&str, &str)] = &[("authorization", "Bearer the-token-of-the-operators")];

async fn start(token: Option<&str>, mount: fn(Routes, Node) -> Router) -> TestApp {
    let loader = Config::loader().text("").variables(token.map(|it| ("ADMIN_TOKEN", it)));
    let builder = Catga::builder().config(&loader.load().expect("valid settings"));
    let node = builder.start().await.expect("it starts");
    TestApp { app: mount(Routes::new("Shop"), node.clone()), node }
}

fn own() -> Router {
    let page = get(async |State(text): State<&'static str>| text);
    let paths = ["/health", "/metrics", "/openapi.json", "/events"].into_iter();
    let router = paths.fold(Router::new(), |router, path| router.route(path, page.clone()));
    router.fallback((StatusCode::NOT_FOUND, "no such page")).with_state("own")
}

fn nested(routes: Routes, node: Node) -> Router {
    own().nest("/flows", routes.into_router(node).expect("valid routes"))
}

fn merged(routes: Routes, node: Node) -> Router {
    routes.merge_into(own(), node).expect("valid routes")
}

fn merged_by_axum(routes: Routes, node: Node) -> Router {
    let own = Router::new().route("/events", get("own"));
    own.merge(routes.into_router(node).expect("valid routes")).fallback("no such page")
}

#[tokio::test]
async fn every_operator_route_refuses_a_stranger_with_or_without_an_address() {
    let mut site = start(Some(TOKEN), nested).await;
    let document = site.send("GET /flows/openapi.json", &[], "").await.json();
    let paths = document["paths"].as_object().expect("paths");
    assert!(paths.contains_key("/cluster/sagas"));
    for _ in 0..2 {
        for (path, methods) in paths.iter().filter(|(path, _)| *path != "/cluster/status") {
            for method in methods.as_object().expect("methods").keys() {
                let line =
                    format!("{} /flows{}", method.to_uppercase(), path.replace(['{', '}'], ""));
                for header in
                    [("accept", "*/*"), ("authorization", "Bearer x"), ("catga-pass", "x")]
                {
                    assert_eq!(site.send(&line, &[header], "").await.status, 401, "{line}");
                }
            }
        }
        site.app = site.app.layer(Extension(ConnectInfo(SocketAddr::from(([127, 0, 0, 1], 9)))));
    }
}

#[tokio::test]
async fn without_a_valid_token_there_are_no_operator_routes() {
    for token in [None, Some("short")] {
        let site = start(token, nested).await;
        for line in ["GET /flows/cluster/sagas", "GET /flows/cluster/dashboard/"] {
            assert_eq!(site.send(line, &[("authorization", "Bearer short")], "").await.status, 404);
        }
    }
}

#[tokio::test]
async fn passes_work_beside_the_routes_and_the_fallback_of_the_program() {
    let mounts: [fn(Routes, Node) -> Router; 4] =
        [nested, merged, merged_by_axum, |routes, node| own().nest("/api", merged(routes, node))];
    for (mount, prefix) in mounts.into_iter().zip(["/flows", "", "", "/api"]) {
        let site = start(Some(TOKEN), mount).await;
        let pass = site.send(&format!("POST {prefix}/cluster/passes"), OPERATOR, "").await.json();
        let holder = [("catga-pass", pass["pass"].as_str().expect("a pass"))];
        let list = format!("GET {prefix}/cluster/sagas");
        assert_eq!(site.send(&list, &holder, "").await.status, 200);
        let revoke =
            format!("DELETE {prefix}/cluster/passes/{}", pass["id"].as_str().expect("an id"));
        assert_eq!(site.send(&revoke, OPERATOR, "").await.status, 204);
        assert_eq!(site.send(&list, &holder, "").await.status, 401);
        assert_eq!(site.send(&format!("GET {prefix}/streams/a/b"), &[], "").await.status, 401);
        assert_eq!(site.send("GET /events", &[], "").await.text(), "own");
        assert_eq!(site.send("GET /other", &[], "").await.text(), "no such page");
    }
}

#[tokio::test]
async fn pages_and_redirects_stay_below_the_prefix() {
    let site = start(Some(TOKEN), nested).await;
    let get = async |path| site.send(&format!("GET /flows{path}"), &[], "").await;
    assert_eq!(get("").await.header("location"), Some("/flows/swagger-ui/"));
    assert_eq!(get("/cluster/dashboard").await.header("location"), Some("dashboard/"));
    assert_eq!(get("/cluster/dashboard/icon.svg").await.status, 200);
    assert_eq!(site.send("GET /flows/events", OPERATOR, "").await.status, 200);
}

#[tokio::test]
async fn a_nested_service_keeps_its_routes_beside_a_wildcard() {
    let site = start(Some(TOKEN), |routes, node| {
        let own = Router::new().route("/{*path}", get("own"));
        own.nest_service("/flows", routes.into_router(node).expect("valid routes"))
    })
    .await;
    assert_eq!(site.send("GET /flows/cluster/sagas", &[], "").await.status, 401);
    assert_eq!(site.send("GET /flows/cluster/sagas", OPERATOR, "").await.status, 200);
    assert_eq!(site.send("GET /flows/cluster/dashboard/icon.svg", &[], "").await.status, 200);
    assert_eq!(site.send("GET /other", &[], "").await.text(), "own");
}

#[tokio::test]
async fn the_signal_of_the_program_ends_open_streams() {
    let (mut site, (stop, stopped)) = (start(Some(TOKEN), nested).await, oneshot::channel());
    site.app = nested(Routes::new("Shop").drain_on(async { _ = stopped.await }), site.node.clone());
    let request = Request::get("/flows/events").header(OPERATOR[0].0, OPERATOR[0].1);
    let request = request.header("accept", "text/event-stream").body(Body::empty());
    let stream = site.app.clone().oneshot(request.expect("valid")).await.expect("a response");
    assert_eq!(stream.headers()["content-type"], "text/event-stream");
    assert_eq!(site.send("GET /flows/readyz", &[], "").await.status, 200);
    stop.send(()).expect("the routes wait for it");
    to_bytes(stream.into_body(), usize::MAX).await.expect("the stream ends");
    assert_eq!(site.send("GET /flows/readyz", &[], "").await.status, 503);
}

#[tokio::test]
async fn only_operators_see_why_the_node_is_unhealthy() {
    let site = start(Some(TOKEN), nested).await;
    site.node.register_check(|| Some(vec![Finding::new("stuck", "the order of Ada")]));
    assert!(!site.send("GET /flows/health", &[], "").await.text().contains("Ada"));
    assert!(site.send("GET /flows/health", OPERATOR, "").await.text().contains("Ada"));
}

#[tokio::test]
async fn a_built_in_page_moves_if_the_program_has_its_path() {
    let inside: fn(Routes, Node) -> Router = |routes, node| {
        let near = Router::new().route("/livez", post("own")).route("/{page}", get("own"));
        routes.merge(own().with_state(())).merge_open(near).into_router(node).expect("valid routes")
    };
    for mount in [inside, merged] {
        let site = start(None, mount).await;
        let get = async |path| site.send(&format!("GET {path}"), &[], "").await;
        for path in ["/health", "/metrics", "/openapi.json"] {
            assert_eq!(get(path).await.text(), "own");
        }
        for path in ["/catga/health", "/livez", "/readyz"] {
            assert_eq!(get(path).await.json()["node"], "node1", "{path}");
        }
        assert!(get("/catga/metrics").await.text().contains("catga_has_leader"));
        assert_eq!(get("/catga/openapi.json").await.json()["servers"][0]["url"], "..");
        assert_eq!(get("/openapi-program.json").await.json()["servers"][0]["url"], ".");
    }
}

#[tokio::test]
async fn the_document_for_clients_has_only_what_the_program_declares() {
    let config = Config::loader().text("").variables([("ADMIN_TOKEN", TOKEN)]).load();
    let builder = order_routes::builder(catga::Limits::default(), std::sync::Arc::default())
        .config(&config.expect("valid settings"));
    let node = builder.start().await.expect("it starts");
    let site = TestApp { app: nested(order_routes::routes(), node.clone()), node };
    let mut all = site.send("GET /flows/openapi.json", &[], "").await.json();
    let own = site.send("GET /flows/openapi-program.json", &[], "").await.json();
    let paths = all["paths"].as_object_mut().expect("paths");
    paths.retain(|_, it| !it.to_string().contains(r#""tags":["cluster"]"#));
    assert_eq!(own["paths"], all["paths"]);
    let schemes = &own["components"]["securitySchemes"];
    assert!(schemes["operators"].is_object() && schemes["dashboardPass"].is_null(), "{schemes}");
    crate::pages::check_references(&own, &own);
    for name in own["components"]["schemas"].as_object().expect("schemas").keys() {
        assert!(own.to_string().contains(&format!("/schemas/{name}\"")), "{name} is not used");
    }
}

#[tokio::test]
async fn merged_messages_are_routes_of_the_router_and_a_conflict_is_an_error() {
    let mut site = order_routes::start().await;
    site.app = merged(order_routes::routes(), site.node.clone());
    assert_eq!(site.order(&[], "C").await.status, 201);
    site.app = site.app.route_layer(from_fn(async |_: Request, _: Next| StatusCode::FORBIDDEN));
    assert_eq!(site.order(&[], "C").await.status, 403);

    let error =
        order_routes::routes().merge_into(own().route("/orders", post("own")), site.node.clone());
    assert!(error.expect_err("a conflict").to_string().contains("POST /orders"));
    let error = order_routes::routes().fallback(own()).merge_into(own(), site.node);
    assert!(error.expect_err("two fallbacks").to_string().contains("remove `Routes::fallback`"));
}
