//! The limits of HTTP/2 in virtual time, with hyper's client and with frames that no proper client sends.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Uri};
use axum::routing::get;
use catga_host::{Connection, Host, TokioHost};
use http_body_util::BodyExt;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::TokioExecutor;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::{Instant, sleep};

use super::*;
use crate::connections::{ClientLimits, Connections, connection_limiter};

/// With empty settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\x0012345678";

const LONG: usize = 200_000;

fn connections(limits: ClientLimits) -> Connections {
    let echo = async |uri: Uri, headers: HeaderMap| {
        format!("{uri} {:?} {:?}", headers["host"], headers.get("cookie").map(|it| it.to_str()))
    };
    let slow = async || sleep(Duration::from_secs(100)).await;
    let app = Router::new().route("/", get(echo)).route("/slow", get(slow));
    let app = app.route("/long", get(async || vec![7; LONG]));
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    Connections::new(host.clone(), app, connection_limiter::router(&host, Router::new()), limits)
}

fn connect(connections: &Connections) -> DuplexStream {
    let (client, server) = tokio::io::duplex(1 << 16);
    connections.serve(Connection::new(server), ([127, 0, 0, 1], 1).into());
    client
}

async fn client(connections: &Connections) -> SendRequest<Body> {
    let mut http = Builder::new(TokioExecutor::new());
    let io = TokioIo::new(connect(connections));
    let handshake = http.initial_stream_window_size(20_000).handshake(io);
    let (sender, connection) = handshake.await.expect("it speaks HTTP/2");
    tokio::spawn(connection);
    sender
}

/// Sends the request at once, and returns the future of its response.
fn ask(
    client: &mut SendRequest<Body>,
    path: &str,
    headers: &[(&str, &str)],
) -> impl Future<Output = hyper::Result<Response<Incoming>>> + use<> {
    let request = Request::get(format!("http://shop.example:81{path}"));
    let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
    client.send_request(request.body(Body::empty()).expect("a request"))
}

async fn status(asked: impl Future<Output = hyper::Result<Response<Incoming>>>) -> u16 {
    asked.await.expect("a response").status().as_u16()
}

/// The seconds until the server closes, while the client sends `again` every three seconds.
async fn seconds_open(connections: &Connections, first: &[u8], again: &[u8]) -> u64 {
    let (mut reader, mut writer) = tokio::io::split(connect(connections));
    let begun = Instant::now();
    writer.write_all(first).await.expect("it takes bytes");
    let repeat = async {
        while begun.elapsed().as_secs() < 200 {
            sleep(Duration::from_secs(3)).await;
            let _ = writer.write_all(again).await;
        }
    };
    let mut received = Vec::new();
    tokio::select! {
        _ = reader.read_to_end(&mut received) => {}
        () = repeat => {}
    }
    begun.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn routes_get_the_host_the_path_and_the_cookies_as_by_http1() {
    let connections = connections(ClientLimits::default());
    let mut client = client(&connections).await;
    let headers = [("cookie", "a=1"), ("host", "other.example"), ("cookie", "b=2")];
    let body = ask(&mut client, "/?c=3", &headers).await.expect("a response").collect().await;
    let body = body.expect("a body").to_bytes();
    assert_eq!(body, r#"/?c=3 "shop.example:81" Some(Ok("a=1; b=2"))"#);
    assert_eq!(status(ask(&mut client, "/", &[("cookie", "a=1"); 150])).await, 200);
    assert_eq!(status(ask(&mut client, "/", &[("x", "1"); 100])).await, 431);
    assert_eq!(status(ask(&mut client, "/", &[("x", &"1".repeat(60_000))])).await, 200);
    let half = "1".repeat(33_000);
    assert_eq!(status(ask(&mut client, "/", &[("x", &half), ("y", &half)])).await, 431);
}

#[tokio::test(start_paused = true)]
async fn neither_pings_nor_a_slow_head_keep_a_connection() {
    let connections = connections(ClientLimits::default());
    assert_eq!(seconds_open(&connections, b"PR", b"").await, 10);
    assert_eq!(seconds_open(&connections, &PREFACE[..12], b"").await, 10);
    let head = [PREFACE, b"\0\x01\0\x01\x05\0\0\0\x01"].concat();
    assert_eq!(seconds_open(&connections, &head, b"\x82").await, 10);
    assert_eq!(seconds_open(&connections, PREFACE, PING).await, 75 + 1);
}

/// A browser would send the open requests again, also commands that have run.
#[tokio::test(start_paused = true)]
async fn requests_that_arrive_with_their_cancellations_end_no_other() {
    let connections = connections(ClientLimits::default());
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags][..], &stream.to_be_bytes(), payload].concat()
    };
    let get = |stream| frame(1, 5, stream, b"\x82\x86\x04\x05/slow");
    let cancelled =
        (1..=STREAMS_MAX * 2).map(|it| [get(it * 2 + 1), frame(3, 0, it * 2 + 1, &[0, 0, 0, 8])]);
    let first = [PREFACE, &get(1), &Vec::from_iter(cancelled.flatten()).concat()].concat();
    assert_eq!(seconds_open(&connections, &first, b"").await, 175 + 1);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_not_read_is_reset_and_a_slow_one_outlasts_the_drain() {
    let connections = connections(ClientLimits::default());
    let mut client = client(&connections).await;
    let unread = ask(&mut client, "/long", &[]).await.expect("a response");
    let mut slow = ask(&mut client, "/long", &[]).await.expect("a response").into_body();
    let read = async {
        let mut length = 0;
        while let Some(frame) = slow.frame().await {
            let count = frame.expect("it goes on").data_ref().map_or(0, |data| data.len());
            length += count;
            // 2 KB in a second.
            sleep(Duration::from_micros(500) * count as u32).await;
        }
        length
    };
    assert_eq!(tokio::join!(read, connections.drain()).0, LONG);
    assert!(unread.collect().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn draining_finishes_requests_and_does_not_wait_for_a_silent_client() {
    let connections = connections(ClientLimits::default());
    let mut client = client(&connections).await;
    let mut silent = connect(&connections);
    let slow = ask(&mut client, "/slow", &[]);
    // Longer than the idle timeout.
    sleep(Duration::from_secs(70)).await;
    silent.write_all(PREFACE).await.expect("it takes bytes");
    sleep(Duration::from_secs(20)).await;
    assert_eq!(status(ask(&mut client, "/", &[])).await, 200);
    let begun = Instant::now();
    let mut received = Vec::new();
    let during = async {
        silent.read_to_end(&mut received).await.expect("it closes");
        assert_eq!(begun.elapsed().as_secs(), 1);
        assert!(ask(&mut client, "/", &[]).await.is_err(), "the client has got GOAWAY");
        assert_eq!(status(slow).await, 200);
    };
    tokio::join!(during, connections.drain());
    assert!(received.windows(5).any(|header| header == [0, 0, 8, 7, 0]), "no GOAWAY");
    assert!(begun.elapsed().as_secs() <= 12);
}

#[tokio::test(start_paused = true)]
async fn connections_and_their_further_requests_are_limited() {
    let limits =
        ClientLimits { connections_max: Some(2), multiplexed_max: 1, ..Default::default() };
    let connections = connections(limits);
    let mut first = client(&connections).await;
    let unused = client(&connections).await;
    let slow = [ask(&mut first, "/slow", &[]), ask(&mut first, "/slow", &[])];
    assert_eq!(status(ask(&mut first, "/", &[])).await, 503);

    let mut second = client(&connections).await;
    assert_eq!(status(ask(&mut second, "/", &[])).await, 200);
    let mut spare = client(&connections).await;
    assert_eq!(status(ask(&mut spare, "/", &[])).await, 503);
    sleep(Duration::from_secs(3)).await;
    assert!(unused.is_closed() && spare.is_closed() && !second.is_closed());

    for asked in slow {
        assert_eq!(status(asked).await, 200);
    }
    let again = [ask(&mut first, "/slow", &[]), ask(&mut first, "/", &[])];
    let [_slow, further] = again;
    assert_eq!(status(further).await, 200);
}
