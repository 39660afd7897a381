use std::time::Duration;

use catga_host::{BoxFuture, timeout};

use super::Node;

const LOG_TARGET: &str = "catga_runtime::node::shutdown";

/// How long a stopping leader waits for its successor. A normal election is faster than that.
const LEADER_TRANSFER_WAIT: Duration = Duration::from_secs(5);

/// How long a stopping node waits for its aborted tasks. A task that blocks its thread ignores the abort.
const ABORT_WAIT: Duration = Duration::from_secs(5);

impl Node {
    /// Shuts down gracefully. Returns true if all calls and deliveries in flight completed. A second call
    /// returns at once. A node with exports first stops serving them, and gives their handlers `drain_wait`.
    ///
    /// 1. The node rejects new calls. Calls, sends and steps in flight and deliveries with `each = "cluster"` have
    ///    [`Limits::drain_wait`](crate::Limits::drain_wait) to complete; those subscribers then record their cursors.
    ///    These sends, steps and deliveries can still call the node, and its sagas in the first half of that time.
    ///    While it waits for sends, steps and deliveries, it still commits the commands of its peers.
    ///    Singletons are dropped at once, and the other leases are lost and released at the end of this step.
    /// 2. A leader transfers its leadership within 5 s.
    /// 3. Deliveries to subscribers with `each = "node"` have the rest of that time to complete. They can still call
    ///    the node. With sagas and a data directory, the last of them begin in step 1. Then the listener for peers
    ///    closes.
    /// 4. The node writes their cursors and the last checkpoints of its projections, and closes its tables, within
    ///    10 s each, and closes the journal.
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

    /// Ends the deliveries that may call a saga, while sagas still run.
    async fn stop_callers_of_sagas(&self) {
        let inner = &self.0;
        let context = &self.0.context;
        let until = context.host.now().saturating_add(context.limits.drain_wait / 2);
        inner.subscriptions.stop_owned().await;
        if inner.scheduler.catalog.sagas().next().is_some() {
            let stopped = inner.subscriptions.stop_durable_node_subscribers();
            // A slower delivery must not delay the transfer of the leadership.
            let left = until.saturating_sub(context.host.now());
            let _ = timeout(&*context.host, left, stopped).await;
        }
    }

    async fn drain_and_stop(&self) -> bool {
        let inner = &self.0;
        let mut has_answered = true;
        if let Some(server) = inner.applications.server.as_ref().filter(|_| self.is_running()) {
            has_answered =
                timeout(&*inner.context.host, inner.context.limits.drain_wait, server.drain())
                    .await
                    .is_ok();
        }
        if !inner.context.lifecycle.drain() {
            return true;
        }
        tracing::info!(target: LOG_TARGET, node = %inner.context.name, "draining");
        let until = inner.context.host.now().saturating_add(inner.context.limits.drain_wait);
        // Sends, steps and deliveries may need the admission of commands, so they end first.
        let idle = async {
            inner.scheduler.stop(self.stop_callers_of_sagas()).await;
            inner.commands.admission.idle().await;
        };
        let drained =
            timeout(&*inner.context.host, inner.context.limits.drain_wait, idle).await.is_ok();
        inner.context.lifecycle.leave();
        inner.leases.close().await;
        if let Some(peers) = &inner.commands.node.peers
            && timeout(&*inner.context.host, LEADER_TRANSFER_WAIT, peers.hand_over()).await.is_err()
        {
            tracing::warn!(target: LOG_TARGET, node = %inner.context.name, "leadership was not transferred within {LEADER_TRANSFER_WAIT:?}");
        }
        // Last, so that they get the latest events and a slow delivery delays nothing else.
        let left = until.saturating_sub(inner.context.host.now());
        let stopped = async {
            inner.subscriptions.stop_node_subscribers().await;
            inner.commands.admission.close().await;
        };
        let stopped = timeout(&*inner.context.host, left, stopped).await;
        drop(self.take_listener().await);
        let mut drained = has_answered && drained && stopped.is_ok();
        let tasks = std::mem::take(&mut *inner.tasks.lock());
        for task in &tasks {
            task.abort();
        }
        let ended = async {
            for task in tasks {
                task.await;
            }
        };
        if timeout(&*inner.context.host, ABORT_WAIT, ended).await.is_err() {
            tracing::error!(target: LOG_TARGET, node = %inner.context.name, "a subscriber or a fold blocks its thread: the node stops without it");
            drained = false;
        }
        let left = until.saturating_sub(inner.context.host.now());
        if let Some(server) = &inner.applications.server
            && !server.flush(&*inner.context.host, left).await
        {
            tracing::warn!(target: LOG_TARGET, node = %inner.context.name, "answers to other applications were not sent");
            drained = false;
        }
        inner.backups.erasures.finish().await;
        inner.subscriptions.finish(&inner.context.host).await;
        inner.projections.finish(&inner.context.host).await;
        inner.tables.close(&inner.context.host).await;
        inner.commands.node.supervisor.stop();
        inner.context.journal.shutdown().await;
        inner.context.lifecycle.stop();
        tracing::info!(target: LOG_TARGET, node = %inner.context.name, drained, "stopped");
        drained
    }
}
