use std::io;
use std::sync::Arc;

use catga_host::IoThread;
use catga_tape::StoreError;
use redis::RedisResult;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::location::Location;
use crate::session::{ANSWER_TIMEOUT, Session};

/// A Redis server, and the thread on which connections to it run. The callers' threads have no I/O.
pub(crate) struct Server {
    pub(crate) location: Arc<Location>,
    tls: Option<TlsConnector>,
    pub(crate) thread: IoThread,
}

impl Server {
    /// Reads the certificates and starts the thread. Blocks.
    ///
    /// # Errors
    /// When a certificate cannot be used, or the machine has no thread left.
    pub(crate) fn new(location: Arc<Location>) -> Result<Self, StoreError> {
        let tls = location.tls.as_ref().map(|tls| tls.load()).transpose();
        let tls =
            tls.map_err(|why| StoreError::Unusable(format!("TLS to Redis at {location}: {why}")))?;
        let thread = IoThread::start("redis", 1).map_err(|error| {
            StoreError::Unavailable(format!("cannot start a thread for Redis: {error}"))
        })?;
        Ok(Self { location, tls, thread })
    }

    /// Opens a connection. It must be polled on the thread of the server.
    ///
    /// # Errors
    /// When the server is unreachable, refuses the login, or does not answer in time.
    pub(crate) async fn connect(&self) -> RedisResult<Session> {
        let location = &*self.location;
        let connect = Box::pin(async {
            let stream = TcpStream::connect((&*location.host, location.port)).await?;
            stream.set_nodelay(true)?;
            let Some(tls) = &self.tls else { return Session::open(stream, location).await };
            let name = ServerName::try_from(location.host.clone());
            let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            Session::open(tls.connect(name, stream).await?, location).await
        });
        timeout(ANSWER_TIMEOUT, connect).await.map_err(io::Error::from)?
    }
}
