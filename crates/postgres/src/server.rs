//! Opens sessions to a PostgreSQL server, on threads of their own. Among several hosts it finds the primary.
//!
//! It opens the sockets and begins TLS itself, as libpq does it. The driver takes over with the login.

mod connector;
mod error;
mod hosts;
mod login;
mod primary;
mod socket;
mod unnamed;
mod wire;

use std::sync::Arc;

use catga_host::IoThread;
use catga_vocabulary::TableError;
use tokio::time::timeout;

use self::connector::Connector;
pub(crate) use self::connector::Ticket;
pub(crate) use self::error::ConnectError;
use self::hosts::Hosts;
pub(crate) use self::login::Methods;
pub(crate) use self::socket::{Socket, SocketSettings};
use crate::location::Location;
use crate::session::Session;

/// The number of I/O threads. Two, since one may be busy with a large result.
const THREADS: usize = 2;

/// A PostgreSQL server, and the threads on which connections to it run. The callers' threads have no I/O.
pub(crate) struct Server {
    pub(crate) location: Arc<Location>,
    hosts: Arc<Hosts>,
    pub(crate) thread: IoThread,
}

impl Server {
    /// Reads the certificates and starts the threads. Blocks.
    ///
    /// # Errors
    /// When a certificate cannot be used, or the machine has no thread left.
    pub(crate) fn new(location: Arc<Location>) -> Result<Self, TableError> {
        let connector = Connector::new(location.clone()).map_err(TableError::Settings)?;
        let thread = IoThread::start("postgres", THREADS).map_err(|error| {
            TableError::Unavailable(format!("cannot start a thread for PostgreSQL: {error}"))
        })?;
        for warning in &location.warnings {
            tracing::warn!(server = %location, "in the connection to PostgreSQL, {warning}");
        }
        Ok(Self { location, hosts: Arc::new(Hosts::new(connector)), thread })
    }

    /// Opens a connection for tables.
    ///
    /// # Errors
    /// When the server is unreachable, refuses the connection, or does not answer in time.
    pub(crate) async fn connect(&self) -> Result<Session, TableError> {
        let location = &self.location;
        let opened = self.open(location.needs_primary).await;
        opened.map_err(|error| TableError::Unavailable(format!("{location}: {error}")))
    }

    /// Opens a connection, to the server that accepts writes if it `needs_primary`.
    ///
    /// # Errors
    /// As for [`connect`](Self::connect).
    pub(crate) async fn open(&self, needs_primary: bool) -> Result<Session, ConnectError> {
        let hosts = self.hosts.clone();
        let connecting = self.thread.spawn(async move { hosts.connect(needs_primary).await });
        let ended = |error| ConnectError::NoAnswer(format!("cannot connect: {error}"));
        connecting.await.map_err(ended)?
    }

    /// Cancels the running statement of `session`. It must be polled on a thread of the server.
    pub(crate) async fn cancel(&self, session: &Session) {
        let cancel = Box::pin(self.hosts.connector.cancel(&session.ticket));
        if let Ok(Err(reason)) = timeout(self.location.socket.login_timeout(), cancel).await {
            tracing::debug!(server = %self.location, %reason, "cannot cancel a query of a table");
        }
    }
}
