//! Owns the port and the life of a server: its settings, its start and its shutdown. [Routes](crate::routes) go in,
//! and are served on its [connections](crate::connections).

pub(crate) mod configured;
mod exit_watch;
pub(crate) mod from_env;
mod mounted;
pub(crate) mod origins;
mod run;
mod shutdown_signal;
pub(crate) mod startup_listener;
mod unread_settings;

use std::net::SocketAddr;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_runtime::{Backups, Node};

use crate::connections::ClientLimits;
use crate::routes::streams::StreamLimits;
use crate::{AdminToken, Routes, ServeError};

/// Serves `routes` until the process is asked to stop, then drains the node and returns.
///
/// It listens on `PORT` (5001) at `BIND` (`localhost`: 127.0.0.1 and ::1). If the node already has a port for its
/// peers, it serves there. Operators authenticate with `ADMIN_TOKEN`, or else with the file `admin-token` in the
/// node's data directory (see [`Server::admin`]). They can make backups in `BACKUP_DIR`, and `BACKUP_KEEP` limits
/// their number or their age. SIGTERM and Ctrl-C drain the server; a second signal stops it immediately.
/// [`Server`] has more options, and lists the other variables.
///
/// # Errors
/// When the routes or the environment are invalid, when the port is in use, when a second signal arrived,
/// or when the node failed. A node with peers is shut down if it cannot listen.
pub fn serve(node: Node, routes: Routes) -> BoxFuture<'static, Result<(), ServeError>> {
    // Boxed, so that this crate compiles it, and not each program again.
    Box::pin(serve_by_environment(node, routes))
}

async fn serve_by_environment(node: Node, routes: Routes) -> Result<(), ServeError> {
    let settings = from_env::settings(&node);
    let token = match from_env::admin_token(&settings.http)? {
        Some(token) => Some(token),
        None => AdminToken::of_node(&node),
    };
    let server = Server::new(node.clone(), routes);
    let server = match token {
        Some(token) => server.admin(token),
        None => server,
    };
    let server = match from_env::backups(node.scheduled_backups(), &settings.backup)? {
        Some(backups) => server.backups(backups),
        None => server,
    };
    let served = server.run().await;
    let cannot_listen = matches!(served, Err(ServeError::PortInUse(_) | ServeError::Listen { .. }));
    // Otherwise its peers would treat the exit as a crash, and keep it as a member.
    if cannot_listen && node.cluster().status().members.len() > 1 {
        node.shutdown().await;
    }
    served
}

/// An HTTP server for one node. It speaks HTTP/1.1 and HTTP/2 on one port.
///
/// The configuration of the node, if its builder got one, overrides the options of the program. Without one,
/// environment variables set the options that the program does not set. Durations are in seconds, or have
/// units: `500ms`, `90s`, `2m`.
///
/// | variable | in place of |
/// |---|---|
/// | `PORT`, `BIND` | [`listen`](Self::listen) |
/// | `HTTP_PUBLIC` | [`Routes::public`] |
/// | `HTTP_IDLE_TIMEOUT` | [`idle_timeout`](Self::idle_timeout) |
/// | `DRAIN_WAIT` | [`grace`](Self::grace) |
/// | `CORS_ORIGINS`, separated by commas | [`allow_origins`](Self::allow_origins) |
/// | `TRUSTED_PROXIES`, separated by commas | [`trust_proxies`](Self::trust_proxies) |
///
/// The port offers HTTP/2 by ALPN over HTTPS, and with prior knowledge over plain HTTP. It supports neither
/// `Upgrade: h2c` nor `100 Continue` over HTTP/2. Peers and WebSockets use HTTP/1.1. A client that streams a body over
/// HTTP/2 should skip empty chunks, since more than 100 of them end the connection.
///
/// When a connection of either version breaks, a browser may send its open requests again by itself. So give each
/// command an `Idempotency-Key`.
///
/// # Example
/// ```no_run
/// use std::time::Duration;
///
/// use catga::http::{Routes, Server};
///
/// # async fn example(node: catga::Node) -> catga::Result<()> {
/// Server::new(node, Routes::new("Shop").public())
///     .listen(([0, 0, 0, 0], 8080).into())
///     .grace(Duration::from_secs(30))
///     .run()
///     .await?;
/// # Ok(()) }
/// ```
#[must_use = "a server does nothing before it runs"]
pub struct Server {
    node: Node,
    routes: Routes,
    address: Option<SocketAddr>,
    limits: ClientLimits,
    streams: StreamLimits,
    grace: Option<Duration>,
    origins: Option<Vec<String>>,
    proxies: Option<Vec<String>>,
    #[cfg(feature = "https")]
    tls: Option<crate::Https>,
    admin: Option<AdminToken>,
    operator_grant: Option<String>,
    dashboard: Option<bool>,
    backups: Option<Backups>,
    drain_on: Option<BoxFuture<'static, ()>>,
}

impl Server {
    /// Creates a server with the default options. Unlike [`serve`], it loads no admin token file.
    pub fn new(node: Node, routes: Routes) -> Self {
        let backups = node.scheduled_backups();
        Self {
            node,
            routes,
            address: None,
            limits: ClientLimits::default(),
            streams: StreamLimits::default(),
            grace: None,
            origins: None,
            proxies: None,
            #[cfg(feature = "https")]
            tls: None,
            admin: None,
            operator_grant: None,
            dashboard: None,
            backups,
            drain_on: None,
        }
    }

    /// Sets the address to listen on. Port 0 picks a free port, which the node's endpoint then reports. If the node
    /// already listens for peers at another address, it keeps doing so.
    ///
    /// Beyond loopback, the routes need [callers](Routes::callers), or must be [public](Routes::public).
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.address = Some(address);
        self
    }

    /// Serves HTTPS on the port. Plain HTTP is then only for probes and peers, and other requests get 403.
    #[cfg(feature = "https")]
    pub fn tls(mut self, https: crate::Https) -> Self {
        self.tls = Some(https);
        self
    }

    /// How long the head of a request may take to arrive: 10 s. If only this is set and not the
    /// [`idle_timeout`](Self::idle_timeout), it is the timeout between requests too.
    pub fn header_wait(mut self, wait: Duration) -> Self {
        self.limits.header_wait = Some(wait);
        self
    }

    /// How long a connection is kept open between requests: 75 s. It must exceed the idle timeout of load balancers
    /// and proxies, often 60 s, since a request that arrives while the node closes the connection is lost.
    ///
    /// At the [limit of connections](Self::connections_max) it is no longer than
    /// [`header_wait`](Self::header_wait).
    pub fn idle_timeout(mut self, timeout: Duration) -> Self {
        self.limits.idle_timeout = Some(timeout);
        self
    }

    /// How long a client may read nothing of its response: 30 s. A slow client that reads some of it in
    /// that time keeps its connection.
    pub fn answer_wait(mut self, wait: Duration) -> Self {
        self.limits.answer_wait = wait;
        self
    }

    /// Limits the number of open connections: 4096, and with the spare ones at most half of the files that
    /// the process may open. Connections of peers do not count. At the limit, a new connection replaces one
    /// that has never sent a request. If there is none, it is one of 64 spare connections, which serve
    /// probes and peers and answer 503 to other requests. Further connections are closed.
    pub fn connections_max(mut self, max: usize) -> Self {
        self.limits.connections_max = Some(max);
        self
    }

    /// Limits the requests that connections of HTTP/2 have open beyond their first one: 4096 for all connections
    /// together. Further requests get 503.
    pub fn multiplexed_max(mut self, max: usize) -> Self {
        self.limits.multiplexed_max = max;
        self
    }

    /// Limits the open live queries, live events and long polls: 1000. Further ones get 503.
    pub fn streams_max(mut self, max: usize) -> Self {
        self.streams.all = max;
        self
    }

    /// Limits the [streams](Self::streams_max) of one caller: 16.
    pub fn streams_per_caller(mut self, max: usize) -> Self {
        self.streams.per_caller = max;
        self
    }

    /// Limits the [streams](Self::streams_max) without a caller of one [address](Self::trust_proxies).
    ///
    /// By default an address may be a proxy or an office. It gets more streams than
    /// [a caller](Self::streams_per_caller) while over a tenth of all streams are free.
    pub fn streams_per_address(mut self, max: usize) -> Self {
        self.streams.per_address = Some(max);
        self
    }

    /// How long the body of a request may take to arrive: 30 s. Discarding an unread rest after the response has the
    /// same timeout.
    pub fn body_wait(mut self, wait: Duration) -> Self {
        self.limits.body_wait = wait;
        self
    }

    /// Lets web pages of these origins call the node from a browser (CORS), such as `https://shop.example`;
    /// `*` allows all. The default is only the node's own origin. While the node is starting, only its
    /// configuration or `CORS_ORIGINS` counts.
    ///
    /// ```no_run
    /// # fn example(server: catga_http::Server) {
    /// let server = server.allow_origins(["https://shop.example", "http://localhost:3000"]);
    /// # }
    /// ```
    pub fn allow_origins(mut self, origins: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.origins = Some(origins.into_iter().map(Into::into).collect());
        self
    }

    /// Trusts the `X-Forwarded-For` of these addresses or networks, such as `10.0.0.0/8`. [Rates](Routes::rate) then
    /// apply to the last address before them. Without this, all clients behind a proxy share its address.
    pub fn trust_proxies(mut self, proxies: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.proxies = Some(proxies.into_iter().map(Into::into).collect());
        self
    }

    /// Lets operators change the cluster over HTTP with this token: `DELETE /cluster/members/NAME` removes
    /// a member, `POST /cluster/members/NAME/promote` makes a learner a voter, and
    /// `POST /cluster/members/NAME/lead` transfers leadership. The program's own routes may be
    /// [for operators](crate::Route::for_operators) as well. Without a token, none of these routes exist,
    /// and OpenAPI does not list them.
    pub fn admin(mut self, token: AdminToken) -> Self {
        self.admin = Some(token);
        self
    }

    /// Makes the [callers](Routes::callers) with this grant operators too, beside those with the
    /// [admin token](Self::admin). They may read all events, and change the cluster.
    pub fn operators(mut self, grant: impl Into<String>) -> Self {
        self.operator_grant = Some(grant.into());
        self
    }

    /// Sets whether a server with operator routes serves the page of the dashboard at `/cluster/dashboard/`: true.
    /// The page needs the feature `dashboard` of `catga`, which is a default feature.
    pub fn dashboard(mut self, is_served: bool) -> Self {
        self.dashboard = Some(is_served);
        self
    }

    /// Lets operators back up the node into this directory by `POST /cluster/backup`. The response is `201`
    /// when the backup is complete, `404` if no directory is set, and `409` during another backup into it.
    /// The default is the directory of the node's scheduled backups.
    ///
    /// ```no_run
    /// # fn example(server: catga_http::Server) {
    /// use catga_runtime::Backups;
    ///
    /// let server = server.backups(Backups::new("/backups/shop").keep(30));
    /// # }
    /// ```
    pub fn backups(mut self, backups: impl Into<Backups>) -> Self {
        self.backups = Some(backups.into());
        self
    }

    /// How long a draining server still serves, so that load balancers notice that it is not ready: 0.5 s.
    /// A load balancer that probes every 10 s and waits for three failures needs 30 s.
    ///
    /// Two later steps each take the same time, up to 0.5 s. First, the server rejects new requests with 503 before it
    /// closes the listener. Second, a cluster member stays up so that other draining members keep their quorum.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = Some(grace);
        self
    }

    /// Drains when `asked` ends, instead of on a signal to the process.
    pub fn drain_on(mut self, asked: impl Future<Output = ()> + Send + 'static) -> Self {
        self.drain_on = Some(Box::pin(asked));
        self
    }

    /// Serves until it is asked to stop. Then it drains, in this order:
    ///
    /// 1. It reports that it is not ready, and for the [`grace`](Self::grace) it still serves, but closes
    ///    each connection after the response.
    /// 2. It rejects new requests with 503 for as long, and closes the listener.
    /// 3. It finishes the current requests, within the `drain_wait` of the node.
    /// 4. It waits for other members that may be draining too, and shuts the node down.
    ///
    /// If the node [fails](Node::failed), as when it is removed from its cluster, the server closes the listener at once.
    /// It still finishes the current requests before it shuts the node down and returns the error.
    ///
    /// # Errors
    /// As [`serve`].
    ///
    /// # Cancel safety
    /// Dropping the future closes the listener; open connections and the node stay.
    pub fn run(self) -> BoxFuture<'static, Result<(), ServeError>> {
        // Boxed, so that this crate compiles it, and not each program again.
        Box::pin(self.run_until_stopped())
    }
}

catga_host::debug_fields!(Server { node, routes, address, .. });
