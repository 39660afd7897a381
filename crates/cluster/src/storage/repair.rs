//! Repairs corrupt history segments with copies from other nodes.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, FaultCode};
use catga_host::{BoxFuture, Host, Task, timeout};
use catga_journal::{HistoryPart, HistorySegment, PieceOffset, Repairable};
use openraft::async_runtime::WatchReceiver;
use tokio::sync::oneshot;

use crate::transport::wire::{self, HistoryRequest};
use crate::{Options, Peers, Raft, Recipient, Topic};

/// How long to wait before retrying a segment that no peer could supply.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Repairs the history of a node, and serves parts of it to other nodes.
pub(crate) struct HistoryRepair {
    host: Arc<dyn Host>,
    history: Arc<dyn Repairable>,
    part_bytes: usize,
    timeout: Duration,
    scrub_interval: Duration,
    /// Set by `start`.
    raft: OnceLock<Raft>,
    /// The repair task; it stops when this is dropped.
    task: Mutex<Option<Task>>,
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
            part_bytes: options.snapshot_part_bytes.max(1),
            timeout: options.snapshot_timeout,
            scrub_interval: options.scrub_interval,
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
            peers,
            part_bytes: u32::try_from(self.part_bytes).unwrap_or(u32::MAX),
            timeout: self.timeout,
            scrub_interval: self.scrub_interval,
        };
        // On a thread of its own, since it waits for the disk.
        let task = self.host.spawn_behind("history-repair", Box::pin(run.run()));
        *self.task.lock().unwrap_or_else(PoisonError::into_inner) = Some(task);
    }

    pub(crate) fn stop(&self) {
        let task = self.task.lock().unwrap_or_else(PoisonError::into_inner).take();
        task.inspect(Task::abort);
    }

    /// Answers a request for a part of the history.
    pub(crate) fn serve(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let (answer, answered) = oneshot::channel();
        let (history, part_bytes) = (Arc::clone(&self.history), self.part_bytes);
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

impl Drop for HistoryRepair {
    fn drop(&mut self) {
        self.stop();
    }
}

struct RepairTask {
    host: Arc<dyn Host>,
    history: Arc<dyn Repairable>,
    raft: Raft,
    peers: Arc<dyn Peers>,
    part_bytes: u32,
    timeout: Duration,
    scrub_interval: Duration,
}

impl RepairTask {
    async fn run(self) {
        let mut scrubbed = 0;
        loop {
            let noticed = timeout(&*self.host, self.scrub_interval, self.history.noticed()).await;
            if noticed.is_err() {
                // Starts over after the last file.
                scrubbed = self.history.scrub(scrubbed).unwrap_or(0);
                continue;
            }
            self.repair_all().await;
        }
    }

    async fn repair_all(&self) {
        loop {
            for segment in self.history.damaged() {
                self.repair(&segment).await;
            }
            if self.history.damaged().is_empty() {
                return;
            }
            self.host.sleep(RETRY_AFTER).await;
        }
    }

    /// Requests the segment from one node after the other, until it is complete.
    async fn repair(&self, segment: &HistorySegment) {
        for peer in self.others() {
            match self.repair_from(&peer, segment).await {
                Ok(true) => return,
                Ok(false) => {
                    tracing::debug!(peer = %peer.address, ?segment, "the peer lacks the segment")
                }
                Err(fault) => {
                    let (peer, first) = (&peer.address, segment.first);
                    tracing::warn!(%peer, first, %fault, "cannot repair the history from this peer");
                }
            }
        }
    }

    /// True if the segment is repaired; false if `peer` does not have all of it.
    async fn repair_from(&self, peer: &Recipient, segment: &HistorySegment) -> Result<bool, Fault> {
        let Some(HistoryPart { length, bytes }) = self.ask(peer, segment, 0).await? else {
            return Ok(false);
        };
        let mut incoming = self.history.repair(segment, length)?;
        incoming.take(PieceOffset::default(), &bytes).await?;
        while let Some(at) = incoming.wanted() {
            let part = self.ask(peer, segment, at.offset).await?;
            // The peer may have installed a snapshot meanwhile.
            let Some(part) = part.filter(|part| part.length == length) else { return Ok(false) };
            if part.bytes.is_empty() {
                return Err(corrupt("the peer sent an empty part".to_owned()));
            }
            incoming.take(at, &part.bytes).await?;
        }
        Ok(true)
    }

    async fn ask(
        &self,
        peer: &Recipient,
        segment: &HistorySegment,
        offset: u64,
    ) -> Result<Option<HistoryPart>, Fault> {
        let ask = HistoryRequest { segment: *segment, offset, bytes: self.part_bytes };
        let request = vec![wire::encode_history_request(&ask)];
        let answer = self.peers.call(peer, Topic::Snapshot, request, self.timeout).await;
        let answer = answer.map_err(|error| corrupt(error.to_string()))?;
        wire::decode_history_response(answer).map_err(|error| corrupt(error.to_string()))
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

#[cold]
fn corrupt(why: String) -> Fault {
    Fault::new(FaultCode::HistoryDamaged, why)
}
