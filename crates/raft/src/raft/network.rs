//! openraft's network: sends its requests to the peers through [`Peers`], and checks their answers before openraft sees
//! them. Appends go through a [`pipeline`], under load in [`bulk`]. Requests for [`votes`] wait for slow disks.

mod append_timeout;
mod bulk;
mod commit_notice;
mod heartbeats;
mod load;
mod own_log;
mod pipeline;
mod prompt_peers;
mod votes;
mod waiting_peers;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_journal::{LogSnapshot, PeerError};
use futures_util::stream::{BoxStream, Stream};
use openraft::async_runtime::Select2;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, SnapshotResponse,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AsyncRuntime, OptionalSend};

use self::append_timeout::AppendTimeout;
pub(crate) use self::own_log::OwnLog;
use self::pipeline::StreamAnswer;
pub(crate) use self::prompt_peers::PromptPeers;
pub(crate) use self::waiting_peers::WaitingPeers;
use crate::raft::election::Election;
use crate::raft::lost_entries::FollowerAck;
use crate::raft::runtime::Now;
use crate::snapshots::{ChunkedTransfer, SnapshotSendError};
use crate::storage::full_peers::PeersWithoutSpace;
use crate::wire::{self, AppendOutcome, WireError};
use crate::{
    LogId, Node, NodeId, Peers, Recipient, Rt, Snapshot, StorageContext, Topic, TypeConfig, Vote,
};

/// Creates the clients of one node for its peers.
#[derive(Clone)]
pub(crate) struct PeerNetwork {
    pub(crate) me: NodeId,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) snapshot_transfer: Arc<ChunkedTransfer>,
    pub(crate) storage: Arc<dyn StorageContext>,
    /// The minimum time that a peer gets to flush entries before they are sent again.
    pub(crate) append_timeout: Duration,
    pub(crate) lease: Duration,
    pub(crate) full_peers: PeersWithoutSpace,
    pub(crate) own_log: OwnLog,
    pub(crate) waiting_peers: WaitingPeers,
    /// With the last entry that each has stored.
    pub(crate) prompt_for_entries: PromptPeers<Option<LogId>>,
    /// With the time at which each has last answered a heartbeat.
    pub(crate) prompt_for_reads: PromptPeers<Now>,
    pub(crate) is_always_bulk: bool,
    pub(crate) election: Election,
}

impl PeerNetwork {
    fn client(&self, to: NodeId, node: &Node, append_topic: Topic) -> PeerClient {
        PeerClient {
            network: self.clone(),
            id: to,
            to: Recipient { address: node.address.as_str().into(), id: Some(to) },
            append_topic,
            append_timeout: AppendTimeout::new(self.append_timeout),
            acknowledged: FollowerAck::default(),
            rests_until: None,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerNetwork {
    type Network = PeerClient;

    async fn new_client(&mut self, to: NodeId, node: &Node) -> PeerClient {
        self.client(to, node, Topic::Append)
    }

    /// Heartbeats must not wait behind entries.
    async fn new_heartbeat_client(&mut self, to: NodeId, node: &Node) -> PeerClient {
        self.client(to, node, Topic::Raft)
    }
}

/// Sends openraft's requests to one peer.
pub(crate) struct PeerClient {
    network: PeerNetwork,
    id: NodeId,
    to: Recipient,
    /// The topic of appends: entries and heartbeats use different ones.
    append_topic: Topic,
    append_timeout: AppendTimeout,
    acknowledged: FollowerAck,
    /// When the next of the [`heartbeats`] may be sent.
    rests_until: Option<Now>,
}

impl PeerClient {
    fn report_lost_entries(&self) {
        catga_journal::observed::entries_lost();
        tracing::error!(
            member = %self.to.address,
            "a member has lost entries that it acknowledged: its data was restored from a copy, or its disk does \
             not sync. The leader replicates them again"
        );
    }

    /// Sends an append. Appends are sent in call order.
    fn send_append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        timeout: Duration,
    ) -> PendingOutcome {
        let pieces = match wire::encode_append(request) {
            Ok(pieces) => pieces,
            Err(error) => return Box::pin(ready(Err(invalid_answer(&error)))),
        };
        let nodes = (self.network.me, self.id);
        let call = self.network.peers.call(&self.to, self.append_topic, pieces, timeout);
        if Failpoint::AckBeforeQuorum.is_active() && !request.entries.is_empty() {
            // Treats sent entries as acknowledged.
            drop(Rt::spawn(call));
            return Box::pin(ready(Ok(AppendOutcome::Stored { has_readers: true })));
        }
        Box::pin(async move {
            let failed = |error| rpc_error(RPCTypes::AppendEntries, nodes, timeout, error);
            let answer = call.await.map_err(failed)?;
            wire::decode_append_response(answer).map_err(|error| invalid_answer(&error))
        })
    }

    /// Checks an outcome and converts it to openraft's response. Outcomes must be passed in the
    /// order of their appends.
    fn check_outcome(
        &mut self,
        sent: &SentAppend,
        outcome: AppendOutcome,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        // A heartbeat names the last entry that the peer has acknowledged.
        let is_heartbeat = self.append_topic == Topic::Raft;
        if self.acknowledged.is_contradicted_by(&outcome, sent.vote, (sent.prev, sent.last))
            || (is_heartbeat && matches!(outcome, AppendOutcome::Conflict { .. }))
        {
            self.report_lost_entries();
        }
        match outcome {
            AppendOutcome::Stored { .. } => {
                if sent.has_entries() {
                    self.network.full_peers.remove(self.id);
                }
                Ok(Ok(sent.last))
            }
            AppendOutcome::Conflict { hint } => {
                let why = "the peer reports a conflict before the first entry";
                let log_id = sent.prev.ok_or_else(|| Unreachable::from_string(why))?;
                let hint = (!hint.is_empty()).then(|| ConflictHint::new(hint));
                Ok(Err(AppendError::Conflict { log_id, hint }))
            }
            AppendOutcome::HigherVote(vote) => Ok(Err(AppendError::HigherVote(vote))),
            AppendOutcome::DiskFull => {
                self.network.full_peers.add(self.id);
                Err(Unreachable::from_string("the disk of the peer is full").into())
            }
        }
    }

    async fn call<T>(
        &self,
        action: RPCTypes,
        topic: Topic,
        request: Vec<Bytes>,
        timeout: Duration,
        read: fn(Bytes) -> Result<T, WireError>,
    ) -> Result<T, RPCError<TypeConfig>> {
        let answer = self.network.peers.call(&self.to, topic, request, timeout).await;
        let answer = answer
            .map_err(|error| rpc_error(action, (self.network.me, self.id), timeout, error))?;
        read(answer).map_err(|error| invalid_answer(&error))
    }

    /// The timeout of an append. openraft proposes one heartbeat interval, which is too short for a distant peer and
    /// for a slow disk.
    fn append_timeout(&self) -> Duration {
        match self.append_topic {
            // A later answer would not renew the lease, and the next heartbeat waits for this one.
            Topic::Raft => self.network.lease,
            _ => self.append_timeout.get(),
        }
    }
}

/// The outcome of an append that was sent.
type PendingOutcome = BoxFuture<'static, Result<AppendOutcome, RPCError<TypeConfig>>>;

/// The vote and the log range of an append, kept to check its answer.
struct SentAppend {
    vote: Vote,
    prev: Option<LogId>,
    /// Equal to `prev` without entries.
    last: Option<LogId>,
}

impl SentAppend {
    fn of(request: &AppendEntriesRequest<TypeConfig>) -> Self {
        let prev = request.prev_log_id;
        let last = request.entries.last().map(|last| last.log_id).or(prev);
        Self { vote: request.vote, prev, last }
    }

    fn has_entries(&self) -> bool {
        self.last != self.prev
    }
}

fn rpc_error(
    action: RPCTypes,
    (id, target): (NodeId, NodeId),
    timeout: Duration,
    error: PeerError,
) -> RPCError<TypeConfig> {
    match error {
        // openraft waits longer after `Unreachable`: the peer is down or rejected the request.
        PeerError::NotSent(why) => Unreachable::from_string(why).into(),
        PeerError::Unknown(why) => NetworkError::from_string(why).into(),
        PeerError::TimedOut => Timeout { action, id, target, timeout }.into(),
    }
}

/// `Unreachable`, since a peer that sends an invalid answer will probably do so again.
fn invalid_answer(error: &WireError) -> RPCError<TypeConfig> {
    Unreachable::new(error).into()
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = LogSnapshot;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let outcome = self.send_append(&request, self.append_timeout()).await?;
        self.check_outcome(&SentAppend::of(&request), outcome)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, StreamAnswer>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let answers = if self.append_topic == Topic::Raft {
            heartbeats::answers(self, requests)
        } else {
            pipeline::answers(self, requests)
        };
        Box::pin(ready(Ok(answers)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(request, option.hard_ttl()).await
    }

    /// openraft's default implementation grants every pre-vote.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        if self.network.election.is_campaigning() {
            // A pre-vote that is not granted, with a vote that changes nothing.
            return Ok(VoteResponse::new(Vote::new(0, self.network.me), None, false));
        }
        let pieces = vec![wire::encode_pre_vote(&request)];
        let within = option.hard_ttl();
        self.call(RPCTypes::Vote, Topic::Raft, pieces, within, wire::decode_vote_response).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let peers = Arc::clone(&self.network.peers);
        let within = option.hard_ttl();
        let bounds = self.network.storage.term_bounds();
        let transfer = &self.network.snapshot_transfer;
        let send = transfer.send(peers, self.to.clone(), vote, snapshot, bounds, within);
        match Rt::select2(cancel, send).await {
            Select2::First(closed) => Err(closed.into()),
            Select2::Second(Ok(vote)) => Ok(SnapshotResponse::new(vote)),
            Select2::Second(Err(SnapshotSendError::Call(error))) => {
                Err(rpc_error(RPCTypes::InstallSnapshot, (self.network.me, self.id), within, error)
                    .into())
            }
            Select2::Second(Err(error)) => Err(Unreachable::new(&error).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        // The successor needs all entries.
        self.network.waiting_peers.add_all();
        let pieces = vec![wire::encode_transfer(&request)];
        let within = option.hard_ttl();
        let read = wire::decode_transfer_response;
        self.call(RPCTypes::TransferLeader, Topic::Raft, pieces, within, read).await
    }
}
