use std::io;
use std::sync::Arc;

use redis::RedisResult;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::location::{Address, Location, Login};
use crate::session::{ANSWER_TIMEOUT, Session};

/// Opens connections to the primary, or to its sentinels.
pub(crate) struct Connector {
    pub(crate) location: Arc<Location>,
    pub(crate) tls: Option<TlsConnector>,
    pub(crate) database: u16,
}

impl Connector {
    /// It must be polled on the thread of the server.
    ///
    /// # Errors
    /// When `address` is unreachable, refuses the login, or does not answer in time.
    pub(crate) async fn connect(&self, address: &Address, login: &Login) -> RedisResult<Session> {
        let connect = Box::pin(async {
            let stream = TcpStream::connect((&*address.host, address.port)).await?;
            stream.set_nodelay(true)?;
            let Some(tls) = &self.tls else {
                return Session::open(stream, login, self.database).await;
            };
            let name = self.location.tls.name.as_ref().unwrap_or(&address.host);
            let name = ServerName::try_from(name.clone());
            let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            Session::open(tls.connect(name, stream).await?, login, self.database).await
        });
        timeout(ANSWER_TIMEOUT, connect).await.map_err(io::Error::from)?
    }
}
