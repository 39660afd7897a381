//! Runs blocking work on the history until the replica shuts down.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_host::{AbortOnDrop, BoxFuture, timeout};
use catga_vocabulary::Fault;
use tokio::sync::{Mutex, MutexGuard, oneshot};

use super::checkpoint::RETRY_INTERVAL;
use super::disk::ReplicaDisk;
use super::faults;
use super::shared::ReplicaShared;

/// How long a shutdown waits for work outside of the data directory.
const OUTSIDE_WAIT: Duration = Duration::from_millis(100);

/// Runs `work` on a low-priority thread, where it may block. `work` must call [`ReplicaDisk::check_open`] often.
pub(super) async fn behind<T: Send + 'static>(
    shared: &Arc<ReplicaShared>,
    name: &'static str,
    work: impl for<'a> FnOnce(&'a ReplicaShared, &'a ReplicaDisk) -> BoxFuture<'a, Result<T, Fault>>
    + Send
    + 'static,
) -> Result<T, Fault> {
    let work: Work = Box::new(move |shared, disk| {
        let work = work(shared, disk);
        Box::pin(async move { Ok(Box::new(work.await?) as Output) })
    });
    Ok(*run(shared, name, work).await?.downcast().expect("the work has returned this type"))
}

type Output = Box<dyn Any + Send>;
type Working<'a> = BoxFuture<'a, Result<Output, Fault>>;
type Work = Box<dyn for<'a> FnOnce(&'a ReplicaShared, &'a ReplicaDisk) -> Working<'a> + Send>;

async fn run(shared: &Arc<ReplicaShared>, name: &'static str, work: Work) -> Result<Output, Fault> {
    let (done, result) = oneshot::channel();
    let host = Arc::clone(&shared.disk()?.host);
    let shared = Arc::clone(shared);
    let task = async move {
        let worked = async {
            let disk = shared.disk()?;
            let _running = disk.maintenance.read().await;
            disk.check_open()?;
            work(&shared, disk).await
        };
        let worked = worked.await;
        drop(shared);
        // The receiver is gone if the replica has shut down.
        let _ = done.send(worked);
    };
    drop(host.spawn_behind(name, Box::pin(task)));
    result.await.unwrap_or_else(|_| Err(Fault::internal(format!("the task {name} was cancelled"))))
}

impl ReplicaDisk {
    /// Fails once the replica is shutting down.
    pub(super) fn check_open(&self) -> Result<(), Fault> {
        if self.is_closing.load(Ordering::Relaxed) { Err(faults::shutting_down()) } else { Ok(()) }
    }

    /// Runs `work` on a thread for which a shutdown does not wait, since a bucket or a volume may block it for minutes.
    pub(super) async fn outside(
        &self,
        work: BoxFuture<'static, Result<(), Fault>>,
    ) -> Result<(), Fault> {
        let (done, mut result) = oneshot::channel();
        let task = Box::pin(async move { _ = done.send(work.await) });
        let _task = AbortOnDrop(self.host.spawn_behind("archive", task));
        loop {
            self.check_open()?;
            if let Ok(ended) = timeout(&*self.host, OUTSIDE_WAIT, &mut result).await {
                return ended
                    .unwrap_or_else(|_| Err(Fault::internal("the task archive was cancelled")));
            }
        }
    }

    /// Takes `lock`, unless the replica shuts down first: its holder may be waiting for disk space.
    pub(super) async fn lock_while_open<'a>(
        &self,
        lock: &'a Mutex<()>,
    ) -> Result<MutexGuard<'a, ()>, Fault> {
        loop {
            self.check_open()?;
            if let Ok(guard) = timeout(&*self.host, RETRY_INTERVAL, lock.lock()).await {
                return Ok(guard);
            }
        }
    }
}
