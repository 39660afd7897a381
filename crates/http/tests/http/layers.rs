//! Layers of tower, and handlers of axum beside messages.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, io};

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn, map_response};
use axum::response::Response;
use axum::routing::{get, post};
use catga::prelude::*;
use catga_http::{ApiKeys, Caller, Draining, Principal, Problem, Routes};
use flate2::read::GzDecoder;
use futures_util::StreamExt;
use tower::layer::layer_fn;
use tower_http::compression::CompressionLayer;
use tower_http::cors::CorsLayer;
use tower_http::services::{ServeDir, ServeFile};

use crate::client::{complete, request};
use crate::store::{Draw, GetOrder, Served, by_header, routes};

const ANN: (&str, &str) = ("x-user", "ann,acme,reports");

#[tokio::test]
async fn a_web_application_gets_files_preflights_and_compressed_replies() {
    let dir = tempfile::tempdir().expect("a directory");
    let index = dir.path().join("index.html");
    fs::write(&index, "<html>").expect("it is written");
    let cors =
        CorsLayer::very_permissive().allow_origin(HeaderValue::from_static("https://a.example"));
    let routes = routes()
        .layer(CompressionLayer::new())
        .layer(cors)
        .callers(by_header)
        .merge(Router::new().nest_service("/private", ServeDir::new(dir.path())))
        .fallback_open(ServeDir::new(dir.path()).fallback(ServeFile::new(index)));
    let served = Served::with_tenants(routes).await;
    let origin = ("origin", "https://a.example");
    for (line, status) in [
        ("OPTIONS /orders", 200),
        ("OPTIONS /catga/sagas/Track", 200),
        ("OPTIONS /private/index.html", 200),
        ("POST /orders", 401),
        ("PUT /orders", 405),
        ("GET /private/index.html", 401),
        ("GET /events", 401),
        ("GET /", 200),
        ("GET /basket/7", 200),
    ] {
        let got = served.send(line, &[origin, ("access-control-request-method", "POST")], "").await;
        let allowed = got.header("access-control-allow-origin");
        assert_eq!((got.status.as_u16(), allowed), (status, Some(origin.1)), "{line}");
    }
    assert_eq!(served.get("/basket/7", &[]).await.text(), "<html>");
    assert_eq!(served.get("/private/index.html", &[ANN]).await.text(), "<html>");

    let order = served.place(&[ANN], "tea").await;
    let got = served.get(&format!("/orders/{order}"), &[ANN, ("accept-encoding", "gzip")]).await;
    let mut text = String::new();
    GzDecoder::new(&*got.body).read_to_string(&mut text).expect("it is compressed");
    assert!(text.contains(&order), "{text}");
    let metrics = served.node.metrics_text();
    for counted in [
        r#""OPTIONS",route="/orders",status="200"} 1"#,
        r#""POST",route="/orders",status="200"} 1"#,
    ] {
        assert!(metrics.contains(counted), "{counted}: {metrics}");
    }
}

#[tokio::test]
async fn layers_keep_their_order_and_state_and_never_get_probes() {
    let mark = |name: &'static str| {
        map_response(move |mut response: Response| async move {
            response.headers_mut().append("x-layer", HeaderValue::from_static(name));
            response
        })
    };
    let made = Arc::new(AtomicUsize::new(0));
    let counted = made.clone();
    let count = layer_fn(move |inner| {
        counted.fetch_add(1, Ordering::Relaxed);
        inner
    });
    let teapot = from_fn(async |_: Request, _: Next| StatusCode::IM_A_TEAPOT);
    let routes =
        Routes::new("").layer(teapot).layer(count).layer(mark("inner")).layer(mark("outer"));
    let served = Served::start(routes.merge(Router::new().route("/later", get("later")))).await;
    let made_at_start = made.load(Ordering::Relaxed);
    for path in ["/later", "/metrics", "/cluster/status", "/unknown"] {
        let got = served.get(path, &[]).await;
        let marks: Vec<_> = got.headers.get_all("x-layer").iter().collect();
        assert!(got.status == 418 && marks == ["inner", "outer"], "{path}: {got:?}");
    }
    assert_eq!(made.load(Ordering::Relaxed), made_at_start, "a layer is not made for each request");
    for path in ["/health", "/livez", "/readyz", "/startupz"] {
        assert_eq!(served.get(path, &[]).await.status, 200, "{path}");
        assert_eq!(served.send(&format!("PUT {path}"), &[], "").await.problem().0, 405);
    }
    assert!(served.node.metrics_text().contains(r#"route="/livez",status="200"} 1"#));
}

#[tokio::test]
async fn a_handler_of_axum_gets_the_caller_and_returns_problems() {
    async fn report(
        State(node): State<Node>,
        Path(order): Path<Uuid>,
        caller: Caller,
    ) -> Result<String, Problem> {
        caller.needs("reports")?;
        let (customer, tenant) = (caller.id.to_string(), "acme".to_owned());
        node.ask(GetOrder { order, customer, tenant }).await?;
        Ok(node.send(Draw {}).context(caller.into()).key("k").await?)
    }
    let greet = async |caller: Option<Caller>| format!("{:?}", caller.map(|it| it.id.clone()));
    let routes = routes()
        .callers(by_header)
        .merge(Router::new().route("/reports/{order}", post(report)))
        .merge_open(
            Router::new().route("/greet", get(greet)).route("/own", get(async |_: Caller| ())),
        )
        .fallback(get("the rest"));
    let served = Served::with_tenants(routes).await;
    let order = served.place(&[ANN], "tea").await;
    let line = format!("POST /reports/{order}");
    let ticket = served.send(&line, &[ANN], "").await.text();
    let again = served.send("POST /tickets", &[ANN, ("idempotency-key", "k")], "").await;
    assert_eq!(again.json(), ticket, "the key belongs to the caller");

    let trace = ("traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
    let missing = served.send(&line, &[("x-user", "bob,acme,reports"), trace], "").await;
    assert_eq!(missing.problem(), (404, "there is no such order".into()));
    assert_eq!(missing.header("content-type"), Some("application/problem+json"));
    assert_eq!(missing.json()["traceId"], &trace.1[3..35]);
    let denied = served.send(&line, &[("x-user", "ann,acme")], "").await;
    assert_eq!(denied.problem(), (403, "this route needs the grant `reports`".into()));

    assert_eq!(served.get("/greet", &[]).await.text(), "None");
    assert_eq!(served.get("/greet", &[ANN]).await.text(), r#"Some("ann")"#);
    assert_eq!(served.get("/own", &[]).await.status, 401);
    assert_eq!(served.get("/other", &[]).await.status, 401);
    assert_eq!(served.get("/other", &[ANN]).await.text(), "the rest");
}

#[tokio::test]
async fn a_lasting_response_ends_with_its_credential_or_the_server() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.toml");
    let kept = ApiKeys::add(&file, &Principal::new("kept")).expect("it is added");
    let without_revoked = fs::read(&file).expect("it exists");
    let revoked = ApiKeys::add(&file, &Principal::new("revoked")).expect("it is added");
    let ticker = async |caller: Caller, draining: Draining| {
        let ended = async move {
            tokio::select! { () = caller.ended() => "ended", () = draining => "draining" }
        };
        let last = futures_util::stream::once(ended).map(io::Result::Ok);
        Body::from_stream(last)
    };
    let routes = Routes::new("").callers(ApiKeys::in_file(&file).expect("it is valid"));
    let served = Served::start(routes.merge(Router::new().route("/ticker", get(ticker)))).await;
    let open = async |key: &str| {
        let headers = [("x-api-key", key)];
        request(served.connect().await, "GET /ticker", &headers, "").await.expect("a response")
    };
    let (kept, revoked) = (open(&kept).await, open(&revoked).await);
    fs::write(&file, without_revoked).expect("it is written");
    served.skip_secs(60);
    assert_eq!(complete(revoked).await.text(), "ended");
    served.serving.stop();
    assert_eq!(complete(kept).await.text(), "draining");
}
