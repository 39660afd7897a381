//! An HTTP client on real sockets, with one connection for each request.

use std::fmt::Debug;

use axum::body::{Body, HttpBody};
use axum::http::{Request, Response};
use catga_host::Duplex;
use catga_testkit::Wait;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;

use crate::app::TestResponse;

pub(crate) const WAIT: Wait = Wait::secs(30);

pub(crate) type Headers<'a> = &'a [(&'a str, &'a str)];

/// Sends a request line such as `POST /orders`, headers, and a JSON body unless it is empty.
pub(crate) async fn request(
    stream: impl Duplex,
    line: &str,
    headers: Headers<'_>,
    body: impl Into<Vec<u8>>,
) -> hyper::Result<Response<Incoming>> {
    let ((method, path), body) = (line.split_once(' ').expect("a method and a path"), body.into());
    let mut request = Request::builder().method(method).uri(path).header("host", "localhost");
    if !body.is_empty() {
        request = request.header("content-type", "application/json");
    }
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    sender.send_request(request.body(Body::from(body)).expect("a request")).await
}

pub(crate) async fn complete(response: Response<impl HttpBody<Error: Debug>>) -> TestResponse {
    let (parts, body) = response.into_parts();
    let body = body.collect().await.expect("a body").to_bytes().to_vec();
    TestResponse { status: parts.status, headers: parts.headers, body }
}

impl TestResponse {
    /// The status and the `detail` of a problem.
    pub(crate) fn problem(&self) -> (u16, String) {
        (self.status.as_u16(), self.json()["detail"].as_str().expect("a problem").to_owned())
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}
