//! What a browser needs to keep its `EventSource`, and the limits of streams.

use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use catga_http::{Routes, get, post};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::app::TestResponse;
use crate::client::WAIT;
use crate::configuration::configured;
use crate::reads::{EventSource, STREAM};
use crate::store::{Order, Place, Served, WhoAmI, builder};
use crate::stream::rest;

const ORDER: &str = "0198f0a0-0000-7000-8000-000000000000";

/// What the first request of an `EventSource` has.
const BROWSER: [(&str, &str); 2] = [STREAM, ("cache-control", "no-cache")];

fn routes() -> Routes {
    Routes::new("").route("/me", get::<WhoAmI>().live()).events::<Order>("/orders/{order}/events")
}

#[track_caller]
fn assert_reconnects(got: &TestResponse, why: &str) {
    let text = got.text();
    assert_eq!((got.status.as_u16(), got.header("content-type")), (200, Some(STREAM.1)), "{text}");
    assert!(text.starts_with("retry: ") && text.contains("event: problem\n"), "{text}");
    assert!(text.contains(why), "{text}");
}

#[tokio::test]
async fn a_client_that_prefers_json_gets_it_from_each_route_with_streams() {
    let served = Served::start(routes()).await;
    for path in ["/me", &format!("/orders/{ORDER}/events")] {
        for accept in ["application/json, text/event-stream", "text/event-stream;q=0, */*"] {
            let got = served.get(path, &[("accept", accept)]).await;
            assert_eq!(got.header("content-type"), Some("application/json"), "{path}");
        }
    }
}

#[tokio::test]
async fn a_quiet_stream_has_an_id_at_which_its_client_resumes() {
    let served = Served::start(routes().route("/orders", post::<Place>())).await;
    let place = r#"{"customer":"ann","tenant":"acme","item":"tea"}"#;
    let placed = served.send("POST /orders", &[], place).await.json();
    let order = placed["order"].as_str().expect("an id");
    let path = format!("/orders/{order}/events");
    let quiet = format!("{path}?after={}", served.node.position());
    let block = EventSource::open(&served, &quiet, &[]).await.block().await.expect("an id");
    let id = block.strip_prefix("id: ").expect("only an id");
    let firefox = [BROWSER[1], ("user-agent", "Mozilla/5.0 Gecko/20100101 Firefox/140.0")];
    let named = EventSource::open(&served, &quiet, &firefox).await.block().await;
    assert_eq!(named, Some(format!("event: position\nid: {id}\ndata: {{}}")));
    served.ship(order).await;
    let mut resumed = EventSource::open(&served, &path, &[("last-event-id", id)]).await;
    assert_eq!(resumed.data().await["version"], 2);
}

#[tokio::test]
async fn the_limits_of_streams_are_settings_and_count_clients_behind_a_proxy() {
    let toml = "[http]\nstreams_max = 2\nstreams_per_address = 1\ntrusted_proxies = ['127.0.0.1']";
    let served = Served::start_with(configured(toml), routes(), |it| it.streams_max(9)).await;
    let mut open = Vec::new();
    for (client, limit) in [("192.0.2.1", "streams_per_address"), ("192.0.2.2", "streams_max")] {
        let from = ("x-forwarded-for", client);
        open.push(EventSource::open(&served, "/me", &[from]).await);
        let (status, detail) = served.get("/me", &[STREAM, from]).await.problem();
        assert!(status == 503 && detail.contains(limit), "{detail}");
        assert_reconnects(&served.get("/me", &[BROWSER[0], BROWSER[1], from]).await, limit);
    }
}

#[tokio::test]
async fn a_first_request_outlasts_the_limit_of_connections_and_a_drain() {
    let served = Served::start_with(builder(), routes(), |it| it.connections_max(1)).await;
    let _open = EventSource::open(&served, "/me", &[]).await;
    assert_reconnects(&served.get("/me", &[STREAM]).await, "limit of connections");

    let served = Served::start(routes()).await;
    // The server waits for the rest of this head, and refuses requests by then.
    let mut late = served.serving.say("GET /me HTTP/1.1\r\n").await;
    served.get("/livez", &[]).await;
    served.serving.stop();
    let is_closed = async || TcpStream::connect(served.address).await.is_err();
    WAIT.until_async("the port closes", is_closed).await;
    late.write_all(b"host: x\r\naccept: text/event-stream\r\n\r\n").await.expect("it is open");
    let got = rest(&mut late).await;
    assert!(got.starts_with("HTTP/1.1 200 ") && got.contains("shutting-down"), "{got}");
}

#[tokio::test]
async fn the_refusal_of_a_layer_keeps_its_headers_and_its_delay() {
    let limit = async |_: axum::extract::Request, _: Next| {
        let headers = [("retry-after", "7"), ("access-control-allow-origin", "*")];
        (StatusCode::TOO_MANY_REQUESTS, headers, "slow down").into_response()
    };
    let served = Served::start(routes().layer(from_fn(limit))).await;
    let got = served.get("/me", &BROWSER).await;
    assert_reconnects(&got, r#""status":429"#);
    assert!(got.text().starts_with("retry: 7000\n"));
    assert_eq!(got.header("access-control-allow-origin"), Some("*"));
    assert_eq!(served.get("/me", &[STREAM]).await.status, 429);
}
