//! What the clients of the peers need to know of this node's own log.

use std::future::pending;
use std::sync::{Arc, OnceLock};

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};

use crate::{LogId, Membership, Raft, Receiver, TypeConfig};

/// Watches the log of this node. Set late, since Raft is created after its network.
#[derive(Clone, Default)]
pub(crate) struct OwnLog(Arc<OnceLock<Metrics>>);

struct Metrics {
    data: Receiver<RaftDataMetrics<TypeConfig>>,
    server: Receiver<RaftServerMetrics<TypeConfig>>,
}

impl OwnLog {
    pub(crate) fn watch(&self, raft: &Raft) {
        self.0.get_or_init(|| Metrics { data: raft.data_metrics(), server: raft.server_metrics() });
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.0.get()?.data.borrow_watched().last_log
    }

    pub(super) fn local_committed(&self) -> Option<LogId> {
        self.0.get()?.data.borrow_watched().local_committed
    }

    pub(super) fn members(&self) -> Option<Arc<Membership>> {
        Some(Arc::clone(&self.0.get()?.server.borrow_watched().membership_config))
    }

    /// Waits until the log has an entry after `last`.
    pub(super) async fn grown_beyond(&self, last: Option<LogId>) {
        let Some(metrics) = self.0.get() else { return pending().await };
        let mut data = metrics.data.clone();
        while data.borrow_and_update().last_log <= last {
            if data.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}
