//! Starts a server, and drains it.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use catga_config::{HttpSettings, Settings};
use catga_host::{BoxFuture, Listener, listen_with_localhost, timeout};
use catga_runtime::Node;

use super::exit_watch::ExitWatch;
use super::shutdown_signal::{SAME_REQUEST, ShutdownSignal};
use super::{Server, unread_settings};
use crate::ServeError;
use crate::admin::BackupDirectory;
use crate::admin::page::DashboardOptions;
use crate::auth::rates::Proxies;
use crate::connections::Connections;
use crate::routes::{RouteSettings, Routers};
use crate::server::{from_env, origins};

impl Server {
    /// Takes the options that the routes need.
    async fn settings(&mut self, all: &Settings) -> Result<RouteSettings, ServeError> {
        let proxies = Proxies(match self.proxies.take() {
            Some(texts) => {
                let read = |text: String| text.parse().map_err(|()| ServeError::Proxy(text));
                texts.into_iter().map(read).collect::<Result<_, _>>()?
            }
            None => from_env::trusted_proxies(&all.http)?,
        });
        #[cfg(feature = "https")]
        let tls = self.tls.take().map(|https| https.start(self.node.host()));
        #[cfg(not(feature = "https"))]
        let tls = None;
        let tls = tls.transpose().map_err(ServeError::Https)?;
        let backups = match self.backups.take() {
            Some(backups) => Some(BackupDirectory::open(&self.node, backups).await),
            None => None,
        };
        Ok(RouteSettings {
            body_wait: self.limits.body_wait,
            streams: self.streams,
            admin: self.admin.take(),
            operator_grant: self.operator_grant.take(),
            dashboard: DashboardOptions::new(self.dashboard, all)?,
            proxies,
            tls,
            backups,
            is_public: from_env::is_public(&all.http),
            ..RouteSettings::default()
        })
    }

    /// Builds the router of this server, operator routes included, for tests that open no port.
    #[doc(hidden)]
    pub async fn into_router(mut self) -> Result<Router, ServeError> {
        let all = from_env::settings(&self.node);
        if self.node.configured_settings().is_some() {
            self = self.apply(&all)?;
        }
        let settings = self.settings(&all).await?;
        Ok(self.routes.assemble(self.node, &settings)?.regular)
    }

    pub(super) async fn run_until_stopped(mut self) -> Result<(), ServeError> {
        let all = from_env::settings(&self.node);
        if self.node.configured_settings().is_some() {
            self = self.apply(&all)?;
        }
        let http = &all.http;
        let settings = self.settings(&all).await?;
        let Self { node, routes, address, mut limits, grace, origins, drain_on, .. } = self;
        limits.idle_timeout = limits.idle_timeout.or(from_env::idle_timeout(http)?);
        let grace = grace.unwrap_or(http.grace.or_built_in()?);
        let origins = match origins {
            Some(origins) => origins::read(&origins)?,
            None => from_env::cors_origins(http)?,
        };
        let knows_callers = routes.knows_callers();
        unread_settings::warn_of_invisible_characters();
        unread_settings::check(&node, knows_callers)?;
        let planned = match address.or(node.listening_at()) {
            Some(address) => address,
            None => from_env::address(http)?,
        };
        if let Some(why) = routes.exposure_fault(planned.ip(), http) {
            return Err(ServeError::Exposed(why));
        }
        // A node skips this check at its start if its code chooses memory, as tests do. They listen on loopback.
        if !address.is_some_and(|address| address.ip().is_loopback()) {
            node.check_durability().map_err(ServeError::NotDurable)?;
        }
        let apps = routes.assemble(node.clone(), &settings)?;
        let Routers { regular, spare, plain } = match &*origins {
            [] => apps,
            some => apps.map(|app| origins::allow(some, app)),
        };
        if settings.backups.is_some()
            && node.scheduled_backups().is_none()
            && settings.admin.is_none()
            && settings.operator_grant.is_none()
        {
            tracing::warn!("no backups can be made: they need an admin token, and none is set");
        }
        if settings.backups.is_none() && all.backup.keep.is_set() && !all.backup.dir.is_set() {
            tracing::warn!(
                "BACKUP_KEEP has no effect because BACKUP_DIR is not set: no backups are made"
            );
        }
        let mut stop = ShutdownSignal::listen(&node, drain_on).map_err(ServeError::Signals)?;
        let drains = node.limits().drain_wait.saturating_mul(2).saturating_add(grace);
        let exit_watch = matches!(stop, ShutdownSignal::Signals(_))
            .then(|| ExitWatch::start(&**node.host(), drains.saturating_add(SHUTDOWN_STEPS)))
            .flatten();
        let (listener, local) = listen(&node, address, http).await?;
        let connections = Connections::new(node.host().clone(), regular, spare, limits)
            .with_tls(settings.tls.clone(), plain)
            .with_drain(settings.drain.clone());
        let endpoint =
            from_env::endpoint(if settings.tls.is_some() { "https" } else { "http" }, local);
        let api = format!("{endpoint}/swagger-ui");
        let connections_max = connections.max();
        tracing::info!(node = %node.name(), address = %local, api, connections_max, authenticates = knows_callers, "serving");
        if settings.admin.is_some() && settings.dashboard.has_page {
            let program = crate::base::program::program();
            // The command finds the admin token in the data directory.
            let dir = node.data_dir().and_then(|dir| std::path::absolute(dir).ok());
            let dir = dir.map(|dir| dir.to_string_lossy().replace('\'', r"'\''"));
            let dir = dir.map(|dir| format!("DATA_DIR='{dir}' ")).unwrap_or_default();
            tracing::info!(
                "`{dir}{program} dashboard --at {endpoint}` prints a link to the dashboard"
            );
        }
        connections.report_to(&node);
        node.set_endpoint(endpoint);

        tokio::select! {
            () = connections.accept_from(&listener) => {}
            () = stop.next() => {
                tracing::info!(node = %node.name(), accepts_for = ?grace, "draining; a second signal stops the server at once");
            }
            // It drains too: the process ends after this, and a request in flight may be the cause of the failure.
            _ = node.failed() => {}
        }
        settings.drain.begin();
        let mut failure = None;
        let (is_drained, served) = tokio::select! {
            biased;
            never = async { failure = Some(node.failed().await); pending().await } => never,
            is_drained = drain(&node, listener, &connections, &settings, grace) => (is_drained, Ok(())),
            () = second_request(&node, &mut stop) => (false, Err(ServeError::Forced)),
        };
        if let Some(exit_watch) = exit_watch
            && !is_drained
        {
            exit_watch.keep(&**node.host());
        }
        failure.map_or(served, |fault| Err(ServeError::Node(fault)))
    }
}

/// The time for the steps of a shutdown that have fixed limits.
const SHUTDOWN_STEPS: Duration = Duration::from_secs(60);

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
    http: &HttpSettings,
) -> Result<(Listener, SocketAddr), ServeError> {
    if let Some(own) = node.listening_at()
        && address.is_none_or(|address| address == own)
        && let Some(listener) = node.take_listener().await
    {
        return Ok((listener, own));
    }
    let is_given = address.is_some() || http.bind.get()?.is_some();
    let address = address.map_or_else(|| from_env::address(http), Ok)?;
    let listening = if is_given && address.ip().is_loopback() {
        node.host().listen(address).await
    } else {
        listen_with_localhost(&**node.host(), address).await
    };
    let listener = listening.map_err(|reason| ServeError::listen(address, reason))?;
    let local = listener.local_addr().unwrap_or(address);
    Ok((listener, local))
}

/// Returns true if all requests and deliveries in flight completed.
async fn drain(
    node: &Node,
    listener: Listener,
    connections: &Connections,
    settings: &RouteSettings,
    grace: Duration,
) -> bool {
    let host = &**node.host();
    wait_unless_failed(node, grace, Box::pin(connections.accept_from(&listener))).await;
    settings.drain.reject();
    let grace = grace.min(DRAIN_STEP_MAX);
    wait_unless_failed(node, grace, Box::pin(connections.accept_from(&listener))).await;
    // Clients in the backlog have connected already, and have a moment to send a request.
    connections.accept_pending(&listener).await;
    drop(listener);
    wait_unless_failed(node, grace, Box::pin(connections.closed())).await;
    node.sagas().release_callers();
    let wait = node.limits().drain_wait;
    let is_drained = timeout(host, wait, connections.drain()).await.is_ok();
    if !is_drained {
        tracing::warn!(
            ?wait,
            "some requests did not finish in time: the node shuts down without them"
        );
    }
    if node.cluster().status().members.len() > 1 {
        // Other members may be draining too, and their requests need this node for a quorum.
        wait_unless_failed(node, grace, Box::pin(pending())).await;
    }
    if let Some(monitor) = settings.monitor.get() {
        // Before the node unlocks its data directory.
        monitor.stop().await;
    }
    node.shutdown().await && is_drained
}

/// Runs `work` for at most `limit`. A node that has failed is of no use to new clients or to peers, so it does not wait.
async fn wait_unless_failed(node: &Node, limit: Duration, work: BoxFuture<'_, ()>) {
    tokio::select! {
        biased;
        _ = node.failed() => {}
        _ = timeout(&**node.host(), limit, work) => {}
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
        let connections = connections();
        let grace = Duration::from_millis(10);
        drain(&node, listener, &connections, &RouteSettings::default(), grace).await;
        let response = read_to_end(client).await;
        assert!(
            response.starts_with("HTTP/1.1 200 OK") && response.ends_with("hello"),
            "{response:?}"
        );
    }
}
