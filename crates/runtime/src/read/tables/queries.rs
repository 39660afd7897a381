use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use catga_core::{Cancelled, Fault, FaultCode, RowSet, TableError, TableQuery, TableStore};
use catga_host::{Host, timeout};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::Limits;
use crate::base::lifecycle::shutting_down;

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
    waiting: AtomicUsize,
    /// The second in which a failed query was last logged.
    logged_in: AtomicU64,
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    /// None once the table is closed.
    store: Option<Arc<dyn TableStore>>,
    /// The threads that wait for a query.
    idle: Vec<mpsc::Sender<Job>>,
}

/// A query that is sent to a thread.
struct Job {
    query: TableQuery,
    cancelled: Cancelled,
    store: Arc<dyn TableStore>,
    result: oneshot::Sender<Result<RowSet, TableError>>,
    /// The thread's own sender, which it returns to `idle` after the query.
    thread: mpsc::Sender<Job>,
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
            waiting: AtomicUsize::new(0),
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

    /// Makes the committed rows durable, on a thread of its own.
    pub(super) async fn sync(&self) -> Result<(), String> {
        let store = self.shared.lock().store.clone().ok_or("it is closed")?;
        let (result, received) = oneshot::channel();
        let sync = async move {
            let synced = store.sync().await;
            drop(store);
            // Fails if the caller has gone.
            let _ = result.send(synced);
        };
        drop(self.host.spawn_thread("table sync", Box::pin(sync)));
        match received.await {
            Ok(synced) => synced.map_err(|error| error.to_string()),
            Err(_) => Err("its thread has ended".to_owned()),
        }
    }

    pub(super) async fn run(&self, query: TableQuery) -> Result<RowSet, Fault> {
        if let Err(reason) = query.check() {
            return Err(self.invalid(&query.sql, reason));
        }
        let sql = query.sql.clone();
        let cancelled = CancelOnDrop(Cancelled::default());
        let result = timeout(&*self.host, self.time_max, self.run_on_thread(query, &cancelled.0));
        let Ok(result) = result.await else {
            let what = format!(
                "took longer than {:?} (`limits.deadline`); an index may help",
                self.time_max
            );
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
        let sender = thread.clone();
        let job = Job { query, cancelled: cancelled.clone(), store, result, thread, permit };
        // An idle thread has room for a query.
        let _ = sender.try_send(job);
        drop(sender);
        received.await.map_err(|_| {
            Fault::internal(format!("the thread of a query of table `{}` has ended", self.table))
        })
    }

    async fn permit(&self) -> Result<OwnedSemaphorePermit, Fault> {
        if let Ok(permit) = self.permits.clone().try_acquire_owned() {
            return Ok(permit);
        }
        /// Counts a waiting query until it has a thread or its caller has gone.
        struct WaitingGuard<'a>(&'a AtomicUsize);
        impl Drop for WaitingGuard<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::Relaxed);
            }
        }
        let before = self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = WaitingGuard(&self.waiting);
        if before >= WAITING_MAX {
            return Err(Fault::new(
                FaultCode::Overloaded,
                format!("{WAITING_MAX} queries wait for table `{}`; try again later", self.table),
            ));
        }
        self.permits.clone().acquire_owned().await.map_err(|_| shutting_down())
    }

    /// Starts a thread, which ends when the table is closed.
    fn start_thread(&self) -> mpsc::Sender<Job> {
        let (sender, mut jobs) = mpsc::channel::<Job>(1);
        let shared = Arc::downgrade(&self.shared);
        let serve = async move {
            while let Some(job) = jobs.recv().await {
                let Job { query, cancelled, store, result, thread, permit } = job;
                let rows = store.query(&query, &cancelled).await;
                drop(store);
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
            tracing::warn!(sql, reason, "{message}");
        }
        Fault::new(code, message)
    }

    #[cold]
    fn invalid(&self, sql: &str, reason: &str) -> Fault {
        Fault::internal(format!("a query of table `{}` failed: {reason}; `{sql}`", self.table))
    }
}
