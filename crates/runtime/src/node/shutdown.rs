//! Shuts a node down: takes its parts through each [`Phase`], and does the steps between the phases.

use std::time::Duration;

use catga_host::{BoxFuture, timeout};

use super::Node;
use crate::base::part::{Phase, Shutdown};

/// How long a stopping node waits for its aborted tasks. A task that blocks its thread ignores the abort.
const ABORT_WAIT: Duration = Duration::from_secs(5);

impl Node {
    /// Shuts down gracefully. Returns true if all calls and deliveries in flight completed. A second call returns at
    /// once. A node with exports first stops serving them, and waits up to `drain_wait` for their running handlers.
    ///
    /// 1. The node rejects new calls, and waits up to [`Limits::drain_wait`](crate::Limits::drain_wait) for the work in
    ///    flight: calls, jobs, saga steps, and deliveries to subscribers with `each = "cluster"`. Those subscribers
    ///    then record their cursors. The jobs, steps and deliveries can still call the node, and in the first half of
    ///    `drain_wait` they can also call its sagas. While the node waits, it still commits the commands of its peers.
    ///    Singletons are dropped at once. The holders of all other leases lose them at the end of this step, and the
    ///    node releases those leases.
    /// 2. A leader transfers its leadership within 5 s.
    /// 3. Deliveries to subscribers with `each = "node"` have the rest of `drain_wait` to complete, and can still call
    ///    the node. If the node has sagas and a data directory, these subscribers begin no new delivery after step 1.
    ///    A node with [scheduled backups](crate::Builder::backup_every) then makes a last one, for up to 15 s, unless
    ///    they have everything. Then the listener for peers closes.
    /// 4. The node writes the cursors of those subscribers, writes the last checkpoints of its projections, and closes
    ///    its tables. Each of the three may take up to 10 s. Finally it closes the journal.
    ///
    /// Code that blocks its thread cannot be stopped. The node stops 5 s later without it, but dropping the runtime of
    /// tokio still waits for that thread: end the process if this returns false.
    ///
    /// # Cancel safety
    /// After dropping the future, the node keeps draining and calls in flight continue.
    pub fn shutdown(&self) -> BoxFuture<'_, bool> {
        // Boxed, so that this crate compiles it, instead of every program.
        Box::pin(self.drain_and_stop())
    }

    async fn drain_and_stop(&self) -> bool {
        let node = &*self.0.context;
        let mut shutdown = Shutdown::new(node);
        // The exports stop while the node still accepts calls, since their handlers may call the node.
        if self.is_running() {
            self.stop_parts(Phase::StopExports, &shutdown).await;
        }
        // Only the first of several calls carries out the shutdown.
        if !node.lifecycle.drain() {
            return true;
        }
        tracing::info!(node = %node.name, "draining");
        shutdown.restart_wait();
        let shutdown = &shutdown;

        // Finish the jobs, steps and deliveries before the commands, since they may still send commands themselves.
        let idle = async {
            let deliveries = self.stop_parts(Phase::FinishDeliveries, shutdown);
            self.0.scheduling.scheduler.stop(deliveries).await;
            self.stop_parts(Phase::FinishCommands, shutdown).await;
        };
        if timeout(&*node.host, node.limits.drain_wait, idle).await.is_err() {
            shutdown.note_incomplete();
        }
        node.lifecycle.leave();
        self.stop_parts(Phase::Release, shutdown).await;

        // The subscribers with `each = "node"` end last, so that they get the latest events and a slow delivery delays
        // nothing else.
        let stopped = async {
            self.stop_parts(Phase::FinishNodeDeliveries, shutdown).await;
            self.stop_parts(Phase::CloseAdmission, shutdown).await;
        };
        if timeout(&*node.host, shutdown.time_left(), stopped).await.is_err() {
            shutdown.note_incomplete();
        }
        // The views still run, since the backup may need copies of them.
        Box::pin(self.0.backups.make_last()).await;
        drop(self.take_listener().await);
        self.abort_tasks(shutdown).await;

        // Write the cursors and views only now that the tasks have ended, so that nothing changes them meanwhile.
        self.stop_parts(Phase::Flush, shutdown).await;
        self.stop_parts(Phase::Close, shutdown).await;
        node.journal.shutdown().await;
        node.lifecycle.stop();

        let drained = shutdown.is_complete();
        tracing::info!(node = %node.name, drained, "stopped");
        drained
    }

    /// Takes the parts through `phase`, one after the other.
    async fn stop_parts(&self, phase: Phase, shutdown: &Shutdown<'_>) {
        for part in self.parts() {
            if let Some(stopping) = part.stop(phase, shutdown) {
                stopping.await;
            }
        }
    }

    /// Aborts the background tasks, and waits a bounded time until they have ended.
    async fn abort_tasks(&self, shutdown: &Shutdown<'_>) {
        let node = shutdown.node;
        let tasks = std::mem::take(&mut *self.0.tasks.lock());
        for task in &tasks {
            task.abort();
        }
        let ended = async {
            for task in tasks {
                task.await;
            }
        };
        if timeout(&*node.host, ABORT_WAIT, ended).await.is_err() {
            tracing::error!(node = %node.name, "a subscriber or a fold blocks its thread: the node stops without it");
            shutdown.note_incomplete();
        }
    }
}
