//! Owns the connections of a server: accepts them, serves HTTP on them, and enforces their limits and timeouts.

mod body_discarder;
pub(crate) mod client_stream;
pub(crate) mod connection_limiter;
mod head_timer;
mod log_interval;
mod opening;
mod request_phase;
#[cfg(test)]
pub(crate) mod tests;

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
use axum::routing::future::RouteFuture;
use catga_config::SETTINGS;
use catga_host::{Connection, Host, Listener};
use catga_runtime::Node;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::Service;
use hyper_util::rt::TokioIo;
use tokio::sync::watch;

use self::body_discarder::BodyDiscarder;
use self::client_stream::ClientStream;
use self::connection_limiter::ConnectionLimiter;
use self::head_timer::{HeadTimeouts, HeadTimer};
use self::log_interval::LogInterval;
use self::opening::ReadyConnection;
pub(crate) use self::opening::{Encryption, plain_router};
use self::request_phase::RequestPhase;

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
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            header_wait: None,
            idle_timeout: None,
            body_wait: SETTINGS.http.body_wait.built_in(),
            answer_wait: SETTINGS.http.answer_wait.built_in(),
            connections_max: None,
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
    host: Arc<dyn Host>,
    http: http1::Builder,
    app: Router,
    /// Serves spare connections.
    spare_app: Router,
    /// The TLS acceptor, and the router for plain connections.
    tls: Option<(Arc<dyn Encryption>, Router)>,
    limiter: Arc<ConnectionLimiter>,
    limits: ClientLimits,
    accept_error_logged: LogInterval,
    /// Tells every connection to close after its current request. Each connection holds a receiver, so
    /// that the sender can wait until all are closed.
    draining: watch::Sender<bool>,
}

impl Connections {
    /// Serves `app`, and `spare_app` on connections above the limit.
    pub(crate) fn new(
        host: Arc<dyn Host>,
        app: Router,
        spare_app: Router,
        limits: ClientLimits,
    ) -> Self {
        let mut http = http1::Builder::new();
        http.header_read_timeout(limits.head_timeouts().idle).max_header_size(HEAD_BYTES_MAX);
        let limiter =
            Arc::new(ConnectionLimiter::new(limits.connections_max, host.open_files_max()));
        let (accept_error_logged, draining) = (LogInterval::default(), watch::Sender::new(false));
        Self {
            host,
            http,
            app,
            spare_app,
            tls: None,
            limiter,
            limits,
            accept_error_logged,
            draining,
        }
    }

    /// Enables TLS. Plain connections are then served by `plain_app` only.
    pub(crate) fn with_tls(self, tls: Option<Arc<dyn Encryption>>, plain_app: Router) -> Self {
        Self { tls: tls.map(|tls| (tls, plain_app)), ..self }
    }

    /// Reports the number of connections in the health and the metrics of `node`.
    pub(crate) fn report_to(&self, node: &Node) {
        let limiter = Arc::downgrade(&self.limiter);
        node.register_table("connections", move || {
            limiter.upgrade().map(|limiter| limiter.usage())
        });
    }

    pub(crate) fn max(&self) -> usize {
        self.limiter.max()
    }

    /// Accepts connections until it is dropped.
    pub(crate) async fn accept_from(&self, listener: &Listener) {
        loop {
            match listener.accept().await {
                Ok((connection, peer)) => {
                    self.serve(connection, peer);
                    if self.limiter.is_full() {
                        // Lets an evicted connection close first.
                        tokio::task::yield_now().await;
                    }
                }
                // The next connection may be good.
                Err(error) if is_connection_error(&error) => {}
                // Such as EMFILE and ENFILE: clients wait in the backlog until a file is closed.
                Err(error) => {
                    if self.accept_error_logged.is_due(self.host.now()) {
                        tracing::error!(
                            %error,
                            "cannot accept connections: clients wait until resources are free"
                        );
                    }
                    self.host.sleep(ACCEPT_RETRY_DELAY).await;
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
        let Some(mut permit) = self.limiter.acquire(self.host.now()) else { return };
        let (host, limits, limiter) = (self.host.clone(), self.limits, self.limiter.clone());
        let app = if permit.is_spare { &self.spare_app } else { &self.app };
        let (mut app, mut http, tls) = (app.clone(), self.http.clone(), self.tls.clone());
        let mut draining = self.draining.subscribe();
        let drain_flag = draining.clone();
        let served = async move {
            let (phase, timeouts) = (Arc::<RequestPhase>::default(), limits.head_timeouts());
            let opened = match &tls {
                None => ReadyConnection::new(connection),
                Some((tls, _)) => tokio::select! {
                    biased;
                    opened = Box::pin(ReadyConnection::detect(connection, &**tls, &*host, timeouts)) => {
                        let failed = |error: &io::Error| tracing::debug!(%error, "a handshake failed");
                        let Ok(opened) = opened.inspect_err(failed) else { return };
                        opened
                    }
                    () = poll_fn(|cx| permit.poll_evicted(cx)) => return,
                    _ = draining.changed() => return,
                },
            };
            let ReadyConnection { connection, plain_start, extensions } = opened;
            if let Some((_, plain_app)) = tls.filter(|_| plain_start.is_some() && !permit.is_spare)
            {
                app = plain_app;
            }
            let bodies =
                BodyDiscarder { host: host.clone(), phase: phase.clone(), wait: limits.body_wait };
            let requests = ConnectionService { app, bodies: Arc::new(bodies), peer, extensions };
            http.timer(HeadTimer::new(host.clone(), timeouts, phase.clone(), limiter));
            let stream =
                ClientStream::new(connection, plain_start, host, phase.clone(), limits.answer_wait);
            // With upgrades, for peers.
            let connection = http.serve_connection(TokioIo::new(stream), requests).with_upgrades();
            let mut connection = std::pin::pin!(connection);
            let mut drain_begins = std::pin::pin!(draining.changed());
            let (mut is_subscribed, mut is_draining) = (false, false);
            let ended = poll_fn(|cx| {
                if let Poll::Ready(ended) = connection.as_mut().poll(cx) {
                    return Poll::Ready(Some(ended));
                }
                if !phase.is_new() {
                    permit.protect();
                } else if permit.poll_evicted(cx).is_ready() {
                    return Poll::Ready(None);
                }
                // Polled only when needed, because all connections share the channel's lock. One registration is
                // enough, since the waker of a task does not change.
                if !is_draining
                    && (!is_subscribed || !matches!(drain_flag.has_changed(), Ok(false)))
                {
                    is_subscribed = true;
                    // An error means that the server was dropped: the connection closes then as well.
                    is_draining = drain_begins.as_mut().poll(cx).is_ready();
                }
                // Waits for a partial head to complete: hyper would close a reused connection and lose the request.
                if is_draining && !phase.is_within_head() {
                    Poll::Ready(None)
                } else {
                    Poll::Pending
                }
            })
            .await;
            let ended = match ended {
                Some(ended) => ended,
                None => {
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "a connection failed");
            }
            drop(permit);
        };
        // The task ends by itself, at the latest when the server has drained or the process ends.
        drop(self.host.spawn("http connection", Box::pin(served)));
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
struct ConnectionService {
    app: Router,
    bodies: Arc<BodyDiscarder>,
    peer: SocketAddr,
    /// Request extensions from the TLS handshake, such as the client certificate.
    extensions: Extensions,
}

impl Service<Request<Incoming>> for ConnectionService {
    type Response = Response;
    type Error = Infallible;
    type Future = RouteFuture<Infallible>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        request.extensions_mut().insert(ConnectInfo(self.peer));
        request.extensions_mut().extend(self.extensions.clone());
        // A router is always ready.
        tower::Service::call(&mut self.app.clone(), self.bodies.wrap(request))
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
