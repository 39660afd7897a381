//! Sends requests over a pool of connections.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, timeout};
use http::header::{PROXY_AUTHORIZATION, USER_AGENT};
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper_util::client::legacy;
use hyper_util::rt::{TokioIo, TokioTimer};
use tower::Service;

use crate::connector::{Connector, Peer};
use crate::error::{Error, reason};
use crate::proxies::Proxy;
use crate::stream::Stream;
use crate::url::is_tls;

/// Below the idle timeouts of nodes and of most load balancers, since a request is lost if it meets their close.
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);

/// The most idle connections to one server.
const IDLE_MAX: usize = 256;

const BODY_BYTES_MAX: usize = 1 << 20;

const AGENT: HeaderValue = HeaderValue::from_static(concat!("catga/", env!("CARGO_PKG_VERSION")));

/// A client of HTTP/1.1. Its clones share their connections.
///
/// ```no_run
/// # async fn example(host: std::sync::Arc<dyn catga_host::Host>) -> Result<(), Box<dyn std::error::Error>> {
/// use catga_client::{Client, Connector, http::Request};
///
/// let client = Client::new(Connector::new(host)).timeout(std::time::Duration::from_secs(5));
/// let response = client.send(Request::get("http://localhost:5001/health").body("".into())?).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "it sends no request by itself"]
pub struct Client {
    connector: Connector,
    pool: legacy::Client<ForHyper, Full<Bytes>>,
    timeout: Option<Duration>,
    body_bytes_max: usize,
    #[cfg(feature = "redirects")]
    follows_redirects: bool,
}

impl Client {
    /// Waits for a response without a limit, reads bodies of up to 1 MiB, and follows no redirects.
    pub fn new(connector: Connector) -> Self {
        let pool = legacy::Client::builder(ForHyper(connector.clone()))
            .pool_idle_timeout(IDLE_TIMEOUT)
            // Without it, only a connection that is about to be used expires.
            .pool_timer(TokioTimer::new())
            .pool_max_idle_per_host(IDLE_MAX)
            .build(ForHyper(connector.clone()));
        Self {
            connector,
            pool,
            timeout: None,
            body_bytes_max: BODY_BYTES_MAX,
            #[cfg(feature = "redirects")]
            follows_redirects: false,
        }
    }

    /// Limits the time of a whole request, with its connection, its redirects and the body of its response.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Limits the body of a response.
    pub fn body_bytes_max(self, bytes: usize) -> Self {
        Self { body_bytes_max: bytes, ..self }
    }

    /// Follows up to ten redirects. Another origin gets no header that could be a credential.
    ///
    /// A redirect is an error if it leads from `https` to `http`, by `http` to another machine, or from another machine
    /// to this one, or if it would drop the body of the request.
    #[cfg(feature = "redirects")]
    pub fn follow_redirects(self) -> Self {
        Self { follows_redirects: true, ..self }
    }

    /// Sends `request`, and reads the response, whatever its status. It repeats a request only if an idle connection
    /// has closed before its first byte was written.
    ///
    /// # Errors
    /// When there is no complete response.
    ///
    /// # Cancel safety
    /// Dropping the future closes the connection. The server may have received the request.
    pub fn send(&self, request: Request<Bytes>) -> BoxFuture<'_, Result<Response<Bytes>, Error>> {
        let exchange = Box::pin(self.exchange(request.map(Full::new)));
        let Some(limit) = self.timeout else { return exchange };
        Box::pin(async move {
            let ended = timeout(&*self.connector.host, limit, exchange).await;
            ended.unwrap_or(Err(Error::TimedOut(limit)))
        })
    }

    async fn exchange(&self, mut request: Request<Full<Bytes>>) -> Result<Response<Bytes>, Error> {
        request.headers_mut().entry(USER_AGENT).or_insert(AGENT);
        let response = match () {
            #[cfg(feature = "redirects")]
            () if self.follows_redirects => crate::redirects::follow(self, request),
            () => self.send_once(request),
        };
        let (head, body) = response.await?.into_parts();
        let status = head.status;
        let bytes_max = self.body_bytes_max;
        match Limited::new(body, bytes_max).collect().await {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
            Err(error) if error.is::<LengthLimitError>() => {
                Err(Error::TooLarge { status, bytes_max })
            }
            Err(error) => Err(Error::Broken(reason(&*error))),
        }
    }

    pub(crate) fn send_once(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> BoxFuture<'static, Result<Response<Incoming>, Error>> {
        let proxy = forwarding_proxy(&self.connector, request.uri());
        if let Some(credentials) = proxy.and_then(|proxy| proxy.server().ok()?.basic_auth()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
        let response = self.pool.request(request);
        Box::pin(async {
            response.await.map_err(|error| {
                if error.is_connect() {
                    Error::NotSent(reason(&error))
                } else {
                    Error::Broken(reason(&error))
                }
            })
        })
    }
}

/// The proxy that reads the requests for `url` itself. Most proxies open tunnels only for TLS.
fn forwarding_proxy<'a>(connector: &'a Connector, url: &Uri) -> Option<&'a Proxy> {
    if is_tls(url) { None } else { connector.proxies.for_url(url) }
}

/// Gives the client of hyper the connections and the tasks of a host.
#[derive(Clone)]
struct ForHyper(Connector);

impl Service<Uri> for ForHyper {
    type Response = Stream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Stream>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let is_to_proxy = forwarding_proxy(&self.0, &url).is_some();
        let opened = self.0.start(url, None, if is_to_proxy { Peer::Proxy } else { Peer::Server });
        Box::pin(async move { Ok(Stream { connection: TokioIo::new(opened.await?), is_to_proxy }) })
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for ForHyper {
    fn execute(&self, task: F) {
        self.0.spawn(Box::pin(task));
    }
}
