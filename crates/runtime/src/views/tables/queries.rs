use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga_core::{Cancelled, Fault, FaultCode, RowSet, TableError, TableQuery, TableStore};
use catga_host::{Host, timeout};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::Limits;
use crate::base::lifecycle::shutting_down;

const LOG_TARGET: &str = "catga_runtime::read::tables::queries";

/// The maximum number of concurrent queries of one table, each on its own thread.
const THREADS: usize = 4;

/// The maximum number of queries of one table that wait for a thread.
const WAITING_MAX: usize = 1024;

/// Runs the queries of one table on blocking threads, which are started on demand and then reused.
pub(super) struct Queries {
    table: &'static str,
    host: Arc<dyn Host>,
    /// The timeout of a query, including its wait for a thread.
    time_max: Duration,
    /// One permit for each thread that may be used.
    permits: Arc<Semaphore>,
    /// One permit for each query that may wait.
    waiting: Semaphore,
    /// The second in which a failed query was last logged.
    logged_in: AtomicU64,
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    /// None once the table is closed.
    store: Option<Arc<dyn TableStore>>,
    /// The threads that wait for a query.
    idle: Vec<oneshot::Sender<Job>>,
}

/// A query that is sent to a thread.
struct Job {
    query: TableQuery,
    cancelled: Cancelled,
    store: Arc<dyn TableStore>,
    result: oneshot::Sender<Result<RowSet, TableError>>,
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
            permits: Arc::new(Semaphore::new(THREADS)),
            waiting: Semaphore::new(WAITING_MAX),
            logged_in: AtomicU64::new(0),
            shared: Arc::new(Mutex::new(Shared { store: Some(store), idle: Vec::new() })),
        }
    }

    /// Rejects all further queries, ends the threads and returns the database.
    pub(super) fn close(&self) -> Option<Arc<dyn TableStore>> {
        self.permits.close();
        let mut shared = self.shared.lock();
        shared.idle.clear();
        shared.store.take()
    }

    pub(super) fn file_bytes(&self) -> Option<u64> {
        let store = self.shared.lock().store.clone()?;
        store.file_bytes()
    }

    /// None once the table is closed.
    pub(super) fn store(&self) -> Option<Arc<dyn TableStore>> {
        self.shared.lock().store.clone()
    }

    /// Replaces the database, before the node has started.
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
            // Fails if the caller has gone.
            let _ = result.send(synced);
        };
        drop(self.host.spawn_thread("table sync", Box::pin(sync)));
        received.await.unwrap_or_else(|_| Err("its thread has ended".to_owned()))
    }

    pub(super) async fn run(&self, query: TableQuery) -> Result<RowSet, Fault> {
        if let Err(reason) = query.check() {
            return Err(self.invalid(&query.sql, reason));
        }
        let sql = query.sql.clone();
        let cancelled = CancelOnDrop(Cancelled::default());
        let result = timeout(&*self.host, self.time_max, self.run_on_thread(query, &cancelled.0));
        let Ok(result) = result.await else {
            let limit = self.time_max;
            let what = format!("took longer than {limit:?} (`limits.deadline`); an index may help");
            return Err(self.fault(FaultCode::DeadlineBeforeStart, &what, &sql, ""));
        };
        result?.map_err(|error| match error {
            TableError::TooLarge(_) => {
                self.fault(FaultCode::AnswerTooLarge, &format!("failed: {error}"), &sql, "")
            }
            TableError::Unavailable(reason) => {
                self.fault(FaultCode::Overloaded, "cannot run now; try again", &sql, &reason)
            }
            error => self.invalid(&sql, &error.to_string()),
        })
    }

    async fn run_on_thread(
        &self,
        query: TableQuery,
        cancelled: &Cancelled,
    ) -> Result<Result<RowSet, TableError>, Fault> {
        let permit = self.permit().await?;
        let (result, received) = oneshot::channel();
        let (store, idle) = {
            let mut shared = self.shared.lock();
            (shared.store.clone().ok_or_else(shutting_down)?, shared.idle.pop())
        };
        let thread = idle.unwrap_or_else(|| self.start_thread());
        let job = Job { query, cancelled: cancelled.clone(), store, result, permit };
        // If the thread has ended, the result says so.
        let _ = thread.send(job);
        received.await.map_err(|_| {
            Fault::internal(format!("the thread of a query of table `{}` has ended", self.table))
        })
    }

    async fn permit(&self) -> Result<OwnedSemaphorePermit, Fault> {
        if let Ok(permit) = self.permits.clone().try_acquire_owned() {
            return Ok(permit);
        }
        let Ok(_waiting) = self.waiting.try_acquire() else {
            let table = self.table;
            let message =
                format!("{WAITING_MAX} queries wait for table `{table}`; try again later");
            return Err(Fault::new(FaultCode::Overloaded, message));
        };
        self.permits.clone().acquire_owned().await.map_err(|_| shutting_down())
    }

    /// Starts a thread, which ends when the table is closed.
    fn start_thread(&self) -> oneshot::Sender<Job> {
        let (sender, mut next) = oneshot::channel();
        let shared = Arc::downgrade(&self.shared);
        let serve = async move {
            while let Ok(Job { query, cancelled, store, result, permit }) = next.await {
                let rows = store.query(&query, &cancelled).await;
                drop(store);
                let thread;
                (thread, next) = oneshot::channel();
                if let Some(shared) = shared.upgrade() {
                    let mut shared = shared.lock();
                    if shared.store.is_some() {
                        shared.idle.push(thread);
                    }
                }
                drop(permit);
                // Fails if the caller has gone.
                let _ = result.send(rows);
            }
        };
        drop(self.host.spawn_thread("table query", Box::pin(serve)));
        sender
    }

    /// A fault whose message any caller may get. Only the log has the SQL and the error of the database.
    #[cold]
    fn fault(&self, code: FaultCode, what: &str, sql: &str, reason: &str) -> Fault {
        let message = format!("a query of table `{}` {what}", self.table);
        // In an outage each query fails.
        let second = self.host.now().as_secs() + 1;
        if self.logged_in.swap(second, Ordering::Relaxed) != second {
            tracing::warn!(target: LOG_TARGET, sql, reason, "{message}");
        }
        Fault::new(code, message)
    }

    #[cold]
    fn invalid(&self, sql: &str, reason: &str) -> Fault {
        Fault::internal(format!("a query of table `{}` failed: {reason}; `{sql}`", self.table))
    }
}
