use std::sync::Arc;
use std::time::Duration;

use catga_core::Position;
use catga_host::{Task, timeout};
use catga_runtime::Node;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Limits how often a live query runs.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// How often the live queries of a node with imports run although its own journal has not changed.
const REMOTE_INTERVAL: Duration = Duration::from_secs(1);

/// Notifies the live queries of a server when the journal, a projection or a table has advanced.
///
/// It does not track which views a query reads: a handler may read them through other services, tasks or the history,
/// and a missed one would leave a client with an old reply forever. For the same reason it notifies all queries each
/// [`REMOTE_INTERVAL`] if the node has imports. Any handler may then ask another shard or application, whose changes
/// this node does not see.
pub(crate) struct ChangeNotifier {
    node: Node,
    /// The sum of all offsets and of the elapsed remote intervals, which grows with each change.
    progress: watch::Sender<u64>,
    sampler: Mutex<Task>,
}

impl ChangeNotifier {
    pub(crate) fn start(node: &Node) -> Arc<Self> {
        let progress = watch::Sender::new(0);
        // The task is aborted with the routes.
        let sampler =
            node.host().spawn("live changes", Box::pin(sample(node.clone(), progress.clone())));
        Arc::new(Self { node: node.clone(), progress, sampler: Mutex::new(sampler) })
    }

    /// Subscribes to changes. The receiver sees every change that a query run after this call could miss.
    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.progress.subscribe()
    }

    /// Waits a bounded time until all views reach `seen`. A query itself waits only for the views of its own service.
    pub(crate) async fn reach(&self, seen: Position) {
        let (node, mut changes) = (&self.node, self.subscribe());
        let is_behind = || {
            let views = node.projections().into_iter().filter(|view| view.quarantined.is_none());
            let mut positions = views.map(|view| view.position).chain([node.position()]);
            positions.any(|at| at.incarnation == seen.incarnation && at.offset < seen.offset)
        };
        let reached = async { while is_behind() && changes.changed().await.is_ok() {} };
        let _ = timeout(&**node.host(), node.limits().visible_wait, reached).await;
    }
}

impl Drop for ChangeNotifier {
    fn drop(&mut self) {
        self.sampler.get_mut().abort();
    }
}

async fn sample(node: Node, progress: watch::Sender<u64>) {
    let has_imports = node.exports().has_imports();
    while node.is_running() {
        node.host().sleep(SAMPLE_INTERVAL).await;
        if progress.receiver_count() > 0 {
            let views = node.projections().into_iter();
            let views =
                views.map(|view| view.position.offset.0 + u64::from(view.quarantined.is_some()));
            let mut sum = views.fold(node.position().offset.0, u64::wrapping_add);
            if has_imports {
                let intervals = node.host().now().as_millis() / REMOTE_INTERVAL.as_millis();
                sum = sum.wrapping_add(intervals as u64);
            }
            progress.send_if_modified(|last| std::mem::replace(last, sum) != sum);
        }
    }
    // The queries run once more, and report that the node has stopped.
    progress.send_modify(|_| ());
}
