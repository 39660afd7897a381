use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_host::{BoxFuture, Host, Task, timeout};
use parking_lot::Mutex;

use super::dyn_log::DynLog;
use super::shared::ReplicaShared;

/// How long a shutdown waits for a last checkpoint, which only shortens the next start.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a log may take to learn what its applier has applied.
pub(super) const LOG_DELAY: Duration = Duration::from_millis(10);

/// Starts checkpoints when they are due. Trims the log at the start and after each checkpoint, including the
/// checkpoints of compactions and backups.
#[derive(Debug)]
pub(super) struct Checkpointer(Mutex<Option<Task>>);

impl Checkpointer {
    /// Starts the task, if the replica has a disk.
    pub(super) fn start(
        host: &Arc<dyn Host>,
        log: &Arc<dyn DynLog>,
        shared: &Arc<ReplicaShared>,
    ) -> Self {
        let task = shared.disk.is_some().then(|| {
            let run = run(Arc::downgrade(log), Arc::downgrade(shared), Arc::clone(host));
            host.spawn("checkpointer", Box::pin(run))
        });
        Self(Mutex::new(task))
    }

    /// Stops the task, after a last checkpoint of the applied state.
    pub(super) fn stop<'a>(
        &'a self,
        log: &'a dyn DynLog,
        shared: &'a ReplicaShared,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let task = self.0.lock().take();
            let (Some(task), Some(disk)) = (task, &shared.disk) else { return };
            task.abort();
            if !disk.is_behind() || shared.check_running().is_err() {
                return;
            }
            match timeout(&*disk.host, SHUTDOWN_TIMEOUT, log.snapshot()).await {
                Ok(Ok(())) => {}
                Ok(Err(fault)) => {
                    tracing::warn!(node = %shared.node, %fault, "the last checkpoint failed")
                }
                Err(_) => tracing::warn!(node = %shared.node, "the last checkpoint timed out"),
            }
        })
    }
}

impl Drop for Checkpointer {
    fn drop(&mut self) {
        let task = self.0.get_mut().take();
        task.inspect(Task::abort);
    }
}

async fn trim(log: &Weak<dyn DynLog>, shared: &Weak<ReplicaShared>) {
    let Some(log) = log.upgrade() else { return };
    let limit = shared.upgrade().and_then(|shared| {
        let disk = shared.disk.as_ref()?;
        log.trim_limit(disk.take_fallback()?, disk.options.pace.log_kept_bytes)
    });
    if let Some(upto) = limit {
        log.trim(upto).await;
    }
}

async fn run(log: Weak<dyn DynLog>, shared: Weak<ReplicaShared>, host: Arc<dyn Host>) {
    loop {
        trim(&log, &shared).await;
        let wait = {
            let Some(shared) = shared.upgrade() else { return };
            let Some(disk) = &shared.disk else { return };
            match disk.due_in() {
                None => {
                    disk.due.notified().await;
                    continue;
                }
                Some(wait) => wait,
            }
        };
        host.sleep(wait).await;
        let (Some(log), Some(shared)) = (log.upgrade(), shared.upgrade()) else { return };
        if let Err(fault) = log.snapshot().await {
            // The log stops the node if it cannot continue. Otherwise the next checkpoint covers
            // this one.
            tracing::warn!(node = %shared.node, %fault, "checkpoint failed; retrying");
            host.sleep(Duration::from_secs(1)).await;
        } else if shared.disk.as_ref().is_some_and(|disk| disk.due_in() == Some(Duration::ZERO)) {
            // The log's applied index still lags behind the applier, so the log considered its last snapshot current.
            host.sleep(LOG_DELAY).await;
        }
    }
}
