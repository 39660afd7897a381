//! An HTTP client for nodes. It sends a [`Call`] once, or until a node answers it.

mod retry;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_client::{Connector, handshake};
use catga_host::{BoxFuture, TokioHost};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::SendRequest;
use hyper::{Method, Request, StatusCode, Uri, header, http};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

pub use self::retry::Answered;

/// A request that can be sent repeatedly.
#[derive(Clone, Debug)]
pub struct Call {
    method: Method,
    path: String,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    /// Gets the body of a successful response in parts, which leaves that of the [`Answer`] empty.
    sink: Option<mpsc::Sender<Bytes>>,
}

impl Call {
    /// Creates a GET request.
    pub fn get(path: impl Into<String>) -> Self {
        let path = path.into();
        Self { method: Method::GET, path, headers: Vec::new(), body: Bytes::new(), sink: None }
    }

    /// Creates a POST request with a JSON body.
    pub fn post(path: impl Into<String>, body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("request bodies can be serialized");
        Self::post_encoded(path, body)
    }

    /// Creates a POST request whose body is JSON already.
    pub(crate) fn post_encoded(path: impl Into<String>, body: impl Into<Bytes>) -> Self {
        Self { method: Method::POST, body: body.into(), ..Self::get(path) }
    }

    /// Creates a DELETE request.
    pub fn delete(path: impl Into<String>) -> Self {
        Self { method: Method::DELETE, ..Self::get(path) }
    }

    /// Sets the `Idempotency-Key`, under which the service executes a command only once.
    #[must_use]
    pub fn keyed(self, key: impl Into<String>) -> Self {
        self.header("idempotency-key", key)
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Sends the body of a successful response to `sink`, since it may not fit into memory.
    pub(crate) fn streaming_to(self, sink: mpsc::Sender<Bytes>) -> Self {
        Self { sink: Some(sink), ..self }
    }

    fn request(&self, host: &str, prefix: &str) -> Result<Request<Full<Bytes>>, http::Error> {
        let mut request = Request::builder()
            .method(self.method.clone())
            .uri([prefix, &self.path].concat())
            .header(header::HOST, host);
        if self.method == Method::POST {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        request.body(Full::new(self.body.clone()))
    }
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The status.
    pub status: StatusCode,
    /// The body.
    pub body: Bytes,
    /// The session token, from the header `Catga-Position`.
    pub position: Option<String>,
    /// False if reads at the node do not reflect the command yet (header `Catga-Visible`).
    pub visible: bool,
}

impl Answer {
    /// Decodes the body, or returns None if it is not a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(&self.body).ok()
    }

    /// Returns true if the request should be sent again: it was not executed, or its outcome is
    /// unknown.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self.status,
            StatusCode::SERVICE_UNAVAILABLE
                | StatusCode::GATEWAY_TIMEOUT
                | StatusCode::INSUFFICIENT_STORAGE
        )
    }
}

/// Why a request got no response. Its outcome is unknown, except for
/// [`InvalidRequest`](Self::InvalidRequest) and [`NotConnected`](Self::NotConnected).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request is not valid HTTP, and was not sent.
    #[error("the request cannot be sent: {0}")]
    InvalidRequest(http::Error),
    /// The connection could not be opened, and the request was not sent.
    #[error("no connection: {0}")]
    NotConnected(io::Error),
    /// The connection closed before the response was complete.
    #[error("the connection closed before the response: {0}")]
    Disconnected(hyper::Error),
    /// There was no response in time.
    #[error("no response within {0:?}")]
    TimedOut(Duration),
    /// No attempt of [`Client::send_until_answered`] got an answer in time. It has the time, and the last failure.
    #[error("no answer within {0:?}: {1}")]
    Unanswered(Duration, String),
}

/// Sends requests to one of several servers over a persistent connection. After a failure it switches to
/// the next server.
#[derive(Debug)]
pub struct Client {
    servers: Vec<SocketAddr>,
    /// The index of the current server.
    current: usize,
    connection: Option<Connection>,
    /// The value of the header `Host`.
    host: String,
    /// The path below which the servers have their routes.
    prefix: String,
    timeout: Duration,
    /// Says whether the servers use TLS, and which name their certificates must have.
    url: Uri,
}

#[derive(Debug)]
struct Connection {
    sender: SendRequest<Full<Bytes>>,
    driver: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Client {
    /// Creates a client that begins with the first of `servers`.
    ///
    /// # Panics
    /// If `servers` is empty.
    pub fn new(servers: Vec<SocketAddr>) -> Self {
        assert!(!servers.is_empty(), "a client needs a server");
        // Longer than the 10 s after which the service itself fails a request.
        let timeout = Duration::from_secs(15);
        Self {
            servers,
            current: 0,
            connection: None,
            host: "localhost".to_owned(),
            prefix: String::new(),
            timeout,
            url: Uri::from_static("http://localhost"),
        }
    }

    /// Sets the header `Host`, by which a proxy chooses the server.
    pub(crate) fn host(mut self, host: &str) -> Self {
        self.host = host.to_owned();
        self
    }

    /// Puts `prefix`, such as `/flows`, before each path.
    pub(crate) fn below(mut self, prefix: &str) -> Self {
        self.prefix = prefix.to_owned();
        self
    }

    /// Uses HTTPS, and trusts the CAs of the system or of `SSL_CERT_FILE` to certify the [host](Self::host).
    pub(crate) fn https(mut self) -> Result<Self, String> {
        let url = format!("https://{}", self.host);
        self.url = url.parse().map_err(|error| format!("{url}: {error}"))?;
        Ok(self)
    }

    /// Sets the timeout of a request. Defaults to 15 s.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Returns the server that gets the next request.
    pub fn server(&self) -> SocketAddr {
        self.servers[self.current]
    }

    /// Switches to the next server.
    pub fn next_server(&mut self) {
        if self.servers.len() > 1 {
            self.connection = None;
            self.current = (self.current + 1) % self.servers.len();
        }
    }

    /// Sends a request and waits for the response. After an error, or a response that is
    /// [retryable](Answer::is_retryable), the client switches to the next server.
    ///
    /// # Errors
    /// When there is no response.
    ///
    /// # Cancel safety
    /// Dropping the future closes the connection; the outcome of the request is unknown.
    pub fn send<'a>(&'a mut self, call: &'a Call) -> BoxFuture<'a, Result<Answer, RequestError>> {
        Box::pin(async move {
            let answer = timeout(self.timeout, self.exchange(call)).await;
            let answer = answer.unwrap_or(Err(RequestError::TimedOut(self.timeout)));
            if answer.as_ref().map_or(true, Answer::is_retryable) {
                self.next_server();
            }
            answer
        })
    }

    async fn exchange(&mut self, call: &Call) -> Result<Answer, RequestError> {
        let request =
            call.request(&self.host, &self.prefix).map_err(RequestError::InvalidRequest)?;
        let mut kept = self.connection.take();
        if let Some(connection) = &mut kept
            && connection.sender.ready().await.is_err()
        {
            // The server has closed the idle connection.
            kept = None;
        }
        let mut connection = match kept {
            Some(connection) => connection,
            None => self.open().await?,
        };
        let response =
            connection.sender.send_request(request).await.map_err(RequestError::Disconnected)?;
        let status = response.status();
        let position = response.headers().get("catga-position");
        let position = position.and_then(|value| value.to_str().ok()).map(ToOwned::to_owned);
        let visible = response.headers().get("catga-visible").is_none_or(|value| value != "false");
        let mut incoming = response.into_body();
        if let Some(sink) = &call.sink
            && status.is_success()
        {
            while let Some(frame) = incoming.frame().await {
                if let Ok(chunk) = frame.map_err(RequestError::Disconnected)?.into_data() {
                    // A receiver that has failed drops this future.
                    let _ = sink.send(chunk).await;
                }
            }
            return Ok(Answer { status, body: Bytes::new(), position, visible });
        }
        let body = incoming.collect().await.map_err(RequestError::Disconnected)?.to_bytes();
        self.connection = Some(connection);
        Ok(Answer { status, body, position, visible })
    }

    /// Not by the pool of `catga_client`: the caller chooses the server of each request, and gets the errors of hyper.
    async fn open(&self) -> Result<Connection, RequestError> {
        let server = self.server().to_string();
        // The timeout of the request covers its connection.
        let connector = Connector::new(Arc::new(TokioHost::current())).timeout(Duration::MAX);
        let stream = connector.connect_at(&self.url, server);
        let stream = stream.await.map_err(RequestError::NotConnected)?;
        let (sender, driver) = handshake(stream).await.map_err(RequestError::Disconnected)?;
        Ok(Connection { sender, driver: tokio::spawn(driver) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_invalid_request_fails_before_a_connection_is_opened() {
        let unreachable = vec![([127, 0, 0, 1], 1).into()];
        let get = Call::get("/orders");
        for call in [Call::get("/orders/a b"), get.clone().header("authorization", "a\nb")] {
            let answer = Client::new(unreachable.clone()).send(&call).await;
            assert!(matches!(answer, Err(RequestError::InvalidRequest(_))), "{answer:?}");
        }
        let answer = Client::new(unreachable).send(&get).await;
        assert!(matches!(answer, Err(RequestError::NotConnected(_))), "{answer:?}");
    }
}
