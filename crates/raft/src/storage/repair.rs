//! Repairs corrupt history segments with copies from other nodes.
//!
//! The journal reports a corrupt segment, and [`fetch`] requests it from the peers in parts. This node answers their
//! requests in the same way.
//!
//! Meanwhile projections and subscribers wait, and callers get `history-damaged`.

mod fetch;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{AbortOnDrop, BoxFuture, Host, timeout};
use catga_journal::Repairable;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::oneshot;

pub(crate) use self::fetch::SegmentFetcher;
use crate::wire::{self, HistoryRequest};
use crate::{Options, Peers, Raft, Recipient};

/// How long to wait before retrying a segment that no peer could supply.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// The longest time between two looks for corrupt segments. One that is noticed while a snapshot is installed is listed
/// only afterwards.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Repairs the history of a node, and serves parts of it to other nodes.
pub(crate) struct HistoryRepair {
    host: Arc<dyn Host>,
    history: Arc<dyn Repairable>,
    options: Options,
    /// Set by `start`.
    raft: OnceLock<Raft>,
    /// The repair task; it stops when this is dropped.
    task: Mutex<Option<AbortOnDrop>>,
}

impl HistoryRepair {
    pub(crate) fn new(
        host: &Arc<dyn Host>,
        history: Arc<dyn Repairable>,
        options: &Options,
    ) -> Arc<Self> {
        Arc::new(Self {
            host: Arc::clone(host),
            history,
            options: options.clone(),
            raft: OnceLock::new(),
            task: Mutex::default(),
        })
    }

    /// Starts to repair corrupt segments.
    pub(crate) fn start(&self, raft: &Raft, peers: Arc<dyn Peers>) {
        // `start` is called once.
        let _ = self.raft.set(raft.clone());
        let run = RepairTask {
            host: Arc::clone(&self.host),
            history: Arc::clone(&self.history),
            raft: raft.clone(),
            fetcher: SegmentFetcher::new(peers, &self.options),
        };
        // On a thread of its own, since it waits for the disk.
        let task = self.host.spawn_behind("history-repair", Box::pin(run.run()));
        *self.task.lock() = Some(AbortOnDrop(task));
    }

    pub(crate) fn stop(&self) {
        let task = self.task.lock().take();
        drop(task);
    }

    /// Answers a request for a part of the history.
    pub(crate) fn serve(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let (answer, answered) = oneshot::channel();
        let history = Arc::clone(&self.history);
        let part_bytes = self.options.snapshot_part_bytes.max(1);
        let raft = self.raft.get().cloned();
        let read = async move {
            let found = wire::decode_history_request(request).map_err(|error| error.to_string());
            let found = found.and_then(|HistoryRequest { segment, offset, bytes }| {
                let part = history.part(&segment, offset, part_bytes.min(bytes as usize));
                Ok((part.map_err(|fault| fault.to_string())?, segment.last))
            });
            if let Ok((None, last)) = &found
                && history.is_behind(*last)
                && let Some(raft) = raft
            {
                // The peer repeats its request. A stopped log makes no checkpoint.
                let _ = raft.trigger().snapshot().await;
            }
            // The caller may have been dropped.
            let _ = answer.send(found.map(|(found, _)| wire::encode_history_response(&found)));
        };
        drop(self.host.spawn_thread("history-read", Box::pin(read)));
        Box::pin(async move {
            answered.await.unwrap_or_else(|_| Err("reading the history was aborted".to_owned()))
        })
    }
}

struct RepairTask {
    host: Arc<dyn Host>,
    history: Arc<dyn Repairable>,
    raft: Raft,
    fetcher: SegmentFetcher,
}

impl RepairTask {
    async fn run(self) {
        loop {
            let _ = timeout(&*self.host, LOOK_INTERVAL, self.history.noticed()).await;
            self.repair_all().await;
        }
    }

    async fn repair_all(&self) {
        loop {
            for segment in self.history.damaged() {
                let begin = |length| self.history.repair(&segment, length);
                self.fetcher.fetch(&self.others(), &segment, &begin).await;
            }
            if self.history.damaged().is_empty() {
                return;
            }
            self.host.sleep(RETRY_AFTER).await;
        }
    }

    /// The other members, starting with the leader, which has the longest history.
    fn others(&self) -> Vec<Recipient> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader;
        let nodes = metrics.membership_config.membership().nodes();
        let mut others: Vec<_> = nodes
            .filter(|(id, _)| **id != metrics.id)
            .map(|(id, node)| Recipient { address: node.address.as_str().into(), id: Some(*id) })
            .collect();
        others.sort_by_key(|other| other.id != leader);
        others
    }
}
