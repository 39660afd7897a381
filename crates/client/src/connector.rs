//! Opens the connections of a [`Host`] to the server of a URL.

use std::future::ready;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Connection, Host, timeout};
use futures_util::future::select_all;
use http::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioIo;
use socket2::{SockRef, TcpKeepalive};
use tokio::sync::oneshot;
use tower::{ServiceExt, service_fn};

use crate::error::reason;
use crate::proxies::{Proxies, Proxy};
use crate::url::{address, is_tls};

const CONNECT_WAIT: Duration = Duration::from_secs(5);

/// The Connection Attempt Delay of RFC 8305.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// How long a connection is idle before its other end is probed. A backup may take hours, in which a machine may fail
/// and a router forget the connection.
const KEEPALIVE: Duration = Duration::from_secs(60);

/// Opens connections: to any address of a name, through a proxy, and with TLS for `https`.
#[derive(Clone)]
#[must_use = "it opens no connection by itself"]
pub struct Connector {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) proxies: Arc<Proxies>,
    timeout: Duration,
    #[cfg(feature = "tls")]
    tls: Option<Arc<rustls::ClientConfig>>,
    /// With the CAs of the system, which take some milliseconds to read.
    #[cfg(feature = "tls")]
    system_tls: Arc<std::sync::OnceLock<Arc<rustls::ClientConfig>>>,
}

/// The other end of a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    Server,
    Proxy,
}

impl Connector {
    /// Uses no proxy, and trusts the CAs of the system.
    pub fn new(host: Arc<dyn Host>) -> Self {
        Self {
            host,
            proxies: Arc::default(),
            timeout: CONNECT_WAIT,
            #[cfg(feature = "tls")]
            tls: None,
            #[cfg(feature = "tls")]
            system_tls: Arc::default(),
        }
    }

    /// Sets the TLS for servers, from [`TlsClient::load`](catga_host::tls_client::TlsClient::load). A proxy with `https`
    /// still needs a CA of the system.
    #[cfg(feature = "tls")]
    pub fn tls(self, config: impl Into<Arc<rustls::ClientConfig>>) -> Self {
        Self { tls: Some(config.into()), ..self }
    }

    /// Sets the proxies.
    pub fn proxies(self, proxies: Proxies) -> Self {
        Self { proxies: Arc::new(proxies), ..self }
    }

    /// Sets the time for the name, the connection, the tunnel and the TLS handshake together. The default is 5 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Connects to the server of `url`, by a tunnel if a proxy applies.
    ///
    /// # Errors
    /// The cause in words. Its kind is `InvalidData` after a failed TLS handshake with the server.
    ///
    /// # Cancel safety
    /// Dropping the future ends the attempt.
    pub fn connect(&self, url: &Uri) -> BoxFuture<'static, io::Result<Connection>> {
        self.start(url.clone(), None, Peer::Server)
    }

    /// As [`connect`](Self::connect), but directly to `address`. The URL only names the server for TLS.
    pub fn connect_at(
        &self,
        url: &Uri,
        address: String,
    ) -> BoxFuture<'static, io::Result<Connection>> {
        self.start(url.clone(), Some(address), Peer::Server)
    }

    /// Connects in a task, since the thread of the caller may have no I/O driver.
    pub(crate) fn start(
        &self,
        url: Uri,
        address: Option<String>,
        peer: Peer,
    ) -> BoxFuture<'static, io::Result<Connection>> {
        let this = self.clone();
        let (mut sender, receiver) = oneshot::channel();
        self.spawn(Box::pin(async move {
            let proxy = if address.is_none() { this.proxies.for_url(&url) } else { None };
            let opened = Box::pin(this.open(&url, address, proxy, peer));
            let opened = tokio::select! {
                opened = timeout(&*this.host, this.timeout, opened) => opened,
                () = sender.closed() => return,
            };
            drop(sender.send(opened.unwrap_or_else(|_| {
                let late = format!("it took more than {:?}", this.timeout);
                let late = proxy.map_or(late.clone(), |proxy| failure_of(proxy, &late));
                Err(io::Error::new(io::ErrorKind::TimedOut, late))
            })));
        }));
        Box::pin(async { receiver.await.map_err(io::Error::other)? })
    }

    pub(crate) fn spawn(&self, task: BoxFuture<'static, ()>) {
        drop(self.host.spawn("http-client", task));
    }

    async fn open(
        &self,
        url: &Uri,
        at: Option<String>,
        proxy: Option<&Proxy>,
        peer: Peer,
    ) -> io::Result<Connection> {
        if !matches!(url.scheme_str(), Some("http" | "https")) {
            return Err(io::Error::other("the URL must begin with http:// or https://"));
        }
        let connection = match proxy {
            Some(proxy) => self.through(proxy, url, peer).await.map_err(io::Error::other)?,
            None => self.connect_to_any(&at.unwrap_or_else(|| address(url))).await?,
        };
        self.secure(connection, url, Peer::Server).await
    }

    async fn through(&self, proxy: &Proxy, url: &Uri, peer: Peer) -> Result<Connection, String> {
        let server = proxy.server()?;
        let failed = |error| failure_of(proxy, &reason(&error));
        let connection = self.connect_to_any(&address(server.uri())).await.map_err(failed)?;
        let connection =
            self.secure(connection, server.uri(), Peer::Proxy).await.map_err(failed)?;
        if peer == Peer::Proxy {
            return Ok(connection);
        }
        let mut connection = Some(TokioIo::new(connection));
        let once = service_fn(move |_: Uri| {
            ready(connection.take().ok_or_else(|| io::Error::other("it is used")))
        });
        let mut tunnel = Tunnel::new(server.uri().clone(), once);
        if let Some(credentials) = server.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        // With its port, since the tunnel assumes 443.
        let target = Uri::try_from(address(url)).map_err(|error| error.to_string())?;
        let opened = tunnel.oneshot(target).await.map(TokioIo::into_inner);
        opened.map_err(|error| failure_of(proxy, &reason(&error)))
    }

    /// Tries the next address of the name while the former ones are silent.
    async fn connect_to_any(&self, address: &str) -> io::Result<Connection> {
        let found = self.host.resolve(address).await?;
        if found.len() < 2 {
            return self.host.connect(address).await.and_then(keep_alive);
        }
        let mut untried = found.into_iter();
        let mut running = Vec::new();
        loop {
            running.extend(untried.next().map(|address| self.host.connect(&address)));
            let first = timeout(&*self.host, NEXT_ADDRESS_AFTER, select_all(&mut running));
            let Ok((opened, index, _)) = first.await else { continue };
            drop(running.remove(index));
            if opened.is_ok() || running.len() + untried.len() == 0 {
                return opened.and_then(keep_alive);
            }
        }
    }

    #[cfg(feature = "tls")]
    async fn secure(&self, plain: Connection, url: &Uri, peer: Peer) -> io::Result<Connection> {
        if !is_tls(url) {
            return Ok(plain);
        }
        let own = if peer == Peer::Server { self.tls.as_ref() } else { None };
        let config = match own.or(self.system_tls.get()) {
            Some(config) => config,
            None => {
                let config = catga_host::tls_client::TlsClient::new().load();
                let config = Arc::new(config.map_err(io::Error::other)?);
                self.system_tls.get_or_init(|| config)
            }
        };
        let name = crate::url::host(url).to_owned().try_into().map_err(io::Error::other)?;
        let secured =
            Box::pin(tokio_rustls::TlsConnector::from(config.clone()).connect(name, plain));
        secured
            .await
            .map(Connection::new)
            .map_err(|error| io::Error::new(error.kind(), reason(&error)))
    }

    #[cfg(not(feature = "tls"))]
    async fn secure(&self, plain: Connection, url: &Uri, _: Peer) -> io::Result<Connection> {
        if is_tls(url) {
            Err(io::Error::other("https needs the feature `https` of `catga`"))
        } else {
            Ok(plain)
        }
    }
}

fn keep_alive(connection: Connection) -> io::Result<Connection> {
    if let Some(stream) = connection.as_tcp() {
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
        SockRef::from(stream).set_tcp_keepalive(&keepalive)?;
    }
    Ok(connection)
}

fn failure_of(proxy: &Proxy, why: &str) -> String {
    format!("through {proxy}: {why}; to connect directly, add the host to NO_PROXY")
}

catga_host::debug_fields!(Connector { proxies, .. });
