use std::sync::Arc;

use catga_host::IoThread;
use catga_tape::StoreError;
use redis::RedisResult;

use crate::connector::Connector;
use crate::location::{Address, Location};
use crate::sentinels::Sentinels;
use crate::session::Session;

/// A Redis server, and the thread on which connections to it run. The callers' threads have no I/O.
pub(crate) struct Server {
    pub(crate) location: Arc<Location>,
    connector: Connector,
    sentinels: Option<Sentinels>,
    pub(crate) thread: IoThread,
}

impl Server {
    /// Reads the certificates and starts the thread. Blocks.
    ///
    /// # Errors
    /// When a certificate cannot be used, or the machine has no thread left.
    pub(crate) fn new(location: Arc<Location>) -> Result<Self, StoreError> {
        let connector = |has_tls: bool, database| {
            let tls = has_tls.then(|| location.tls.load()).transpose();
            let unusable = |why| StoreError::Unusable(format!("TLS to Redis at {location}: {why}"));
            Ok::<_, StoreError>(Connector {
                location: location.clone(),
                tls: tls.map_err(unusable)?,
                database,
            })
        };
        let of_sentinels = location.service.as_ref().map(|service| connector(service.has_tls, 0));
        let sentinels = of_sentinels.transpose()?.map(Sentinels::new);
        let connector = connector(location.has_tls, location.database)?;
        let thread = IoThread::start("redis", 1).map_err(|error| {
            StoreError::Unavailable(format!("cannot start a thread for Redis: {error}"))
        })?;
        Ok(Self { location, connector, sentinels, thread })
    }

    /// Where the primary should be. It must be polled on the thread of the server.
    ///
    /// # Errors
    /// When no sentinel tells it.
    pub(crate) async fn address(&self) -> Result<Address, StoreError> {
        match &self.sentinels {
            Some(sentinels) => sentinels.primary().await,
            None => Ok(self.location.addresses[0].clone()),
        }
    }

    /// Opens a connection, which closes once the sentinels name another primary. It must be polled on the thread of the
    /// server.
    ///
    /// # Errors
    /// When the server is unreachable, refuses the login, or does not answer in time.
    pub(crate) async fn connect(&self, address: &Address) -> RedisResult<Session> {
        let mut session = self.connector.connect(address, &self.location.login).await?;
        if let Some(sentinels) = &self.sentinels {
            session.close_after(sentinels.replaced(address.clone()));
        }
        Ok(session)
    }
}
