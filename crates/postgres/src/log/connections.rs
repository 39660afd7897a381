use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_tape::adapter::FirstContact;
use catga_tape::{StoreError, StoreFailure};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_postgres::{Client, Error};

use super::error::{failed, not_connected};
use super::names::Names;
use crate::server::Server;
use crate::session::Session;

/// How long a call waits for a free connection, and then for its answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// A bounded pool of connections to the primary.
///
/// A statement that times out keeps its connection until it ends, so a blocked server never gets more connections than
/// the limit. It is not cancelled: a commit that waits for a standby would become visible without being replicated.
pub(super) struct Connections {
    pub(super) server: Arc<Server>,
    pub(super) names: Names,
    /// One for each connection in use.
    permits: Arc<Semaphore>,
    /// Never locked across an await.
    idle: Mutex<Vec<Session>>,
    contact: FirstContact,
}

impl Connections {
    pub(super) fn new(server: Arc<Server>, names: Names, connections_max: usize) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(connections_max));
        let (idle, contact) = Default::default();
        Arc::new(Self { server, names, permits, idle, contact })
    }

    /// Runs `call` with a connection of its own, on the threads of the server.
    ///
    /// # Cancel safety
    /// The call continues after the future is dropped.
    pub(super) fn run<T, F>(
        self: &Arc<Self>,
        call: F,
    ) -> BoxFuture<'static, Result<T, StoreFailure>>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c Client) -> BoxFuture<'c, Result<T, Error>> + Send + 'static,
    {
        let this = self.clone();
        let task = self.server.thread.spawn(async move {
            let location = &this.server.location;
            let Ok(Ok(permit)) = timeout(ANSWER_TIMEOUT, this.permits.clone().acquire_owned()).await
            else {
                return Err(StoreFailure::Rejected(StoreError::Unavailable(format!(
                    "PostgreSQL at {location} does not answer on any connection: look for locks, and for a \
                     synchronous standby that is down"
                ))));
            };
            let session = this.take().await.map_err(StoreFailure::Rejected)?;
            let pool = this.clone();
            let answer = tokio::spawn(async move {
                let result = call(&session.client).await;
                let result = result.map_err(|error| {
                    failed(&error, &session.reason(&error), &pool.server.location, &pool.names)
                });
                // After any other error the connection is closed, so that the next one may reach a new primary.
                if matches!(result, Ok(_) | Err(StoreFailure::Rejected(StoreError::Missing(_)))) {
                    pool.idle.lock().push(session);
                }
                drop(permit);
                result
            });
            timeout(ANSWER_TIMEOUT, answer).await.ok().and_then(Result::ok).unwrap_or_else(|| {
                // The idle connections lead to the same unresponsive server.
                this.idle.lock().clear();
                let why = format!("PostgreSQL at {location}: no answer within {ANSWER_TIMEOUT:?}");
                Err(StoreFailure::Unknown(why))
            })
        });
        let server = self.server.clone();
        Box::pin(async move {
            let location = &server.location;
            let ended = |error| StoreFailure::Unknown(format!("PostgreSQL at {location}: {error}"));
            task.await.map_err(ended)?
        })
    }

    /// Runs statements without parameters, in one transaction.
    pub(super) async fn execute(self: &Arc<Self>, sql: String) -> Result<(), StoreError> {
        Ok(self.run(|client| Box::pin(async move { client.batch_execute(&sql).await })).await?)
    }

    async fn take(&self) -> Result<Session, StoreError> {
        let open =
            std::iter::from_fn(|| self.idle.lock().pop()).find(|idle| !idle.client.is_closed());
        if let Some(session) = open {
            return Ok(session);
        }
        let connected = self.server.open(true).await;
        self.contact.note(connected.map_err(|error| not_connected(&error, &self.server.location)))
    }
}
