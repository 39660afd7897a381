use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga_host::BoxFuture;
use catga_tape::adapter::FirstContact;
use catga_tape::{StoreError, StoreFailure};
use redis::{Cmd, FromRedisValue, cmd};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::error::{failed, not_connected};
use super::info::Info;
use super::names::Names;
use crate::server::Server;
use crate::session::{ANSWER_TIMEOUT, Session};

/// The connections to the primary: one shared by all commands, and one for each reader, since reads block.
pub(super) struct Connections {
    pub(super) server: Server,
    pub(super) names: Names,
    /// Locked while it connects, so that concurrent calls open one connection.
    shared: Mutex<Option<Arc<Session>>>,
    contact: FirstContact,
    /// A tape was opened. From then on each new connection checks that the server evicts no keys.
    pub(super) holds_journal: AtomicBool,
}

impl Connections {
    pub(super) fn new(server: Server, names: Names) -> Arc<Self> {
        let (shared, contact, holds_journal) = Default::default();
        Arc::new(Self { server, names, shared, contact, holds_journal })
    }

    /// Sends `command` on the shared connection.
    ///
    /// # Cancel safety
    /// The command is sent even if the future is dropped.
    pub(super) fn run<T>(
        self: &Arc<Self>,
        command: Cmd,
    ) -> BoxFuture<'static, Result<T, StoreFailure>>
    where
        T: FromRedisValue + Send + 'static,
    {
        let this = self.clone();
        self.spawn(async move {
            let session = this.shared().await.map_err(StoreFailure::Rejected)?;
            let result = session.query(&command).await;
            result.map_err(|error| {
                // The next connection may reach a new primary.
                if matches!(error.code(), None | Some("READONLY")) {
                    session.close();
                }
                failed(&error, &this.server.location, &this.names)
            })
        })
    }

    /// Starts `call` on the thread of the server.
    pub(super) fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        call: impl Future<Output = Result<T, StoreFailure>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, StoreFailure>> {
        let task = self.server.thread.spawn(call);
        let this = self.clone();
        Box::pin(async move {
            let location = &this.server.location;
            task.await
                .map_err(|error| StoreFailure::Unknown(format!("Redis at {location}: {error}")))?
        })
    }

    /// Opens a connection, and checks that it leads to a primary. It must be polled on the thread of the server.
    pub(super) async fn connect(&self) -> Result<Session, StoreError> {
        self.contact.note(self.connect_to_primary().await)
    }

    async fn connect_to_primary(&self) -> Result<Session, StoreError> {
        let location = &self.server.location;
        let address = self.server.address().await?;
        let not_connected = |error| not_connected(&error, location, &address);
        let session = self.server.connect(&address).await.map_err(not_connected)?;
        let info =
            session.query(&cmd("INFO")).await.map(Info).map_err(|error| match error.code() {
                Some(_) => failed(&error, location, &self.names).into(),
                None => not_connected(error),
            })?;
        info.check_server(location)?;
        if self.holds_journal.load(Ordering::Relaxed) {
            info.check_eviction(location)?;
        }
        Ok(session)
    }

    async fn shared(&self) -> Result<Arc<Session>, StoreError> {
        let Ok(mut shared) = timeout(ANSWER_TIMEOUT, self.shared.lock()).await else {
            let location = &self.server.location;
            return Err(StoreError::Unavailable(format!("Redis at {location} does not answer")));
        };
        match &*shared {
            Some(session) if !session.is_closed() => Ok(session.clone()),
            _ => Ok(shared.insert(Arc::new(self.connect().await?)).clone()),
        }
    }
}

/// Runs `source` on `key`. It is sent each time: `EVALSHA` would need a second round trip after a restart.
pub(super) fn script(source: &str, key: &str) -> Cmd {
    cmd("EVAL").arg(source).arg(1).arg(key).take()
}
