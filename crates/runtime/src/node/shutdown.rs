//! Shuts a node down: takes its parts through each [`Phase`], and does the steps between the phases.

use std::time::Duration;

use catga_host::timeout;

use super::{Node, parts};
use crate::base::part::{Phase, Shutdown};

/// How long a stopping node waits for its aborted tasks. A task that blocks its thread ignores the abort.
const ABORT_WAIT: Duration = Duration::from_secs(5);

/// Implements [`Node::shutdown`].
pub(super) async fn drain_and_stop(node: &Node) -> bool {
    let context = &*node.0.context;
    let mut shutdown = Shutdown::new(context);
    // The exports stop while the node still accepts calls, since their handlers may call the node.
    if node.is_running() {
        stop_parts(node, Phase::StopExports, &shutdown).await;
    }
    // Only the first of several calls carries out the shutdown.
    if !context.lifecycle.drain() {
        return true;
    }
    tracing::info!(node = %context.name, "draining");
    shutdown.restart_wait();
    let shutdown = &shutdown;

    // Finish the jobs, steps and deliveries before the commands, since they may still send commands themselves.
    let idle = async {
        let deliveries = stop_parts(node, Phase::FinishDeliveries, shutdown);
        node.0.scheduling.scheduler.stop(deliveries).await;
        stop_parts(node, Phase::FinishCommands, shutdown).await;
    };
    if timeout(&*context.host, context.limits.drain_wait, idle).await.is_err() {
        shutdown.note_incomplete();
    }
    context.lifecycle.leave();
    stop_parts(node, Phase::Release, shutdown).await;

    // The subscribers with `each = "node"` end last, so that they get the latest events and a slow delivery delays
    // nothing else.
    let stopped = async {
        stop_parts(node, Phase::FinishNodeDeliveries, shutdown).await;
        stop_parts(node, Phase::CloseAdmission, shutdown).await;
    };
    if timeout(&*context.host, shutdown.time_left(), stopped).await.is_err() {
        shutdown.note_incomplete();
    }
    // The views still run, since the backup may need copies of them.
    Box::pin(node.0.backups.make_last()).await;
    drop(node.take_listener().await);
    abort_tasks(node, shutdown).await;

    // Write the cursors and views only now that the tasks have ended, so that nothing changes them meanwhile.
    stop_parts(node, Phase::Flush, shutdown).await;
    stop_parts(node, Phase::Close, shutdown).await;
    context.journal.shutdown().await;
    context.lifecycle.stop();

    let drained = shutdown.is_complete();
    tracing::info!(node = %context.name, drained, "stopped");
    drained
}

/// Takes the parts through `phase`, one after the other.
async fn stop_parts(node: &Node, phase: Phase, shutdown: &Shutdown<'_>) {
    for part in parts::of(node) {
        if let Some(stopping) = part.stop(phase, shutdown) {
            stopping.await;
        }
    }
}

/// Aborts the background tasks, and waits a bounded time until they have ended.
async fn abort_tasks(node: &Node, shutdown: &Shutdown<'_>) {
    let context = shutdown.node;
    let tasks = std::mem::take(&mut *node.0.tasks.lock());
    for task in &tasks {
        task.abort();
    }
    let ended = async {
        for task in tasks {
            task.await;
        }
    };
    if timeout(&*context.host, ABORT_WAIT, ended).await.is_err() {
        tracing::error!(node = %context.name, "a subscriber or a fold blocks its thread: the node stops without it");
        shutdown.note_incomplete();
    }
}
