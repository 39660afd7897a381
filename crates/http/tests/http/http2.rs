//! HTTP/2 on real sockets, with hyper's client. The tests of its limits are beside the code.

use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use catga_host::Duplex;
use catga_http::{Routes, get, post};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::client::{Headers, WAIT, complete};
use crate::reads::STREAM;
use crate::store::{Draw, Served, WhoAmI, builder};

/// One connection.
pub(crate) struct Http2(SendRequest<Body>);

impl Http2 {
    pub(crate) async fn open(stream: impl Duplex) -> Self {
        let opened = handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
        let (sender, connection) = opened.expect("it speaks HTTP/2");
        tokio::spawn(connection);
        Self(sender)
    }

    pub(crate) async fn send(
        &self,
        line: &str,
        headers: Headers<'_>,
        body: &str,
    ) -> Response<Incoming> {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let request = Request::builder().method(method).uri(format!("http://localhost{path}"));
        let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
        let request = request.body(Body::from(body.to_owned())).expect("a request");
        self.0.clone().send_request(request).await.expect(line)
    }

    pub(crate) async fn wait_until_closed(&self) {
        WAIT.until("the server closes the connection", || self.0.is_closed()).await;
    }
}

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
}

fn routes() -> Routes {
    Routes::new("").route("/me", get::<WhoAmI>().live()).route("/tickets", post::<Draw>())
}

#[tokio::test]
async fn one_connection_carries_many_streams_and_commands_until_the_server_drains() {
    let grace = Duration::from_secs(3600);
    let served = Served::start_with(builder(), routes(), |server| server.grace(grace)).await;
    let client = Http2::open(served.connect().await).await;
    let mut streams = Vec::new();
    for _ in 0..40 {
        streams.push(client.send("GET /me", &[STREAM], "").await);
    }
    let json = [("content-type", "application/json")];
    assert_eq!(client.send("POST /tickets", &json, "{}").await.status(), 200);
    let large = " ".repeat(served.node.limits().command_bytes + 1);
    assert_eq!(client.send("POST /tickets", &json, &large).await.status(), 413);
    let head = complete(client.send("HEAD /me", &[], "").await).await;
    let tag = head.header("etag").expect("a tag");
    let known = complete(client.send("GET /me", &[("if-none-match", tag)], "").await).await;
    assert_eq!((known.status.as_u16(), known.header("content-length")), (304, None));

    served.serving.stop();
    for stream in streams {
        let text = stream.collect().await.expect("it ends in order").to_bytes();
        assert!(text.ends_with(b"data: \"- {}\"\n\nretry: 100\n\n"), "{text:?}");
    }
    assert_eq!(client.send("POST /tickets", &[], "").await.status(), 200);
    client.wait_until_closed().await;
}

#[tokio::test]
async fn a_body_that_is_reset_without_an_error_is_not_complete() {
    let (bodies, mut received) = tokio::sync::mpsc::channel(1);
    let upload = axum::routing::post(async move |body: Body| {
        bodies.send(body).await.expect("the test waits");
        std::future::pending::<()>().await;
    });
    let served = Served::start(routes().merge(axum::Router::new().route("/up", upload))).await;
    let (settings, post) = (frame(4, 0, 0, b""), frame(1, 4, 1, b"\x83\x86\x04\x03/up\x01\x01x"));
    let mut client = served.connect().await;
    let opening = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &settings, &post].concat();
    client.write_all(&opening).await.expect("sent");
    let body = received.recv().await.expect("the route runs");
    client.write_all(&frame(3, 0, 1, &[0; 4])).await.expect("sent");
    assert!(body.collect().await.is_err());
}

/// Some proxies send such frames. Before 0.4.21, h2 closed the connection after a hundred.
#[tokio::test]
async fn an_empty_frame_after_each_body_keeps_the_connection_open() {
    let upload = axum::routing::post(async |_: String| ());
    let served = Served::start(routes().merge(axum::Router::new().route("/up", upload))).await;
    let mut client = served.connect().await;
    let opening = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, b"")].concat();
    client.write_all(&opening).await.expect("sent");
    for stream in (1..=u8::MAX).step_by(2) {
        let post = frame(1, 4, stream, b"\x83\x86\x04\x03/up\x01\x01x");
        let request = [
            post,
            frame(0, 0, stream, &[b'a'; 200]),
            frame(0, 0, stream, b""),
            frame(0, 1, stream, b""),
        ];
        client.write_all(&request.concat()).await.expect("sent");
        // Skips all frames up to the head of the response.
        let (mut head, mut payload) = ([0; 9], Vec::new());
        while head[3] != 1 {
            client.read_exact(&mut head).await.expect("the connection is open");
            payload.resize(u16::from_be_bytes([head[1], head[2]]).into(), 0);
            client.read_exact(&mut payload).await.expect("the frame is complete");
        }
        assert_eq!((head[8], payload[0]), (stream, 0x88), "the status is 200");
    }
}
