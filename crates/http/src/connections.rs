//! Owns the connections of a server: accepts them, serves HTTP on them, and enforces their limits and timeouts.

mod body_discarder;
pub(crate) mod client_stream;
pub(crate) mod connection_limiter;
mod frame_scanner;
mod head_timer;
mod http1;
mod http2;
#[cfg(feature = "https")]
pub(crate) mod https;
mod log_interval;
mod opening;
mod request_phase;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod upgrade;

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::{Extensions, Request};
use axum::response::Response;
use catga_config::SETTINGS;
use catga_host::{Connection, Host, Listener};
use catga_runtime::Node;
use futures_util::TryFutureExt;
use hyper::body::Incoming;
use tokio::sync::{Semaphore, watch};

use self::body_discarder::BodyDiscarder;
use self::client_stream::ClientStream;
use self::connection_limiter::{ConnectionLimiter, ConnectionPermit};
use self::head_timer::HeadTimeouts;
use self::log_interval::LogInterval;
use self::opening::ReadyConnection;
pub(crate) use self::opening::{Encryption, plain_router};
use self::request_phase::RequestPhase;
use crate::base::drain::DrainState;

/// The longest head of a request; a longer one is answered with 431.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// The longest timeout, so that the sum with the current time does not overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The delay after `accept` failed for want of resources.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The limits for the clients of a server; see the methods of [`Server`](crate::Server).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientLimits {
    pub(crate) header_wait: Option<Duration>,
    /// Defaults to `header_wait` if that is set.
    pub(crate) idle_timeout: Option<Duration>,
    pub(crate) body_wait: Duration,
    pub(crate) answer_wait: Duration,
    pub(crate) connections_max: Option<usize>,
    pub(crate) multiplexed_max: usize,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            header_wait: None,
            idle_timeout: None,
            body_wait: SETTINGS.http.body_wait.built_in(),
            answer_wait: SETTINGS.http.answer_wait.built_in(),
            connections_max: None,
            multiplexed_max: SETTINGS.http.multiplexed_max.built_in(),
        }
    }
}

impl ClientLimits {
    fn head_timeouts(&self) -> HeadTimeouts {
        let head = self.header_wait.unwrap_or(SETTINGS.http.header_wait.built_in());
        let idle =
            self.idle_timeout.or(self.header_wait).unwrap_or(SETTINGS.http.idle_timeout.built_in());
        HeadTimeouts { head: head.min(TIMEOUT_MAX), idle: idle.min(TIMEOUT_MAX) }
    }
}

/// The open connections of one server.
pub(crate) struct Connections {
    shared: Arc<Shared>,
    app: Router,
    /// The TLS acceptor, and the router for plain connections.
    tls: Option<(Arc<dyn Encryption>, Router)>,
    drain: DrainState,
    accept_error_logged: LogInterval,
    /// Tells every connection to close after its current request. Each connection holds a receiver, so
    /// that the sender can wait until all are closed.
    draining: watch::Sender<bool>,
}

/// What all connections of a server have in common.
struct Shared {
    host: Arc<dyn Host>,
    limits: ClientLimits,
    limiter: Arc<ConnectionLimiter>,
    /// The permits for the requests of HTTP/2 beyond the first one of each connection.
    multiplexed: Semaphore,
    /// Serves spare connections, and requests without such a permit.
    spare_app: Router,
}

/// A connection whose version of HTTP is known.
struct OpenConnection<'a> {
    stream: ClientStream,
    service: ConnectionService,
    shared: &'a Arc<Shared>,
    permit: &'a mut ConnectionPermit,
    draining: &'a mut watch::Receiver<bool>,
}

impl Connections {
    /// Serves `app`, and `spare_app` on connections above the limit.
    pub(crate) fn new(
        host: Arc<dyn Host>,
        app: Router,
        spare_app: Router,
        mut limits: ClientLimits,
    ) -> Self {
        let limiter =
            Arc::new(ConnectionLimiter::new(limits.connections_max, host.open_files_max()));
        limits.multiplexed_max = limits.multiplexed_max.min(Semaphore::MAX_PERMITS);
        let multiplexed = Semaphore::new(limits.multiplexed_max);
        let shared = Arc::new(Shared { host, limits, limiter, multiplexed, spare_app });
        let accept_error_logged = LogInterval::default();
        let draining = watch::Sender::new(false);
        Self { shared, app, tls: None, drain: DrainState::default(), accept_error_logged, draining }
    }

    /// Enables TLS. Plain connections are then served by `plain_app` only.
    pub(crate) fn with_tls(self, tls: Option<Arc<dyn Encryption>>, plain_app: Router) -> Self {
        Self { tls: tls.map(|tls| (tls, plain_app)), ..self }
    }

    /// Closes each connection after its response once `drain` has begun.
    pub(crate) fn with_drain(self, drain: DrainState) -> Self {
        Self { drain, ..self }
    }

    /// Reports the numbers of connections and of multiplexed requests in the health and the metrics of `node`.
    pub(crate) fn report_to(&self, node: &Node) {
        let limiter = Arc::downgrade(&self.shared.limiter);
        node.register_table("connections", move || {
            limiter.upgrade().map(|limiter| limiter.usage())
        });
        let shared = Arc::downgrade(&self.shared);
        node.register_table("multiplexed requests", move || {
            let shared = shared.upgrade()?;
            let max = shared.limits.multiplexed_max;
            Some((max - shared.multiplexed.available_permits(), max))
        });
    }

    pub(crate) fn max(&self) -> usize {
        self.shared.limiter.max()
    }

    /// Accepts connections until it is dropped.
    pub(crate) async fn accept_from(&self, listener: &Listener) {
        loop {
            match listener.accept().await {
                Ok((connection, peer)) => {
                    self.serve(connection, peer);
                    if self.shared.limiter.is_full() {
                        // Lets an evicted connection close first.
                        tokio::task::yield_now().await;
                    }
                }
                // The next connection may be good.
                Err(error) if is_connection_error(&error) => {}
                // Such as EMFILE and ENFILE: clients wait in the backlog until a file is closed.
                Err(error) => {
                    if self.accept_error_logged.is_due(self.shared.host.now()) {
                        tracing::error!(
                            %error,
                            "cannot accept connections: clients wait until resources are free"
                        );
                    }
                    self.shared.host.sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Accepts the connections in the backlog.
    pub(crate) async fn accept_pending(&self, listener: &Listener) {
        loop {
            // The runtime polls the socket only when this task yields.
            tokio::task::yield_now().await;
            let mut accept = std::pin::pin!(listener.accept());
            match poll_fn(|cx| Poll::Ready(accept.as_mut().poll(cx))).await {
                Poll::Ready(Ok((connection, peer))) => self.serve(connection, peer),
                _ => return,
            }
        }
    }

    fn serve(&self, connection: Connection, peer: SocketAddr) {
        // Without a permit the connection closes at once.
        let Some(mut permit) = self.shared.limiter.acquire(self.shared.host.now()) else { return };
        let shared = self.shared.clone();
        let tls = self.tls.clone();
        let mut app = if permit.is_spare { &shared.spare_app } else { &self.app }.clone();
        let mut draining = self.draining.subscribe();
        let drain = self.drain.clone();
        let served = async move {
            let Shared { host, limits, .. } = &*shared;
            let encryption = tls.as_ref().map(|(tls, _)| &**tls);
            let opening =
                ReadyConnection::open(connection, encryption, &**host, limits.head_timeouts());
            let opened = tokio::select! {
                biased;
                opened = Box::pin(opening) => opened,
                () = poll_fn(|cx| permit.poll_evicted(cx)) => return,
                _ = draining.changed() => return,
            };
            let failed = |error: &io::Error| tracing::debug!(%error, "a connection failed to open");
            let Ok(opened) = opened.inspect_err(failed) else { return };
            let is_http2 = opened.is_http2();
            let ReadyConnection { connection, start, is_plain, extensions } = opened;
            if let Some((_, plain_app)) = tls
                && is_plain
                && !permit.is_spare
            {
                app = plain_app;
            }
            let phase = Arc::<RequestPhase>::default();
            let bodies =
                BodyDiscarder { host: host.clone(), phase: phase.clone(), wait: limits.body_wait };
            let open = OpenConnection {
                stream: ClientStream::new(
                    connection,
                    start,
                    host.clone(),
                    phase,
                    limits.answer_wait,
                ),
                service: ConnectionService {
                    app,
                    bodies: Arc::new(bodies),
                    drain,
                    peer,
                    extensions,
                },
                shared: &shared,
                permit: &mut permit,
                draining: &mut draining,
            };
            // Boxed, so that a connection has the memory of one version only.
            let ended = if is_http2 {
                Box::pin(http2::serve(open)).await
            } else {
                Box::pin(http1::serve(open)).await
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "a connection failed");
            }
            drop(permit);
        };
        // The task ends by itself, at the latest when the server has drained or the process ends.
        drop(self.shared.host.spawn("http connection", Box::pin(served)));
    }

    /// Returns when no connection is open.
    pub(crate) async fn closed(&self) {
        self.draining.closed().await;
    }

    /// Closes every connection after its current request, and returns when none is open.
    pub(crate) async fn drain(&self) {
        self.draining.send_replace(true);
        self.closed().await;
    }
}

/// Calls the router for the requests of one connection.
#[derive(Clone)]
struct ConnectionService {
    app: Router,
    bodies: Arc<BodyDiscarder>,
    drain: DrainState,
    peer: SocketAddr,
    /// Request extensions from the TLS handshake, such as the client certificate.
    extensions: Extensions,
}

impl ConnectionService {
    fn call(
        &self,
        mut request: Request<Incoming>,
    ) -> impl Future<Output = Result<Response, Infallible>> + Send + use<> {
        request.extensions_mut().insert(ConnectInfo(self.peer));
        request.extensions_mut().extend(self.extensions.clone());
        let drain = self.drain.clone();
        // A router is always ready.
        let called = tower::Service::call(&mut self.app.clone(), self.bodies.wrap(request));
        called.map_ok(move |response| drain.close_after(response))
    }
}

/// True if only this connection failed, and not the listener.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
    )
}
