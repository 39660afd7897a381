//! Clients that send the whole body before they read the response, which the server sends earlier.

use std::time::Duration;

use axum::routing::post;
use catga::Limits;
use catga_http::{AdminToken, Routes, Server};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::serving::{serve, serve_routes};
use crate::stream::{answer, rest};

/// Far larger than the buffers of a connection.
const BODY: usize = 16 << 20;

/// Sends a request with a large body, and then reads the response.
async fn send(stream: &mut TcpStream, line: &str, content_type: &str, is_chunked: bool) -> String {
    let length = if is_chunked {
        "transfer-encoding: chunked".to_owned()
    } else {
        format!("content-length: {BODY}")
    };
    let head =
        format!("{line} HTTP/1.1\r\nhost: x\r\ncontent-type: {content_type}\r\n{length}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.expect("it takes the head");
    let piece = vec![b' '; 1 << 20];
    for _ in 0..BODY / piece.len() {
        if is_chunked {
            let size = format!("{:x}\r\n", piece.len());
            stream.write_all(size.as_bytes()).await.expect("it takes a chunk");
        }
        stream.write_all(&piece).await.expect("it takes all of the body");
        if is_chunked {
            stream.write_all(b"\r\n").await.expect("it takes a chunk");
        }
    }
    if is_chunked {
        stream.write_all(b"0\r\n\r\n").await.expect("it takes the last chunk");
    }
    answer(stream).await
}

#[tokio::test]
async fn a_client_gets_its_response_and_keeps_its_connection() {
    let token = AdminToken::new("0123456789abcdef").expect("it is long enough");
    let serving = serve(Limits::default(), |server| server.admin(token)).await;
    let json = "application/json";
    for (line, content_type, status) in [
        ("POST /orders", json, "413"),
        ("POST /orders", "text/plain", "413"),
        ("POST /nowhere", json, "404"),
        ("POST /cluster/status", json, "405"),
        ("POST /operators/echo", json, "401"),
        ("DELETE /cluster/members/node1", json, "401"),
    ] {
        for is_chunked in [false, true] {
            let mut stream = serving.say("").await;
            let got = send(&mut stream, line, content_type, is_chunked).await;
            assert!(got.starts_with(&format!("HTTP/1.1 {status} ")), "{line}: {got}");
            stream.write_all(b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("it is open");
            let got = answer(&mut stream).await;
            assert!(got.starts_with("HTTP/1.1 200 "), "after {line}: {got}");
        }
    }
}

#[tokio::test]
async fn the_bodies_of_merged_routes_are_discarded_too() {
    let (node, gate) = crate::order_routes::node(Limits::default()).await;
    let more = axum::Router::new().route("/upload", post(async || "no, thanks"));
    let serving = serve_routes(node, gate, Routes::new("Shop").merge(more), |server| server).await;
    let mut stream = serving.say("").await;
    let got = send(&mut stream, "POST /upload", "text/plain", false).await;
    assert!(got.starts_with("HTTP/1.1 200 ") && got.ends_with("no, thanks"), "{got}");
}

#[tokio::test]
async fn a_body_that_does_not_arrive_closes_the_connection() {
    let serve_short = |server: Server| server.body_wait(Duration::from_millis(50));
    let serving = serve(Limits::default(), serve_short).await;
    let head = "POST /nowhere HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n{";
    let got = rest(&mut serving.say(head).await).await;
    assert!(got.starts_with("HTTP/1.1 404 "), "{got}");
}

#[tokio::test]
async fn a_rejected_body_is_not_requested_by_100_continue() {
    let serving = serve(Limits::default(), |server| server).await;
    let head = format!(
        "POST /orders HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\n\
         content-length: {BODY}\r\nexpect: 100-continue\r\n\r\n"
    );
    let got = rest(&mut serving.say(&head).await).await;
    assert!(got.starts_with("HTTP/1.1 413 "), "{got}");
}

#[tokio::test]
async fn a_client_that_sends_too_large_a_head_gets_the_response() {
    let serving = serve(Limits::default(), |server| server).await;
    // Just over the limit, and more than the server reads.
    for size in [70_000, 1 << 20] {
        let head = format!("GET /livez HTTP/1.1\r\nhost: x\r\nx: {}\r\n\r\n", "a".repeat(size));
        let got = rest(&mut serving.say(&head).await).await;
        assert!(got.starts_with("HTTP/1.1 431"), "{got}");
    }
}
