//! Opens sessions to a PostgreSQL server, on threads of their own. Among several hosts it finds the primary.

mod hosts;
mod primary;

use std::sync::{Arc, OnceLock};

use catga_core::TableError;
use catga_host::IoThread;
use tokio_postgres::Config;
use tokio_postgres::config::TargetSessionAttrs;

use self::hosts::Hosts;
use crate::error::not_connected;
use crate::location::Location;
use crate::reason::reason;
use crate::session::Session;
use crate::tls::Tls;

/// The number of I/O threads. Two, since one may be busy with a large result.
const THREADS: usize = 2;

/// The settings of each connection: all nodes format times alike, and the server sends no notices.
const SETTINGS: &str = "set timezone = 'UTC'; set client_min_messages = 'error'";

/// A PostgreSQL server, and the threads on which connections to it run. The callers' threads have no I/O.
pub(crate) struct Server {
    pub(crate) location: Arc<Location>,
    tls: Tls,
    hosts: Arc<Hosts>,
    pub(crate) thread: IoThread,
}

/// Why no connection was opened.
#[derive(Debug)]
pub(crate) enum ConnectError {
    Driver(tokio_postgres::Error),
    NoAnswer(String),
    /// Two servers accept writes, or only a former primary does.
    Ambiguous(String),
}

impl Server {
    /// Reads the certificates and starts the threads. Blocks.
    ///
    /// # Errors
    /// When a certificate cannot be used, or the machine has no thread left.
    pub(crate) fn new(location: Arc<Location>) -> Result<Self, TableError> {
        let tls = location.tls.load().map_err(TableError::Settings)?;
        let thread = IoThread::start("postgres", THREADS).map_err(|error| {
            TableError::Unavailable(format!("cannot start a thread for PostgreSQL: {error}"))
        })?;
        Ok(Self { location, tls: Tls(Arc::new(tls)), hosts: Arc::default(), thread })
    }

    /// Opens a connection, and applies `settings` to it.
    ///
    /// # Errors
    /// When the server is unreachable, refuses the connection, or does not answer in time.
    pub(crate) async fn connect(&self, settings: &str) -> Result<Session, TableError> {
        let location = &self.location;
        let mut config = location.config.clone();
        if config.get_hosts().len() > 1 {
            // After a failover, the first host may be a standby.
            config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        }
        let opened = self.open(config, Some(format!("{SETTINGS}; {settings}")));
        opened.await.map_err(|error| match error {
            ConnectError::Driver(error) => not_connected(&error, location),
            ConnectError::NoAnswer(why) | ConnectError::Ambiguous(why) => {
                TableError::Unavailable(format!("{location}: {why}"))
            }
        })
    }

    /// Opens a connection with `config`, and runs the statements `settings`.
    ///
    /// # Errors
    /// As for [`connect`](Self::connect).
    pub(crate) fn open(
        &self,
        config: Config,
        settings: Option<String>,
    ) -> impl Future<Output = Result<Session, ConnectError>> + use<> {
        // For each host: one timeout for connecting, and one for the login and the settings.
        let limit = self.location.connect_timeout() * 2;
        let (tls, hosts) = (self.tls.clone(), self.hosts.clone());
        let connecting = self.thread.spawn(async move {
            // Boxed, since it is large.
            let attempt = |config| Box::pin(open_session(config, tls.clone(), settings.clone()));
            hosts.connect(&config, limit, attempt).await
        });
        async move {
            let ended = |error| ConnectError::NoAnswer(format!("cannot connect: {error}"));
            connecting.await.map_err(ended)?
        }
    }

    /// Cancels the running statement of `session`.
    pub(crate) async fn cancel(&self, session: &Session) {
        let cancelled = session.client.cancel_token().cancel_query(self.tls.clone()).await;
        if let Err(error) = cancelled {
            let (server, reason) = (&self.location, reason(&error));
            tracing::debug!(%server, reason, "cannot cancel a query of a table");
        }
    }
}

async fn open_session(
    config: Config,
    tls: Tls,
    settings: Option<String>,
) -> Result<Session, tokio_postgres::Error> {
    let (client, mut connection) = config.connect(tls).await?;
    let end = Arc::new(OnceLock::new());
    let why = end.clone();
    tokio::spawn(async move {
        // Store the reason before the connection is dropped, which fails the pending requests that read it.
        if let Err(error) = (&mut connection).await {
            let _ = why.set(reason(&error));
        }
    });
    if let Some(settings) = settings {
        client.batch_execute(&settings).await?;
    }
    Ok(Session::new(client, end))
}
