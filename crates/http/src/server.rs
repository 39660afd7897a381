mod configured;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Listener, listen_with_localhost, timeout};
use catga_runtime::{Backups, Node};

use crate::admin::BackupDirectory;
use crate::connections::{ClientLimits, Connections, Encryption};
use crate::drain::DrainState;
use crate::rates::Proxies;
use crate::routes::{Apps, Settings};
use crate::shutdown_signal::ShutdownSignal;
use crate::{AdminToken, Routes, ServeError, from_env, origins};

/// Serves `routes` until the process is asked to stop, then drains the node and returns.
///
/// It listens on the port `PORT` (5001) of the address `BIND` (`localhost`, which is 127.0.0.1 and ::1,
/// because most requests need no authentication). If peers reach the node at a port already, it serves
/// there. Operators with the token in `ADMIN_TOKEN`, or else in the file `admin-token` of the node's data
/// directory, may change the cluster (see [`Server::admin`]). With `BACKUP_DIR`
/// they may also make backups there, of which the newest `BACKUP_KEEP` are kept (all of them). SIGTERM and
/// Ctrl-C drain the server; a second signal stops it at once. [`Server`] has more options, and lists the
/// other variables.
///
/// # Errors
/// When the routes or the environment are invalid, when the port is in use, when a second signal arrived,
/// or when the node failed.
pub fn serve(node: Node, routes: Routes) -> BoxFuture<'static, Result<(), ServeError>> {
    // Boxed, so that this crate compiles it, and not each program again.
    Box::pin(serve_by_environment(node, routes))
}

async fn serve_by_environment(node: Node, routes: Routes) -> Result<(), ServeError> {
    let variables = configured::variables(&node);
    let token = match from_env::admin_token(&variables)? {
        Some(token) => Some(token),
        None => AdminToken::of_node(&node),
    };
    let server = Server::new(node, routes);
    let server = match token {
        Some(token) => server.admin(token),
        None => server,
    };
    let server = match from_env::backups(&variables)? {
        Some(backups) => server.backups(backups),
        None => server,
    };
    server.run().await
}

/// An HTTP server for one node.
///
/// The configuration of the node, if its builder got one, overrides the options of the program. Without one,
/// environment variables set the options that the program does not set. Durations are in seconds, or have
/// units: `500ms`, `90s`, `2m`.
///
/// | variable | in place of |
/// |---|---|
/// | `PORT`, `BIND` | [`listen`](Self::listen) |
/// | `HTTP_IDLE_TIMEOUT` | [`idle_timeout`](Self::idle_timeout) |
/// | `DRAIN_WAIT` | [`grace`](Self::grace) |
/// | `CORS_ORIGINS`, separated by commas | [`allow_origins`](Self::allow_origins) |
/// | `TRUSTED_PROXIES`, separated by commas | [`trust_proxies`](Self::trust_proxies) |
#[must_use = "a server does nothing before it runs"]
pub struct Server {
    node: Node,
    routes: Routes,
    address: Option<SocketAddr>,
    limits: ClientLimits,
    grace: Option<Duration>,
    origins: Option<Vec<String>>,
    proxies: Option<Vec<String>>,
    /// The error is reported when the server runs.
    tls: Option<Result<Arc<dyn Encryption>, String>>,
    admin: Option<AdminToken>,
    operator_grant: Option<String>,
    backups: Option<Backups>,
    drain_on: Option<BoxFuture<'static, ()>>,
}

impl Server {
    /// A server as [`serve`] runs it.
    pub fn new(node: Node, routes: Routes) -> Self {
        Self {
            node,
            routes,
            address: None,
            limits: ClientLimits::default(),
            grace: None,
            origins: None,
            proxies: None,
            tls: None,
            admin: None,
            operator_grant: None,
            backups: None,
            drain_on: None,
        }
    }

    /// The address to listen on. With port 0 it is any free port, and the endpoint of the node tells which.
    /// If peers reach the node at another address already, they still do.
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.address = Some(address);
        self
    }

    /// Serves HTTPS on the port. Plain HTTP is then only for probes and peers, and other requests get 403.
    #[cfg(feature = "https")]
    pub fn tls(mut self, https: crate::Https) -> Self {
        self.tls = Some(https.start(self.node.host()));
        self
    }

    /// How long the head of a request may take to arrive: 10 s. If only this is set and not the
    /// [`idle_timeout`](Self::idle_timeout), it is the timeout between requests too.
    pub fn header_wait(mut self, wait: Duration) -> Self {
        self.limits.header_wait = Some(wait);
        self
    }

    /// How long a connection is kept open between requests: 75 s. It must be longer than load balancers and
    /// proxies keep their connections to the node, which is often 60 s: a request that arrives while the
    /// node closes the connection is lost.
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

    /// How long the body of a request may take to arrive: 30 s. What is left of it after the response may
    /// take as long again.
    pub fn body_wait(mut self, wait: Duration) -> Self {
        self.limits.body_wait = wait;
        self
    }

    /// Lets web pages of these origins call the node from a browser (CORS), such as `https://shop.example`;
    /// `*` allows all. The default is only the node's own origin. While the node is starting, only
    /// `CORS_ORIGINS` counts.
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

    /// Believes the `X-Forwarded-For` of these addresses or networks, such as `10.0.0.0/8`. [Rates](Routes::rate) then
    /// count for the last address before them. Without this, all clients of a proxy have its address.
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

    /// Lets operators back up the node into this directory by `POST /cluster/backup`. The response is `201`
    /// when the backup is complete, `404` if no directory is set, and `409` during another backup into it.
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
    /// Two further steps take as long, but at most 0.5 s: the server rejects new requests with 503 before
    /// it closes the listener; and a member of a cluster stays for the quorum of others that drain at the
    /// same time.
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
    /// # Errors
    /// As [`serve`].
    ///
    /// # Cancel safety
    /// Dropping the future closes the listener; open connections and the node stay.
    pub fn run(self) -> BoxFuture<'static, Result<(), ServeError>> {
        // Boxed, so that this crate compiles it, and not each program again.
        Box::pin(self.run_until_stopped())
    }

    async fn run_until_stopped(self) -> Result<(), ServeError> {
        let Self {
            node,
            routes,
            address,
            mut limits,
            grace,
            origins,
            proxies,
            tls,
            admin,
            operator_grant,
            backups,
            drain_on,
        } = self.configured()?;
        let variables = configured::variables(&node);
        limits.idle_timeout = limits.idle_timeout.or(from_env::idle_timeout(&variables)?);
        let grace = grace.or(from_env::drain_wait(&variables)?).unwrap_or(DRAIN_STEP_MAX);
        let origins = match origins {
            Some(origins) => origins::read(&origins)?,
            None => from_env::cors_origins(&variables)?,
        };
        let proxies = Proxies(match proxies {
            Some(texts) => {
                let read = |text: String| text.parse().map_err(|()| ServeError::Proxy(text));
                texts.into_iter().map(read).collect::<Result<_, _>>()?
            }
            None => from_env::trusted_proxies(&variables)?,
        });
        let tls = tls.transpose().map_err(ServeError::Https)?;
        let body_wait = limits.body_wait;
        let backups = match backups {
            Some(backups) => Some(BackupDirectory::open(&node, backups).await),
            None => None,
        };
        let settings = Settings {
            body_wait,
            admin,
            operator_grant,
            proxies,
            tls,
            backups,
            ..Settings::default()
        };
        let knows_callers = routes.knows_callers();
        let apps = routes.assemble(node.clone(), &settings)?;
        let Apps { regular, spare, plain } = match &*origins {
            [] => apps,
            some => apps.map(|app| origins::allow(some, app)),
        };
        if settings.backups.is_some()
            && settings.admin.is_none()
            && settings.operator_grant.is_none()
        {
            tracing::warn!("no backups can be made: they need an admin token, and none is set");
        }
        let mut stop = ShutdownSignal::listen(&node, drain_on).map_err(ServeError::Signals)?;
        let (listener, local) = listen(&node, address).await?;
        let connections = Connections::new(node.host().clone(), regular, spare, limits)
            .with_tls(settings.tls.clone(), plain);
        let endpoint =
            from_env::endpoint(if settings.tls.is_some() { "https" } else { "http" }, local);
        let api = format!("{endpoint}/swagger-ui");
        let connections_max = connections.max();
        tracing::info!(node = %node.name(), address = %local, api, connections_max, "serving");
        if !knows_callers && !local.ip().is_loopback() {
            tracing::warn!(
                address = %local,
                "the server authenticates no callers: every client that reaches it may send every message \
                 that has a route; add `Routes::callers` unless a proxy or a layer authenticates them"
            );
        }
        connections.report_to(&node);
        node.set_endpoint(endpoint);

        tokio::select! {
            () = connections.accept_from(&listener) => {}
            () = stop.next() => {}
            fault = node.failed() => {
                node.shutdown().await;
                return Err(ServeError::Node(fault));
            }
        }
        settings.drain.begin();
        tracing::info!(node = %node.name(), accepts_for = ?grace, "draining; a second signal stops the server at once");
        tokio::select! {
            () = drain(&node, listener, &connections, &settings.drain, grace) => Ok(()),
            () = second_request(&node, &mut stop) => Err(ServeError::Forced),
            fault = node.failed() => {
                node.shutdown().await;
                Err(ServeError::Node(fault))
            }
        }
    }
}

/// Signals within this time are one request: `timeout` of coreutils, for example, signals the process and
/// its group.
const SAME_REQUEST: Duration = Duration::from_millis(500);

async fn second_request(node: &Node, stop: &mut ShutdownSignal) {
    let first = node.host().now();
    loop {
        stop.next().await;
        if node.host().now().saturating_sub(first) >= SAME_REQUEST {
            return;
        }
    }
}

/// The longest time for each step of draining after the [grace](Server::grace).
const DRAIN_STEP_MAX: Duration = Duration::from_millis(500);

/// Takes the listener of the node, unless the program sets another address.
async fn listen(
    node: &Node,
    address: Option<SocketAddr>,
) -> Result<(Listener, SocketAddr), ServeError> {
    if let Some(own) = node.listening_at()
        && address.is_none_or(|address| address == own)
        && let Some(listener) = node.take_listener().await
    {
        return Ok((listener, own));
    }
    let variables = configured::variables(node);
    let is_given = address.is_some() || from_env::has_bind(&variables);
    let address = address.map_or_else(|| from_env::address(&variables), Ok)?;
    let listening = match is_given && address.ip().is_loopback() {
        true => node.host().listen(address).await,
        false => listen_with_localhost(&**node.host(), address).await,
    };
    let listener = listening.map_err(|reason| ServeError::listen(address, reason))?;
    let local = listener.local_addr().unwrap_or(address);
    Ok((listener, local))
}

async fn drain(
    node: &Node,
    listener: Listener,
    connections: &Connections,
    state: &DrainState,
    grace: Duration,
) {
    let host = &**node.host();
    let _ = timeout(host, grace, connections.accept_from(&listener)).await;
    state.reject();
    let grace = grace.min(DRAIN_STEP_MAX);
    let _ = timeout(host, grace, connections.accept_from(&listener)).await;
    // Clients in the backlog have connected already, and have a moment to send a request.
    connections.accept_pending(&listener).await;
    drop(listener);
    let _ = timeout(host, grace, connections.closed()).await;
    node.sagas().release_callers();
    let wait = node.limits().drain_wait;
    if timeout(host, wait, connections.drain()).await.is_err() {
        tracing::warn!(
            ?wait,
            "some requests did not finish in time: the node shuts down without them"
        );
    }
    if node.cluster().status().members.len() > 1 {
        // Other members may be draining too. Their requests need a quorum, and so this node.
        host.sleep(grace).await;
    }
    node.shutdown().await;
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("node", &self.node)
            .field("routes", &self.routes)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connections::tests::*;

    /// The listener fails for as long as the server accepts.
    #[tokio::test]
    async fn a_client_in_the_backlog_is_answered_before_the_listener_closes() {
        let node = catga::Catga::builder().start().await.expect("a node starts");
        let (listener, send) = flaky_listener(vec![too_many_open_files(), too_many_open_files()]);
        let (client, server) = connection_with_request().await;
        send.send(server).await.expect("the listener is open");
        let (connections, grace) = (connections(), Duration::from_millis(10));
        drain(&node, listener, &connections, &DrainState::default(), grace).await;
        let response = read_to_end(client).await;
        assert!(
            response.starts_with("HTTP/1.1 200 OK") && response.ends_with("hello"),
            "{response:?}"
        );
    }
}
