//! Handles the peers' requests to the Raft log of this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::Fault;
use openraft::alias::EntryOf;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::VoteResponse;
use openraft::{AsyncRuntime, EntryPayload};
use tokio::sync::{mpsc, watch};
use tokio::task::unconstrained;

use crate::raft::early_election::{self, LeaderLostReport};
use crate::raft::election::{Election, SYNC_WAIT_MAX};
use crate::raft::lost_entries;
use crate::raft::network::WaitingPeers;
use crate::raft::read_index::ReadIndexer;
use crate::snapshots::ChunkedTransfer;
use crate::storage::repair::HistoryRepair;
use crate::wire::{self, AppendOutcome, LeaderLostResponse, MessageKind};
use crate::{LogId, NodeId, Peer, Peers, Raft, Rt, Serve, StorageContext, Topic, TypeConfig, Vote};

/// Handles the peers' requests to the Raft log.
#[derive(Clone)]
pub(crate) struct RaftRequestHandler(Arc<RaftRequestContext>);

/// The dependencies of the handler.
pub(crate) struct RaftRequestContext {
    pub(crate) raft: Raft,
    pub(crate) me: NodeId,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) snapshot_transfer: Arc<ChunkedTransfer>,
    pub(crate) storage: Arc<dyn StorageContext>,
    pub(crate) repair: Option<Arc<HistoryRepair>>,
    pub(crate) reads: ReadIndexer,
    pub(crate) election: Election,
    /// Reports of lost leaders, for the early election of this node.
    pub(crate) leader_reports: mpsc::Sender<LeaderLostReport>,
    pub(crate) waiting_peers: WaitingPeers,
    /// Set by each reader on this node, and taken by the next answer to entries.
    pub(crate) has_readers: AtomicBool,
    /// How long to delay the answer that the disk is full: the leader sends the entries again at
    /// once.
    pub(crate) full_disk_delay: Duration,
    /// Receives the reason why this node cannot stay in its cluster.
    pub(crate) rejected: watch::Sender<Option<Fault>>,
}

impl RaftRequestHandler {
    pub(crate) fn new(context: RaftRequestContext) -> Self {
        Self(Arc::new(context))
    }

    /// Notes that `peer` may wait for a commit, since it has sent a request to the application.
    pub(crate) fn note_waiting(&self, peer: NodeId) {
        self.0.waiting_peers.add(peer);
    }

    /// See [`Log::note_reader`](catga_journal::Log::note_reader).
    pub(crate) fn note_reader(&self) {
        // Most calls only read, so that cores do not contend for the flag.
        if !self.0.has_readers.load(Ordering::Relaxed) {
            self.0.has_readers.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn rejected(&self) -> watch::Sender<Option<Fault>> {
        self.0.rejected.clone()
    }
}

impl Serve for RaftRequestHandler {
    fn serve(
        &self,
        from: &Peer,
        topic: Topic,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        let context = Arc::clone(&self.0);
        let from = from.id;
        let serving = Box::pin(async move {
            let kind = MessageKind::of(&request)?;
            match (topic, kind) {
                (Topic::Append | Topic::Raft, MessageKind::Append) => {
                    context.append(from, topic, request).await
                }
                (Topic::Raft, MessageKind::Vote | MessageKind::PreVote) => {
                    context.vote(from, kind, request).await
                }
                (Topic::Raft, MessageKind::Transfer) => context.transfer(from, request).await,
                (Topic::EarlyElection, MessageKind::LeaderLost) => {
                    context.leader_lost(from, request).await
                }
                (Topic::Log, MessageKind::ReadIndex) => {
                    context.waiting_peers.add(from);
                    context.read_index(from, request).await
                }
                (Topic::Snapshot, MessageKind::SnapshotOffer | MessageKind::SnapshotChunk) => {
                    context.snapshot(from, kind, request).await
                }
                (Topic::Snapshot, MessageKind::HistoryRequest) => match &context.repair {
                    Some(repair) => repair.serve(request).await,
                    None => Err("this node has no history on disk".to_owned()),
                },
                (topic, kind) => Err(format!("{kind} does not belong to the topic {topic:?}")),
            }
        });
        if topic == Topic::Append && !Failpoint::AppendOvertakes.is_active() {
            begin(serving)
        } else {
            serving
        }
    }
}

/// Polls `serving` once, which puts an append into Raft's queue. The leader pipelines appends, and
/// the transport keeps their order only up to the call of `serve`.
fn begin(
    serving: BoxFuture<'static, Result<Bytes, String>>,
) -> BoxFuture<'static, Result<Bytes, String>> {
    // Unconstrained, since the calling task may have used up its budget.
    let mut serving = Box::pin(unconstrained(serving));
    match serving.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => Box::pin(std::future::ready(answer)),
        Poll::Pending => serving,
    }
}

impl RaftRequestContext {
    /// Must not wait before it has passed the request to Raft; see [`begin`].
    async fn append(&self, from: NodeId, topic: Topic, request: Bytes) -> Result<Bytes, String> {
        let mut request = wire::decode_append(request)?;
        check_sender(from, &request.vote)?;
        let ids = request.entries.iter().map(|entry| entry.log_id);
        self.check_leader(&request.vote, request.prev_log_id.into_iter().chain(ids))?;
        // The remaining space is reserved for elections. The leader's vote and commit index are still accepted.
        let is_full = self.storage.is_full() && self.adds_payload(&request.entries);
        if is_full {
            request.entries.clear();
        }
        let answer = self.raft.append_entries(request).await.map_err(stopped)?;
        // The answer to a heartbeat needs no sync. But a leader must notice if it has no quorum that can store entries.
        if topic == Topic::Raft && answer.is_ok() && self.storage.busy_time() >= SYNC_WAIT_MAX / 2 {
            return Err("the disk of this node is stalled".to_owned());
        }
        if is_full && answer.is_ok() {
            Rt::sleep(self.full_disk_delay).await;
            return Ok(wire::encode_append_response(&AppendOutcome::DiskFull));
        }
        // A heartbeat must not take the flag, since the leader reads it only in answers to entries.
        let has_readers = topic == Topic::Raft || self.has_readers.swap(false, Ordering::Relaxed);
        Ok(wire::encode_append_response(&AppendOutcome::of(answer, has_readers)))
    }

    /// Stops this node if `ids` show that the log of `leader` lacks an entry that this node knows as committed.
    fn check_leader(&self, leader: &Vote, ids: impl Iterator<Item = LogId>) -> Result<(), String> {
        lost_entries::check_leader(&self.raft, self.storage.committed(), leader, ids).map_err(
            |fault| {
                let why = fault.to_string();
                self.rejected.send_replace(Some(fault));
                why
            },
        )
    }

    /// False if this node has all `entries` except blank ones. A new leader serves no reads until its blank entry is
    /// committed, and sends earlier entries with it while it searches for the end of this node's log.
    fn adds_payload(&self, entries: &[EntryOf<TypeConfig>]) -> bool {
        let last = self.raft.data_metrics().borrow_watched().last_log;
        // Ids are ordered by their term first, so an entry of an older term may be lower and still be new.
        let is_new = |id: LogId| last.is_none_or(|last| id > last || id.index > last.index);
        let mut new = entries.iter().filter(|entry| is_new(entry.log_id));
        new.any(|entry| !matches!(entry.payload, EntryPayload::Blank))
    }

    async fn vote(&self, from: NodeId, kind: MessageKind, request: Bytes) -> Result<Bytes, String> {
        let pre = kind == MessageKind::PreVote;
        let read = if pre { wire::decode_pre_vote } else { wire::decode_vote };
        let mut request = read(request)?;
        check_sender(from, &request.vote)?;
        if let Some(leader) = &mut request.leadership_transfer_from {
            // Ends the lease of whichever leader this node follows. No read relies on that lease.
            let stored = self.raft.server_metrics().borrow_watched().vote;
            *leader = self.election.vote().unwrap_or(stored);
        }
        let answer = if !pre {
            self.raft.vote(request).await.map_err(stopped)?
        } else if self.election.is_campaigning() {
            // Rejects the pre-vote, with a vote that changes nothing.
            VoteResponse::new(Vote::new(0, from), None, false)
        } else {
            self.raft.pre_vote(request).await.map_err(stopped)?
        };
        if !pre && answer.vote_granted {
            self.election.granted();
        }
        Ok(wire::encode_vote_response(&answer))
    }

    async fn transfer(&self, from: NodeId, request: Bytes) -> Result<Bytes, String> {
        let request = wire::decode_transfer(request)?;
        let leader = request.from_leader().leader_id.node_id;
        // A leader may transfer its leadership. Another node may do so only if this node has lost
        // the leader too.
        if from != leader
            && !early_election::has_lost(&self.raft, &*self.peers, request.from_leader())
        {
            return Err(format!(
                "node {from} cannot transfer the leadership of node {leader}, which is still \
                 reachable"
            ));
        }
        let answer = self.raft.handle_transfer_leader(request).await.map_err(stopped)?;
        Ok(wire::encode_transfer_response(&answer))
    }

    async fn leader_lost(&self, from: NodeId, request: Bytes) -> Result<Bytes, String> {
        let request = wire::decode_leader_lost(request)?;
        // A dropped report is repeated soon.
        let _ = self.leader_reports.try_send(LeaderLostReport { from, lost: request });
        let lost = early_election::has_lost(&self.raft, &*self.peers, &request.vote);
        // Read only after the link was seen down: by then all entries that the leader sent have
        // arrived.
        let last = if lost {
            early_election::last_log_id(&self.raft).await.map_err(stopped)?
        } else {
            None
        };
        Ok(wire::encode_leader_lost_response(&LeaderLostResponse { lost, last }))
    }

    async fn read_index(&self, from: NodeId, request: Bytes) -> Result<Bytes, String> {
        let request = wire::decode_read_index(request)?;
        let requested = request.leader;
        if requested.leader_id.node_id != self.me {
            return Err(format!(
                "this is node {}, and the leader {requested} was requested",
                self.me
            ));
        }
        if request.confirms_leader
            && let Some(log_id) = self.reads.confirmed_by(from, requested).await
        {
            return Ok(wire::encode_read_index_response(&requested, &log_id));
        }
        let confirmed = self.reads.confirm().await;
        let read = confirmed.map_err(|fault| fault.to_string())?;
        Ok(wire::encode_read_index_response(&read.leader, &read.log_id))
    }

    async fn snapshot(
        &self,
        from: NodeId,
        kind: MessageKind,
        request: Bytes,
    ) -> Result<Bytes, String> {
        if kind == MessageKind::SnapshotOffer {
            let offer = wire::decode_snapshot_offer(request.clone())?;
            // The transfer rejects an offer in the name of another node.
            if offer.vote.leader_id.node_id == from {
                let ids = offer.term_bounds.iter().copied().chain(offer.meta.last_log_id);
                self.check_leader(&offer.vote, ids)?;
            }
        }
        let own_vote = self.raft.server_metrics().borrow_watched().vote;
        self.snapshot_transfer.receive(from, own_vote, request, &self.raft).await
    }
}

/// Rejects a vote in the name of another node.
fn check_sender(from: NodeId, vote: &Vote) -> Result<(), String> {
    match vote.leader_id.node_id {
        node if node == from => Ok(()),
        node => Err(format!("node {from} sent a vote in the name of node {node}")),
    }
}

fn stopped(error: impl std::fmt::Display) -> String {
    format!("the log has stopped: {error}")
}
