//! Runs the SQL queries of a table on a small pool of threads, since a database may block.
//!
//! A query waits for a permit, and is then sent to an idle thread or to a new one. If the query takes too long or its
//! caller drops the future, the database is told to cancel it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_vocabulary::{Cancelled, Fault, FaultCode, RowSet, TableError, TableQuery, TableStore};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::Limits;
use crate::base::lifecycle::shutting_down;

/// The maximum number of concurrent queries of one table, each on its own thread.
const THREADS: usize = 4;

/// The maximum number of queries of one table that wait for a thread.
const WAITING_MAX: usize = 1024;

/// Runs the queries of one table on blocking threads, which are started on demand and then reused.
pub(super) struct Queries {
    /// The name of the table.
    table: &'static str,
    host: Arc<dyn Host>,
    /// The timeout of a query, including its wait for a thread.
    time_max: Duration,
    /// One permit for each thread that may be used.
    thread_permits: Arc<Semaphore>,
    /// One permit for each query that may wait for a thread.
    waiting_permits: Semaphore,
    /// The second in which a failed query was last logged, counted from 1; zero if none was logged.
    last_logged_second: AtomicU64,
    shared: Arc<Mutex<Shared>>,
}

/// The state that the threads share with [`Queries`].
struct Shared {
    /// `None` once the table is closed.
    store: Option<Arc<dyn TableStore>>,
    /// A channel to each thread that waits for a query. Dropping a channel ends its thread.
    idle_threads: Vec<oneshot::Sender<SentQuery>>,
}

/// A query that is sent to a thread.
struct SentQuery {
    query: TableQuery,
    cancelled: Cancelled,
    store: Arc<dyn TableStore>,
    result: oneshot::Sender<Result<RowSet, TableError>>,
    /// The permit moves to the thread with the job, so that a cancelled query still counts towards [`THREADS`] until
    /// the database has really ended it.
    permit: OwnedSemaphorePermit,
}

/// Cancels a query when its caller drops the future.
struct CancelOnDrop(Cancelled);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

impl Queries {
    pub(super) fn new(
        table: &'static str,
        store: Arc<dyn TableStore>,
        host: &Arc<dyn Host>,
        limits: &Limits,
    ) -> Self {
        Self {
            table,
            host: host.clone(),
            time_max: limits.deadline,
            thread_permits: Arc::new(Semaphore::new(THREADS)),
            waiting_permits: Semaphore::new(WAITING_MAX),
            last_logged_second: AtomicU64::new(0),
            shared: Arc::new(Mutex::new(Shared { store: Some(store), idle_threads: Vec::new() })),
        }
    }

    /// Rejects all further queries, ends the threads and returns the database.
    pub(super) fn close(&self) -> Option<Arc<dyn TableStore>> {
        self.thread_permits.close();
        let mut shared = self.shared.lock();
        shared.idle_threads.clear();
        shared.store.take()
    }

    /// The size of the database's files on this node; `None` if it has no files here, or is closed.
    pub(super) fn file_bytes(&self) -> Option<u64> {
        let store = self.shared.lock().store.clone()?;
        store.file_bytes()
    }

    /// The database; `None` once the table is closed.
    pub(super) fn store(&self) -> Option<Arc<dyn TableStore>> {
        self.shared.lock().store.clone()
    }

    /// Replaces the database. Call this only before the node has started.
    pub(super) fn set_store(&self, store: Option<Arc<dyn TableStore>>) {
        self.shared.lock().store = store;
    }

    /// Makes the committed rows durable, on a thread of its own.
    pub(super) async fn sync(&self) -> Result<(), String> {
        let store = self.store().ok_or("it is closed")?;
        let (result, received) = oneshot::channel();
        let sync = async move {
            let synced = store.sync().await.map_err(|error| error.to_string());
            drop(store);
            // Sending fails if the caller no longer waits.
            let _ = result.send(synced);
        };
        drop(self.host.spawn_thread("table sync", Box::pin(sync)));
        received.await.unwrap_or_else(|_| Err("its thread has ended".to_owned()))
    }

    /// Runs `query` within the time limit, and turns the errors of the database into faults.
    pub(super) async fn run(&self, query: TableQuery) -> Result<RowSet, Fault> {
        if let Err(reason) = query.check() {
            return Err(self.invalid_query(&query.sql, reason));
        }

        let sql = query.sql.clone();
        let cancelled = CancelOnDrop(Cancelled::default());
        let running = timeout(&*self.host, self.time_max, self.run_on_thread(query, &cancelled.0));
        let Ok(outcome) = running.await else {
            let limit = self.time_max;
            let what = format!("took longer than {limit:?} (`limits.deadline`); an index may help");
            return Err(self.logged_fault(FaultCode::DeadlineBeforeStart, &what, &sql, ""));
        };

        outcome?.map_err(|error| match error {
            TableError::TooLarge(_) => {
                self.logged_fault(FaultCode::AnswerTooLarge, &format!("failed: {error}"), &sql, "")
            }
            TableError::Unavailable(reason) => {
                self.logged_fault(FaultCode::Overloaded, "cannot run now; try again", &sql, &reason)
            }
            error => self.invalid_query(&sql, &error.to_string()),
        })
    }

    /// Sends `query` to a thread, and returns the answer of the database. The outer error means that there is no such
    /// answer, as when too many queries wait or the table is closed.
    async fn run_on_thread(
        &self,
        query: TableQuery,
        cancelled: &Cancelled,
    ) -> Result<Result<RowSet, TableError>, Fault> {
        let permit = self.thread_permit().await?;
        let (result, received) = oneshot::channel();

        let store;
        let idle_thread;
        {
            let mut shared = self.shared.lock();
            store = shared.store.clone().ok_or_else(shutting_down)?;
            idle_thread = shared.idle_threads.pop();
        }
        let thread = idle_thread.unwrap_or_else(|| self.start_thread());

        let sent = SentQuery { query, cancelled: cancelled.clone(), store, result, permit };
        // If the thread has ended, the job is dropped, and `received` reports that below.
        let _ = thread.send(sent);
        received.await.map_err(|_| {
            Fault::internal(format!("the thread of a query of table `{}` has ended", self.table))
        })
    }

    /// Waits for the permit to use a thread. Fails at once if [`WAITING_MAX`] queries are waiting already.
    async fn thread_permit(&self) -> Result<OwnedSemaphorePermit, Fault> {
        if let Ok(permit) = self.thread_permits.clone().try_acquire_owned() {
            return Ok(permit);
        }

        let Ok(_waiting) = self.waiting_permits.try_acquire() else {
            let table = self.table;
            let message =
                format!("{WAITING_MAX} queries wait for table `{table}`; try again later");
            return Err(Fault::new(FaultCode::Overloaded, message));
        };
        self.thread_permits.clone().acquire_owned().await.map_err(|_| shutting_down())
    }

    /// Starts a thread, and returns the channel for its first query. The thread ends when the table is closed.
    fn start_thread(&self) -> oneshot::Sender<SentQuery> {
        let (first_sender, mut next_query) = oneshot::channel();
        // Weak, since the thread would otherwise keep its own channel alive, and never end.
        let shared = Arc::downgrade(&self.shared);
        let serve = async move {
            while let Ok(SentQuery { query, cancelled, store, result, permit }) = next_query.await {
                let rows = store.query(&query, &cancelled).await;
                drop(store);

                // Register as idle before releasing the permit, so that the next query reuses this thread instead of
                // starting another. If the table is closed, `sender` is dropped, which ends the loop.
                let (sender, receiver) = oneshot::channel();
                next_query = receiver;
                if let Some(shared) = shared.upgrade() {
                    let mut shared = shared.lock();
                    if shared.store.is_some() {
                        shared.idle_threads.push(sender);
                    }
                }
                drop(permit);

                // Sending fails if the caller no longer waits.
                let _ = result.send(rows);
            }
        };
        drop(self.host.spawn_thread("table query", Box::pin(serve)));
        first_sender
    }

    /// Logs a failed query, and returns a fault that is safe to show to any caller. Only the log has the SQL and the
    /// `reason` that the database gave.
    #[cold]
    fn logged_fault(&self, code: FaultCode, what: &str, sql: &str, reason: &str) -> Fault {
        let message = format!("a query of table `{}` {what}", self.table);
        // In an outage every query fails, so at most one is logged in each second.
        let second = self.host.now().as_secs() + 1;
        if self.last_logged_second.swap(second, Ordering::Relaxed) != second {
            tracing::warn!(sql, reason, "{message}");
        }
        Fault::new(code, message)
    }

    /// The internal fault for a query that no retry can help, such as one with invalid SQL.
    #[cold]
    fn invalid_query(&self, sql: &str, reason: &str) -> Fault {
        Fault::internal(format!("a query of table `{}` failed: {reason}; `{sql}`", self.table))
    }
}
