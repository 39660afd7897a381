use std::sync::Arc;
use std::time::Duration;

use openraft::errors::RaftError;
use openraft::storage::RaftLogStorage;
use openraft::{AsyncRuntime, Config, ConfigError};
use tokio::sync::mpsc;

use crate::raft::early_election;
use crate::raft::election::{Election, ObservedVotes};
use crate::raft::network::{OwnLog, PeerNetwork, PromptPeers, WaitingPeers};
use crate::raft::quorum::QuorumMonitor;
use crate::raft::read_index::ReadIndexer;
use crate::raft::serve::{RaftRequestContext, RaftRequestHandler};
use crate::raft::server_changes;
use crate::snapshots::ChunkedTransfer;
use crate::storage::full_peers::PeersWithoutSpace;
use crate::storage::repair::HistoryRepair;
use crate::{Options, Peers, Raft, Rt, StateMachine, StorageContext, Tasks, TypeConfig};

/// A running Raft node and the tasks beside it.
pub(crate) struct RunningRaft {
    pub(crate) raft: Raft,
    pub(crate) reads: ReadIndexer,
    pub(crate) quorum: QuorumMonitor,
    pub(crate) election: Election,
    pub(crate) serve: RaftRequestHandler,
    pub(crate) full_peers: PeersWithoutSpace,
}

/// The minimum lifetime of a follower's report of a full disk. The report is repeated once a second.
const FULL_PEER_TTL_MIN: Duration = Duration::from_secs(3);

/// Starts Raft and the tasks beside it on the current thread.
pub(crate) async fn start<S: RaftLogStorage<TypeConfig>>(
    config: Arc<Config>,
    options: Options,
    peers: Arc<dyn Peers>,
    log: S,
    machine: StateMachine,
    (snapshot_transfer, repair): (Arc<ChunkedTransfer>, Option<Arc<HistoryRepair>>),
    storage: Arc<dyn StorageContext>,
) -> Result<RunningRaft, RaftError<TypeConfig, ConfigError>> {
    let me = options.id;
    // Longer than the interval at which a follower with a full disk rejects appends.
    let full_peers = PeersWithoutSpace::new((2 * options.election_timeout).max(FULL_PEER_TTL_MIN));
    let own_log = OwnLog::default();
    let election = Election::new(me);
    let waiting_peers = WaitingPeers::default();
    let network = PeerNetwork {
        me,
        peers: Arc::clone(&peers),
        snapshot_transfer: Arc::clone(&snapshot_transfer),
        storage: Arc::clone(&storage),
        append_timeout: options.election_timeout,
        lease: options.lease(),
        full_peers: full_peers.clone(),
        own_log: own_log.clone(),
        waiting_peers: waiting_peers.clone(),
        prompt_for_entries: PromptPeers::new(),
        prompt_for_reads: PromptPeers::new(),
        is_always_bulk: options.is_always_bulk,
        election: election.clone(),
    };
    let log = ObservedVotes { log, election: election.clone() };
    let raft = Raft::new(me, config, network, log, machine).await?;
    server_changes::start(&raft);
    own_log.watch(&raft);
    let reads = ReadIndexer::start(
        raft.clone(),
        &options,
        Arc::clone(&peers),
        Arc::clone(&storage),
        election.clone(),
    );
    let quorum = QuorumMonitor::start(
        raft.clone(),
        reads.clone(),
        election.clone(),
        options.election_timeout,
    );
    let (leader_reports, reports) = mpsc::channel(early_election::REPORTS_MAX);
    let watched = raft.clone();
    let timeout = options.election_timeout;
    drop(Rt::spawn(early_election::watch(watched, me, Arc::clone(&peers), reports, timeout)));
    if let Some(repair) = &repair {
        repair.start(&raft, Arc::clone(&peers));
    }
    let serve = RaftRequestHandler::new(RaftRequestContext {
        raft: raft.clone(),
        me,
        peers,
        snapshot_transfer,
        storage,
        repair,
        reads: reads.clone(),
        election: election.clone(),
        leader_reports,
        waiting_peers,
        has_readers: false.into(),
        rejected: tokio::sync::watch::Sender::default(),
        full_disk_delay: options.election_timeout / 2,
    });
    Ok(RunningRaft { raft, reads, quorum, election, serve, full_peers })
}

/// Aborts the tasks and the snapshot transfers of a node when dropped.
pub(crate) struct RaftStopGuard(pub(crate) Tasks, pub(crate) Arc<ChunkedTransfer>);

impl Drop for RaftStopGuard {
    fn drop(&mut self) {
        self.0.abort();
        self.1.stop();
    }
}
