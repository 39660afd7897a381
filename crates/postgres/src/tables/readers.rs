use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::TableError;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::server::Server;
use crate::session::Session;
use crate::tables::schema::Scope;

/// The most connections for queries of a node. More queries wait for one.
const CONNECTIONS_MAX: usize = 16;

/// The most connections that stay open without a query.
const IDLE_MAX: usize = 4;

/// How long to wait for the unread rest of a result before the query is cancelled.
const SETTLE_WAIT: Duration = Duration::from_millis(20);

/// One snapshot for the position and the rows, and no writes.
const BEGIN: &str = "begin isolation level repeatable read read only";

/// Lets the server end a query whose node was killed.
const CHECK_CLIENT: &str = "; set local client_connection_check_interval = '2s'";

/// Has a value if that works. Servers before version 14 do not have the setting, and some systems refuse it.
const CAN_CHECK_CLIENT: &str = "select set_config(name, '2s', true) from pg_catalog.pg_settings \
                                where name = 'client_connection_check_interval'";

/// The connections for queries, which all tables of a node share.
pub(crate) struct Readers {
    pub(crate) server: Arc<Server>,
    idle: Mutex<Vec<Reader>>,
    permits: Arc<Semaphore>,
}

/// A connection for queries.
struct Reader {
    session: Session,
    /// The schema for which its statements were prepared.
    schema: String,
    /// Begins a transaction in that schema.
    begin: String,
    can_check_client: bool,
}

/// A connection for one query. Dropping it before [finish](Self::finish) cancels the query.
pub(crate) struct Lease {
    readers: Arc<Readers>,
    /// None once this is dropped.
    reader: Option<Reader>,
    permit: Option<OwnedSemaphorePermit>,
    /// True if the connection has run other queries: the server may have closed it since.
    pub(crate) is_reused: bool,
    /// True while a transaction has begun whose end was not sent.
    needs_rollback: bool,
    is_finished: bool,
    is_reusable: bool,
}

impl Readers {
    pub(crate) fn new(server: Arc<Server>) -> Self {
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        Self { server, idle: Mutex::default(), permits }
    }

    /// Returns a connection for a query of the table in `scope`.
    ///
    /// # Errors
    /// When the server cannot be reached.
    pub(crate) async fn lease(self: &Arc<Self>, scope: &Scope) -> Result<Lease, TableError> {
        let permit = self.permits.clone().acquire_owned().await.ok();
        let idle = self.take_idle(&scope.schema);
        let is_reused = idle.is_some();
        let mut reader = match idle {
            Some(reader) => reader,
            None => {
                let session = self.server.connect().await?;
                let can_check_client =
                    matches!(session.last_value(CAN_CHECK_CLIENT).await, Ok(Some(_)));
                Reader { session, schema: String::new(), begin: String::new(), can_check_client }
            }
        };
        if reader.schema != scope.schema {
            reader.session.forget_statements();
            reader.schema.clone_from(&scope.schema);
            let check_client = if reader.can_check_client { CHECK_CLIENT } else { "" };
            reader.begin = format!("{BEGIN}{check_client}; {}", scope.to_read);
        }
        let readers = self.clone();
        let reader = Some(reader);
        let needs_rollback = false;
        let is_finished = false;
        let is_reusable = true;
        Ok(Lease { readers, reader, permit, is_reused, needs_rollback, is_finished, is_reusable })
    }

    /// Prefers a connection that has the statements of this table.
    fn take_idle(&self, schema: &str) -> Option<Reader> {
        let mut idle = self.idle.lock();
        idle.retain(|reader| !reader.session.client.is_closed());
        let found = idle.iter().position(|reader| reader.schema == schema);
        found.or(idle.len().checked_sub(1)).map(|index| idle.swap_remove(index))
    }

    fn give_back(&self, reader: Reader) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push(reader);
        }
    }
}

impl Lease {
    /// Returns the connection, the statements that begin a transaction on it, and whether one needs a rollback.
    pub(crate) fn parts(&mut self) -> (&mut Session, &str, &mut bool) {
        let reader = self.reader.as_mut().expect("the connection is only taken in `drop`");
        (&mut reader.session, &reader.begin, &mut self.needs_rollback)
    }

    /// Lets no other query use the connection. Its query is cancelled if it still runs.
    pub(crate) fn close(&mut self) {
        self.is_reusable = false;
    }

    /// Lets another query use the connection.
    pub(crate) fn finish(&mut self) {
        self.is_finished = true;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Some(mut reader) = self.reader.take() else { return };
        if self.is_finished {
            return self.readers.give_back(reader);
        }
        // A stale statement may be why the query has not ended.
        if reader.session.is_pooled {
            reader.session.forget_statements();
        }
        if reader.session.client.is_closed() {
            return;
        }
        let readers = self.readers.clone();
        let permit = self.permit.take();
        let end = if self.needs_rollback { "rollback" } else { "" };
        let is_reusable = self.is_reusable;
        self.readers.server.thread.spawn(async move {
            // The server answers this after all earlier requests.
            match timeout(SETTLE_WAIT, reader.session.client.batch_execute(end)).await {
                Ok(Ok(())) if is_reusable => readers.give_back(reader),
                Ok(_) => {}
                // Close the connection, since a late cancellation could hit its next query.
                Err(_) => readers.server.cancel(&reader.session).await,
            }
            drop(permit);
        });
    }
}
