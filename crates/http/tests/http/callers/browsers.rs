//! Callers whose browser sends their credential by itself.

use std::convert::Infallible;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderValue;
use axum::routing::get as axum_get;
use catga::Node;
use catga_http::{Caller, Routes, post};
use futures_util::stream::once;
use tower_http::cors::CorsLayer;

use crate::app::TestApp;
use crate::store::{Draw, Served, WhoAmI, builder, by_header};

const ANN: (&str, &str) = ("x-user", "ann");

#[tokio::test]
async fn a_foreign_page_cannot_post_as_the_user_without_a_preflight() {
    let routes = Routes::new("").callers(by_header).route("/tickets", post::<Draw>());
    let served = Served::start(routes).await;
    for (site, credential, content_type, status) in [
        ("cross-site", "cookie", "application/x-www-form-urlencoded", 403),
        ("same-site", "cookie", "Text/Plain;charset=UTF-8", 403),
        ("cross-site", "cookie", "application/json", 200),
        ("same-origin", "cookie", "text/plain", 200),
        ("cross-site", "x-session", "text/plain", 200),
    ] {
        let headers =
            [ANN, ("sec-fetch-site", site), (credential, "s=1"), ("content-type", content_type)];
        assert_eq!(served.send("POST /tickets", &headers, "").await.status, status, "{headers:?}");
    }
}

#[tokio::test]
async fn a_foreign_page_opens_a_websocket_as_the_user_only_if_cors_allows_its_cookies() {
    let front_end =
        CorsLayer::new().allow_origin(HeaderValue::from_static("https://app.shop.example"));
    for (cors, of_front_end) in [
        (None, 403),
        (Some(front_end.clone()), 403),
        (Some(front_end.allow_credentials(true)), 200),
    ] {
        let socket = Router::new().route("/socket", axum::routing::any("opened"));
        let mut routes = Routes::new("").callers(by_header).merge(socket);
        if let Some(cors) = cors {
            routes = routes.layer(cors);
        }
        let app = TestApp::new(builder().start().await.expect("it starts"), routes);
        for (origin, credential, status) in [
            ("https://shop.example", "cookie", 200),
            ("https://app.shop.example", "cookie", of_front_end),
            ("https://blog.shop.example", "cookie", 403),
            ("https://shop.example:8443", "cookie", 403),
            ("null", "cookie", 403),
            ("https://blog.shop.example", "x-session", 200),
        ] {
            let upgrade = ("upgrade", "websocket");
            let headers =
                [upgrade, ANN, ("host", "shop.example"), ("origin", origin), (credential, "s=1")];
            assert_eq!(app.send("GET /socket", &headers, "").await.status, status, "{headers:?}");
            let over_http2 = app.send("CONNECT /socket", &headers[1..], "").await;
            assert_eq!(over_http2.status, status, "{headers:?}");
        }
    }
}

#[tokio::test]
async fn the_login_page_loads_after_the_session_has_ended() {
    let pages = Router::new()
        .route("/login", axum_get("form"))
        .route("/profile", axum_get(async |caller: Caller| caller.id.to_string()));
    let served = Served::start(Routes::new("").callers(by_header).merge_open(pages)).await;
    let ended = [("x-user", "wrong")];
    assert_eq!(served.get("/login", &ended).await.text(), "form");
    assert_eq!(served.get("/login", &[("x-user", "offline")]).await.status, 503);
    let profile = served.get("/profile", &ended).await;
    assert_eq!(profile.problem(), (401, "the session has ended".into()));
}

#[tokio::test]
async fn the_messages_of_a_streamed_body_inherit_the_caller() {
    let stream = async |State(node): State<Node>| {
        let who = async move { node.ask(WhoAmI {}).await.expect("no errors") };
        Body::from_stream(once(async move { Ok::<_, Infallible>(who.await) }))
    };
    let routes =
        Routes::new("").callers(by_header).merge(Router::new().route("/s", axum_get(stream)));
    let got = Served::start(routes).await.get("/s", &[ANN]).await.text();
    assert!(got.contains("ann"), "{got}");
}
