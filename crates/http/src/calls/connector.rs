//! Gives the client of hyper the connections and the tasks of a [`Host`].

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::Uri;
use catga_host::{BoxFuture, Connection, Host, timeout};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hyper::rt::{Executor, Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{self, Connected};
use hyper_util::rt::TokioIo;
use tokio::sync::oneshot;
use tower::Service;

/// The time for the name, the connection and the TLS handshake.
const CONNECT_WAIT: Duration = Duration::from_secs(5);

/// The Connection Attempt Delay of RFC 8305.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(super) struct Connector {
    pub(super) host: Arc<dyn Host>,
    pub(super) tls: Tls,
}

/// The default opens only plain connections.
#[derive(Clone, Default)]
pub(super) struct Tls {
    #[cfg(feature = "tls-client")]
    connector: Option<tokio_rustls::TlsConnector>,
}

#[cfg(feature = "tls-client")]
impl Tls {
    /// Trusts the CAs in the file `ca`, or else those of the system.
    pub(super) fn trusting(ca: Option<&std::path::Path>) -> Result<Self, String> {
        let roots = catga_host::tls_client::roots(ca)?;
        if roots.is_empty() {
            return Err(
                "this machine has no CA certificates: install them, or set SSL_CERT_FILE".into()
            );
        }
        Ok(Self { connector: Some(Arc::new(catga_host::tls_client::config(roots, None)?).into()) })
    }
}

impl Connector {
    /// Tries the next address of the name while the former ones are silent.
    async fn connect_to_any(&self, address: &str) -> io::Result<Connection> {
        let found = self.host.resolve(address).await?;
        if found.len() < 2 {
            return self.host.connect(address).await;
        }
        let (mut untried, mut running) = (found.into_iter(), FuturesUnordered::new());
        let mut last_error = io::Error::other("it has no address");
        loop {
            running.extend(untried.next().map(|address| self.host.connect(&address)));
            match timeout(&*self.host, NEXT_ADDRESS_AFTER, running.next()).await {
                Ok(Some(Ok(connection))) => return Ok(connection),
                Ok(Some(Err(error))) => last_error = error,
                Ok(None) => return Err(last_error),
                Err(_) => {}
            }
        }
    }

    async fn connect(&self, url: &Uri) -> io::Result<Connection> {
        let (name, is_tls) = (url.host().unwrap_or_default(), url.scheme_str() == Some("https"));
        let port = url.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let connection = self.connect_to_any(&format!("{name}:{port}")).await?;
        match &self.tls {
            _ if !is_tls => Ok(connection),
            #[cfg(feature = "tls-client")]
            Tls { connector: Some(tls) } => {
                let name = name.trim_matches(['[', ']']).to_owned();
                let name =
                    rustls::pki_types::ServerName::try_from(name).map_err(io::Error::other)?;
                Ok(Connection::new(Box::pin(tls.connect(name, connection)).await?))
            }
            Tls { .. } => Err(io::Error::other("TLS is not configured")),
        }
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Stream>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        // In a task, since the thread of the caller may have no I/O driver.
        let (connector, (mut sender, receiver)) = (self.clone(), oneshot::channel());
        self.execute(async move {
            let connected = tokio::select! {
                connected = timeout(&*connector.host, CONNECT_WAIT, connector.connect(&url)) => connected,
                () = sender.closed() => return,
            };
            let late = |_| Err(io::Error::other(format!("it took more than {CONNECT_WAIT:?}")));
            drop(sender.send(connected.unwrap_or_else(late)));
        });
        Box::pin(async { Ok(Stream(TokioIo::new(receiver.await.map_err(io::Error::other)??))) })
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Connector {
    fn execute(&self, task: F) {
        drop(self.host.spawn("http-calls", Box::pin(task)));
    }
}

/// A connection with the traits that the client needs.
pub(super) struct Stream(TokioIo<Connection>);

impl connect::Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
