//! What the unit tests share with the program `client_tools`.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::{Environment, TokioHost};
use http::header::LOCATION;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpSocket};

use crate::{Client, Connector, Error, Proxies};

pub(super) fn connector() -> Connector {
    Connector::new(Arc::new(TokioHost::current()))
}

/// Starts a server, and returns its URL. `/STATUS?URL` redirects, `/loop` does so for ever, and `/silent` never answers.
/// Other paths describe the request.
pub(super) async fn server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let respond = async |request: Request<Incoming>| {
        let (head, body) = request.into_parts();
        let body = body.collect().await.expect("a body").to_bytes();
        let response = match (&head.uri.path()[1..], head.uri.query()) {
            ("silent", _) => std::future::pending().await,
            ("loop", _) => Response::builder().status(307).header(LOCATION, "loop"),
            (status, Some(target)) => Response::builder().status(status).header(LOCATION, target),
            _ => Response::builder(),
        };
        let text = format!("{} {:?} {body:?}", head.method, head.headers);
        Ok::<_, Infallible>(response.body(Full::<Bytes>::from(text)).expect("a response"))
    };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let stream = TokioIo::new(stream);
            tokio::spawn(http1::Builder::new().serve_connection(stream, service_fn(respond)));
        }
    });
    url
}

/// A port that refuses connections for as long as the socket lives.
pub(super) fn closed_port() -> (String, TcpSocket) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    (format!("http://{}", socket.local_addr().expect("an address")), socket)
}

/// Posts an order with a key, and returns the status and the body of the response.
pub(super) async fn post(client: &Client, url: &str) -> Result<String, Error> {
    let request = Request::post(url).header("x-api-key", "key-1").body("an order".into());
    let response = client.send(request.expect("a request")).await?;
    Ok(format!("{} {}", response.status().as_u16(), String::from_utf8_lossy(response.body())))
}

pub(super) fn proxies(variables: &[(&str, &str)]) -> Proxies {
    Proxies::of(&Environment::from_iter(variables.iter().copied()))
}
