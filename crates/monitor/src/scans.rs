//! The one background thread on which operators' searches read the journal.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_host::{BoxFuture, Host, timeout};
use catga_vocabulary::{Fault, FaultCode};
use futures_util::FutureExt;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

/// The number of scans that may wait behind the running one.
const WAITING_MAX: usize = 8;

/// The time after which a scan returns what it has found, so that its answer arrives within a second.
const BUDGET: Duration = Duration::from_millis(800);

/// The time after which a scan that still waits for something is dropped, so that the others can run.
const PATIENCE: Duration = Duration::from_secs(5);

type Scan = BoxFuture<'static, ()>;
type Search = Box<dyn FnOnce(ScanBudget) -> BoxFuture<'static, Found> + Send>;
type Found = Box<dyn Any + Send>;

/// Runs scans one after the other on a thread of low priority, so that they delay no command.
///
/// The thread starts with the first scan, and ends with the last clone.
#[derive(Clone, Debug)]
pub struct Scans {
    host: Arc<dyn Host>,
    queue: Arc<OnceLock<mpsc::Sender<Scan>>>,
}

/// The time that a scan may take. A scan checks it between its reads, and then reports that its result is partial.
#[derive(Clone, Debug)]
pub struct ScanBudget {
    host: Arc<dyn Host>,
    end: Duration,
}

impl ScanBudget {
    /// True once the scan must return.
    pub fn is_spent(&self) -> bool {
        self.host.now() >= self.end
    }

    /// One of `parts` equal parts of the time that is left.
    pub(crate) fn part(&self, parts: u32) -> Self {
        let now = self.host.now();
        Self { host: Arc::clone(&self.host), end: now + self.end.saturating_sub(now) / parts }
    }
}

impl Scans {
    /// Starts no thread yet.
    pub fn new(host: Arc<dyn Host>) -> Self {
        Self { host, queue: Arc::default() }
    }

    /// Runs `scan` after those that wait. Its budget begins when it starts.
    ///
    /// # Errors
    /// `Overloaded` if eight scans wait already, or if this one overruns its budget by four seconds.
    ///
    /// # Cancel safety
    /// A scan that has not started is skipped.
    pub async fn run<T, F>(
        &self,
        scan: impl FnOnce(ScanBudget) -> F + Send + 'static,
    ) -> Result<T, Fault>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let erased: Search = Box::new(|budget| {
            Box::pin(async move { Box::new(Box::pin(scan(budget)).await) as Found })
        });
        Ok(*self.run_erased(erased).await?.downcast().expect("the scan has returned a `T`"))
    }

    async fn run_erased(&self, scan: Search) -> Result<Found, Fault> {
        let (done, result) = oneshot::channel();
        let host = Arc::clone(&self.host);
        self.enqueue(Box::pin(async move {
            if !done.is_closed() {
                let budget = ScanBudget { end: host.now() + BUDGET, host: Arc::clone(&host) };
                // The caller may be gone by now.
                let _ = done.send(timeout(&*host, PATIENCE, scan(budget)).await);
            }
        }))?;
        let found = result.await.map_err(|_| Fault::internal("the search has failed"))?;
        found.map_err(|_| overloaded("the search did not end in time; try again"))
    }

    fn enqueue(&self, scan: Scan) -> Result<(), Fault> {
        let queue = self.queue.get_or_init(|| {
            let (queue, mut scans) = mpsc::channel::<Scan>(WAITING_MAX);
            let work = async move {
                while let Some(scan) = scans.recv().await {
                    // A scan may fold with the program's code. Its caller gets a fault if that panics.
                    let _ = AssertUnwindSafe(scan).catch_unwind().await;
                }
            };
            drop(self.host.spawn_behind("scans", Box::pin(work)));
            queue
        });
        queue.try_send(scan).map_err(|error| match error {
            TrySendError::Full(_) => overloaded(&format!(
                "{WAITING_MAX} searches are waiting on this node; try again, or ask another node"
            )),
            TrySendError::Closed(_) => Fault::new(FaultCode::ShuttingDown, "the node is stopping"),
        })
    }
}

fn overloaded(message: &str) -> Fault {
    Fault::new(FaultCode::Overloaded, message.to_owned())
}
