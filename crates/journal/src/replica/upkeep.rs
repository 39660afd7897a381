//! Background work on the history of a replica on disk: compaction and summaries.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use catga_core::Fault;
use catga_host::{BoxFuture, Host, Task};
use tokio::sync::oneshot;

use super::disk::Disk;
use super::pieces::disk;
use super::shared::Shared;
use super::{compactor, faults, summarizer};
use crate::Log;

/// The tasks that wait for such work.
#[derive(Debug)]
pub(super) struct Upkeep(Mutex<Vec<Task>>, Arc<Shared>);

impl Upkeep {
    pub(super) fn start<L: Log>(host: &Arc<dyn Host>, log: &Arc<L>, shared: &Arc<Shared>) -> Self {
        let mut tasks = Vec::new();
        if shared.disk.is_some() {
            let compactor = compactor::run(Arc::downgrade(log), Arc::clone(shared));
            tasks.push(host.spawn("compactor", Box::pin(compactor)));
            tasks.push(host.spawn("summarizer", Box::pin(summarizer::run(Arc::clone(shared)))));
        }
        Self(Mutex::new(tasks), Arc::clone(shared))
    }

    /// Stops the tasks, and waits until the work that they began has ended.
    pub(super) async fn stop(&self) {
        self.abort();
        if let Some(disk) = &self.1.disk {
            drop(disk.upkeep.write().await);
        }
    }

    fn abort(&self) {
        if let Some(disk) = &self.1.disk {
            disk.is_closing.store(true, Ordering::Relaxed);
        }
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .drain(..)
            .for_each(|task| task.abort());
    }
}

impl Drop for Upkeep {
    fn drop(&mut self) {
        self.abort();
    }
}

/// Runs `work` on a thread of low priority, where it may block. It calls [`Disk::check_open`] often.
pub(super) async fn behind<T: Send + 'static>(
    shared: &Arc<Shared>,
    name: &'static str,
    work: impl for<'a> FnOnce(&'a Shared, &'a Disk) -> BoxFuture<'a, Result<T, Fault>> + Send + 'static,
) -> Result<T, Fault> {
    let (done, result) = oneshot::channel();
    let (host, shared) = (Arc::clone(&disk(shared)?.host), Arc::clone(shared));
    let task = async move {
        let worked = async {
            let disk = disk(&shared)?;
            let _running = disk.upkeep.read().await;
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

impl Disk {
    /// Fails once background work shall end.
    pub(super) fn check_open(&self) -> Result<(), Fault> {
        if self.is_closing.load(Ordering::Relaxed) { Err(faults::shutting_down()) } else { Ok(()) }
    }
}
