//! [`RaftLog`] opens, runs and stops the Raft log of a node, and implements [`Log`] on it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host};
use catga_journal::{
    AppendError, AppendRejection, Applier, Guarantees, Leadership, Log, LogIndex, Role, Survives,
};
use catga_vocabulary::Fault;
use openraft::async_runtime::{Instant, Select2, Select3, WatchReceiver};
use openraft::errors::{Fatal, InitializeError, RaftError};
use openraft::storage::RaftLogStorage;
use openraft::{AsyncRuntime, ConfigError, ServerState};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot, watch};

use super::batch::log_index;
use super::config::raft_config;
use super::election::{Election, SYNC_WAIT_MAX};
use super::errors::{self, AttemptError, stopped};
use super::leader_retry::retry_with_lease;
use super::leadership::{LeadershipLoss, leadership};
use super::leadership_transfer::{LeadershipTransfer, TransferOutcome};
use super::quorum::QuorumMonitor;
use super::read_index::ReadIndexer;
use super::runtime::Now;
use super::serve::RaftRequestHandler;
use super::server_changes::server_changes;
use super::start::{RaftStopGuard, RunningRaft, start};
use crate::snapshots::ChunkedTransfer;
use crate::storage::disk_space::DiskSpace;
use crate::storage::repair::HistoryRepair;
use crate::storage::trim::LogTrimmer;
use crate::{
    Entry, Node, NodeId, Options, Peers, Raft, Rt, Serve, StateMachine, Store, Tasks, TypeConfig,
};

/// Appends are serial if neither a sync nor the round trip to a majority takes longer than this.
const QUICK_MAX: Duration = Duration::from_millis(1);

/// The Raft log on one node of the cluster.
///
/// Dropping it aborts its tasks, as a crash would; [`Log::shutdown`] stops them in order.
pub struct RaftLog {
    pub(crate) raft: Raft,
    reads: ReadIndexer,
    pub(crate) quorum: QuorumMonitor,
    election: Election,
    trimmer: LogTrimmer,
    pub(crate) serve: RaftRequestHandler,
    pub(crate) peers: Arc<dyn Peers>,
    tasks: Tasks,
    snapshot_transfer: Arc<ChunkedTransfer>,
    repair: Option<Arc<HistoryRepair>>,
    pub(crate) options: Options,
    /// One permit for each pending append. Further appends are rejected, so that a leader without a
    /// quorum does not accumulate entries.
    permits: Semaphore,
    stopped: AtomicBool,
    disk_space: DiskSpace,
    /// Why this node cannot stay in its cluster, if there is a reason.
    pub(crate) rejected: watch::Sender<Option<Fault>>,
    /// Keeps the Raft thread running until dropped.
    thread: Mutex<Option<oneshot::Sender<()>>>,
}

/// Why a log was not opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The options contradict each other.
    #[error("cannot open the Raft log: the options are inconsistent")]
    Options(#[source] ConfigError),
    /// The stored state cannot be read or is inconsistent.
    #[error("cannot open the Raft log from its stored state: {0}")]
    Stored(Fatal<TypeConfig>),
    /// The Raft thread was not started, or ended early.
    #[error("cannot open the Raft log: its thread did not start or ended early")]
    Thread,
}

/// The progress of a node's log, as entry indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogProgress {
    /// The last entry.
    pub last: Option<u64>,
    /// The last applied entry.
    pub applied: Option<u64>,
    /// The last entry in the newest snapshot.
    pub snapshot: Option<u64>,
    /// The last purged entry.
    pub purged: Option<u64>,
}

impl RaftLog {
    /// Starts node `options.id` from the state in `store`.
    ///
    /// Raft runs on one thread, shared only with the transport. It delivers to `applier` the
    /// entries that the applier lacks. It reaches the other nodes through `peers`, and their
    /// requests go to [`serve`](Self::serve). A new node waits until it is added to a cluster, or
    /// until [`initialize`](Self::initialize).
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open<S: RaftLogStorage<TypeConfig>>(
        host: &Arc<dyn Host>,
        options: Options,
        store: Store<S>,
        peers: Arc<dyn Peers>,
        applier: Box<dyn Applier>,
    ) -> Result<Self, OpenError> {
        let config = Arc::new(raft_config(&options).map_err(OpenError::Options)?);
        let Store { log, snapshots, context } = store;
        let snapshot_transfer = Arc::new(ChunkedTransfer::new(host, &options, &*applier));
        let repair =
            applier.repairable().map(|history| HistoryRepair::new(host, history, &options));
        let machine = StateMachine::new(host, applier, snapshots);
        let tasks = Tasks::of(host);
        let (opened, open) = oneshot::channel();
        let (thread, end) = oneshot::channel::<()>();
        let links = peers.thread();
        let run = {
            let tasks = tasks.clone();
            let seed = options.seed;
            let peers = Arc::clone(&peers);
            let options = options.clone();
            let snapshot_transfer = Arc::clone(&snapshot_transfer);
            let repair = repair.clone();
            let storage = Arc::clone(&context);
            async move {
                // Aborts all tasks of the node however the thread ends.
                let tasks = RaftStopGuard(tasks, Arc::clone(&snapshot_transfer));
                let start = start(
                    config,
                    options,
                    peers,
                    log,
                    machine,
                    (snapshot_transfer, repair),
                    storage,
                );
                let start = Box::pin(start);
                let started = tasks.0.scope(Rt::seeded(seed, start)).await;
                let runs = started.is_ok();
                if opened.send(started).is_ok() && runs {
                    // openraft's tasks run on this thread until the log stops.
                    let _ = end.await;
                }
            }
        };
        drop(match links {
            Some(thread) => thread.spawn("raft", Box::pin(run)),
            None => host.spawn_thread("raft", Box::pin(run)),
        });
        let started = open.await.map_err(|_| OpenError::Thread)?;
        let RunningRaft { raft, reads, quorum, election, serve, full_peers } =
            started.map_err(|error| match error {
                RaftError::APIError(error) => OpenError::Options(error),
                RaftError::Fatal(error) => OpenError::Stored(error),
            })?;
        let log = Self {
            trimmer: LogTrimmer { raft: raft.clone(), timeout: options.snapshot_timeout },
            raft,
            reads,
            quorum,
            election,
            rejected: serve.rejected(),
            serve,
            peers,
            tasks,
            snapshot_transfer,
            repair,
            permits: Semaphore::new(options.pending_max),
            options,
            stopped: AtomicBool::new(false),
            disk_space: DiskSpace { storage: context, full_peers },
            thread: Mutex::new(Some(thread)),
        };
        log.elect_if_only_voter().await.map_err(OpenError::Stored)?;
        Ok(log)
    }

    /// Initializes a cluster of `members`, all of them new. To be called once, on one of them.
    ///
    /// # Errors
    /// When this node already belongs to a cluster, or is not among the members.
    pub async fn initialize(
        &self,
        members: BTreeMap<NodeId, Node>,
    ) -> Result<(), RaftError<TypeConfig, InitializeError<TypeConfig>>> {
        self.raft.initialize(members).await
    }

    /// Initializes a cluster of `members`, unless this node already belongs to one.
    ///
    /// # Errors
    /// When the log has stopped, or this node is not among the members.
    pub(crate) async fn initialize_if_new(
        &self,
        members: BTreeMap<NodeId, Node>,
    ) -> Result<(), Fault> {
        if self.raft.is_initialized().await.map_err(stopped)? {
            return Ok(());
        }
        self.initialize(members).await.map_err(|error| Fault::internal(error.to_string()))
    }

    /// The handler of the peers' requests, of all topics but
    /// [`Membership`](crate::Topic::Membership) and [`Application`](crate::Topic::Application).
    pub fn serve(&self) -> Arc<dyn Serve> {
        Arc::new(self.serve.clone())
    }

    /// openraft's handle, for inspection.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Stops the node as a kill would, without flushing or notifying peers.
    pub fn abort(&self) {
        self.stopped.store(true, Ordering::Release);
        self.abort_tasks();
    }

    fn abort_tasks(&self) {
        self.tasks.abort();
        self.snapshot_transfer.stop();
        self.repair.iter().for_each(|repair| repair.stop());
        drop(self.thread.lock().take());
    }

    pub(crate) fn disk_space(&self) -> DiskSpace {
        self.disk_space.clone()
    }

    /// True while the disks of so many members are full that no quorum can store an entry.
    fn lacks_quorum_space(&self) -> bool {
        if self.disk_space.full_peers.is_empty() {
            return false;
        }
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        self.disk_space
            .full_peers
            .blocks_quorum(metrics.membership_config.membership().get_joint_config())
    }

    /// Starts an election at once if this node is the only voter. A restarted leader never resumes its old term.
    async fn elect_if_only_voter(&self) -> Result<(), Fatal<TypeConfig>> {
        let me = self.options.id;
        let is_alone = self
            .raft
            .with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([me]));
        if is_alone.await? {
            self.raft.trigger().elect(false).await?;
        }
        Ok(())
    }

    /// Waits until the storage fails, which Raft notices only at its next write. Waits forever if the log was stopped
    /// on purpose.
    async fn storage_failed(&self) -> Fault {
        let error = self.disk_space.storage.ended().await;
        if self.stopped.load(Ordering::Acquire) {
            return std::future::pending().await;
        }
        stopped(error)
    }

    /// Waits until Raft fails, and returns the reason. Waits forever if the log was stopped on purpose.
    async fn core_failed(&self) -> Fault {
        let mut metrics = server_changes(&self.raft);
        while metrics.changed().await.is_ok() {}
        if self.stopped.load(Ordering::Acquire) {
            return std::future::pending().await;
        }
        failure(&self.raft)
    }

    /// True if a majority of the voters is within a round trip of [`QUICK_MAX`].
    fn has_near_quorum(&self) -> bool {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let round_trip =
            |id| self.peers.round_trip(&members.get_node(&id)?.address.as_str().into());
        let is_near = |id: &NodeId| {
            *id == self.options.id || round_trip(*id).is_some_and(|time| time <= QUICK_MAX)
        };
        members.voter_ids().filter(is_near).count() > members.voter_ids().count() / 2
    }

    /// Waits until `deadline`, and then for as long as a quorum answers heartbeats: its disks are slow, and the entry
    /// would only be appended again.
    async fn overdue(&self, deadline: Now) {
        Rt::sleep_until(deadline).await;
        let has_quorum = || {
            let acknowledged = self.raft.data_metrics().borrow_watched().last_quorum_acked;
            acknowledged.is_some_and(|at| at.elapsed() < self.options.lease())
        };
        while has_quorum() && !self.lacks_quorum_space() && Now::now() < deadline + SYNC_WAIT_MAX {
            Rt::sleep(self.options.heartbeat_interval).await;
        }
    }

    /// Names a member that is too far away for the election timeout. A leader has one heartbeat in flight to each
    /// member, so its lease of two election timeouts must last for two round trips.
    fn distant_member(&self) -> Option<String> {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let timeout = self.options.election_timeout;
        let mut others = members.nodes().filter(|(id, _)| **id != self.options.id);
        let (_, node) = others.find(|(_, node)| {
            self.peers.round_trip(&node.address.as_str().into()) >= Some(timeout)
        })?;
        Some(format!(
            "the round trip to {} is longer than the election timeout of {timeout:?}: set `cluster.election_timeout` \
             to at least twice the round trip on all members",
            node.name
        ))
    }

    /// One attempt to append an entry, until it is acknowledged or in doubt.
    async fn propose(
        &self,
        entry: Bytes,
        deadline: Now,
    ) -> Result<LogIndex, AttemptError<AppendError>> {
        // Started before the write, so that an immediate loss of leadership is noticed too.
        let loss = LeadershipLoss::watch(&self.raft);
        let write = self.raft.client_write(Entry(entry));
        let in_doubt = |why: &str| Err(AttemptError::Final(AppendError::InDoubt(why.to_owned())));
        match Rt::select3(write, loss.wait(), self.overdue(deadline)).await {
            Select3::First(Ok(written)) => Ok(log_index(&written.log_id)),
            Select3::First(Err(error)) => Err(errors::append_error(error, self.term())),
            Select3::Second(()) => {
                in_doubt("this node lost its leadership before the entry was committed")
            }
            Select3::Third(()) => in_doubt("no quorum acknowledged the entry in time"),
        }
    }

    /// The progress of the log.
    pub fn progress(&self) -> LogProgress {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let index = |id: Option<crate::LogId>| id.map(|id| id.index);
        LogProgress {
            last: index(metrics.last_log),
            applied: index(metrics.last_applied),
            snapshot: index(metrics.snapshot),
            purged: index(metrics.purged),
        }
    }

    /// Transfers the leadership to the voter with the longest log, and waits until it leads. Does
    /// nothing if this node is not the leader. Appends on this node fail meanwhile, or are in
    /// doubt. Call it before a node stops: it saves the cluster an election timeout.
    ///
    /// # Errors
    /// When no other voter is reachable or none took over in time. This node may still lead, or
    /// another may have been elected.
    ///
    /// # Cancel safety
    /// After dropping the future, either node may lead.
    pub fn transfer_leadership(&self) -> BoxFuture<'_, Result<TransferOutcome, Fault>> {
        // Boxed, so that it is compiled once here instead of in each application.
        Box::pin(async {
            let timeout = self.options.answer_timeout;
            let transfer = LeadershipTransfer { raft: &self.raft, peers: &*self.peers, timeout };
            transfer.run(&|_| true).await
        })
    }
}

impl Log for RaftLog {
    async fn append(&self, entry: Bytes) -> Result<LogIndex, AppendError> {
        let limit = self.options.entry_bytes_max;
        if entry.len() > limit {
            return Err(AppendError::Refused(AppendRejection::TooLarge { limit }));
        }
        if self.stopped.load(Ordering::Acquire) {
            return Err(AppendError::Refused(AppendRejection::Stopped));
        }
        if let Some((rejection, _)) = self.disk_space.storage.blocked() {
            return Err(AppendError::Refused(rejection));
        }
        if self.lacks_quorum_space() {
            return Err(AppendError::Refused(AppendRejection::PeersFull));
        }
        let Ok(_permit) = self.permits.try_acquire() else {
            return Err(AppendError::Refused(AppendRejection::Overloaded));
        };
        let deadline = Now::now() + self.options.answer_timeout;
        // Only attempts that were rejected before the append are repeated.
        retry_with_lease(self.options.lease(), || self.propose(entry.clone(), deadline)).await
    }

    fn spawn_batcher(&self, batcher: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
        let Some(thread) = self.peers.thread() else { return Some(batcher) };
        drop(thread.spawn("journal-batcher", batcher));
        None
    }

    fn prefers_serial_appends(&self) -> bool {
        self.disk_space.storage.last_sync_time() <= QUICK_MAX && self.has_near_quorum()
    }

    fn note_reader(&self) {
        self.serve.note_reader();
    }

    async fn read_index(&self) -> Result<LogIndex, Fault> {
        self.note_reader();
        self.reads.read_index().await
    }

    fn leadership(&self) -> Leadership {
        // Read last: the applied index only grows.
        let server = self.raft.server_metrics().borrow_watched().clone();
        let applied = self.raft.data_metrics().borrow_watched().last_applied;
        self.quorum.confirmed(leadership(&server, applied, self.election.vote()))
    }

    fn synced_at(&self, index: LogIndex) -> Option<Duration> {
        self.disk_space.storage.synced_at(index.index)
    }

    fn slow_syncs(&self) -> Vec<(Duration, u64)> {
        self.disk_space.storage.slow_syncs()
    }

    fn term(&self) -> u64 {
        self.raft.server_metrics().borrow_watched().vote.leader_id.term.max(self.election.term())
    }

    async fn leadership_changed(&self, known: &Leadership) {
        let mut server = server_changes(&self.raft);
        let mut data = self.raft.data_metrics();
        let mut quorum = self.quorum.changes();
        let mut votes = self.election.changes();
        while self.leadership() == *known {
            // An elected node counts as leader once it has applied an entry of its own term, which
            // only the data metrics show.
            let elected = server.borrow_watched().state == ServerState::Leader;
            let applied = async {
                if elected && known.role != Role::Leader {
                    data.changed().await
                } else {
                    std::future::pending().await
                }
            };
            let own_view = async {
                let (Select2::First(changed) | Select2::Second(changed)) =
                    Rt::select2(quorum.changed(), votes.changed()).await;
                changed
            };
            let stopped = match Rt::select3(server.changed(), own_view, applied).await {
                Select3::First(changed) | Select3::Second(changed) | Select3::Third(changed) => {
                    changed.is_err()
                }
            };
            if stopped {
                // Raft has stopped: the leadership does not change any more.
                return std::future::pending().await;
            }
        }
    }

    async fn snapshot(&self) -> Result<(), Fault> {
        self.trimmer.make_snapshot(&self.stopped).await
    }

    async fn trim(&self, upto: LogIndex) {
        // After a failure, the next trim purges these entries too.
        if let Err(error) = self.trimmer.purge(upto).await {
            tracing::debug!(%error, ?upto, "the log was not trimmed");
        }
    }

    fn trim_limit(&self, checkpoint: LogIndex, kept_bytes: usize) -> Option<LogIndex> {
        self.disk_space.storage.trim_limit(checkpoint, kept_bytes)
    }

    fn unavailable(&self) -> Option<String> {
        self.quorum.is_lost().then(|| {
            let mut why = self.no_quorum_message();
            if self.disk_space.storage.sync_time() >= SYNC_WAIT_MAX / 2 {
                why += "; its own disk takes too long to store a vote or an entry: check that disk";
            }
            why
        })
    }

    fn behind(&self) -> Option<String> {
        self.quorum.behind()
    }

    fn degraded(&self) -> Option<String> {
        let why = "the disks of a majority of the nodes are full: commands are rejected until there is space";
        let own = self.disk_space.storage.degraded();
        own.or_else(|| self.lacks_quorum_space().then(|| why.to_owned()))
            .or_else(|| self.distant_member())
    }

    async fn failed(&self) -> Fault {
        let mut rejected = self.rejected.subscribe();
        let rejected = async {
            let fault = rejected.wait_for(Option::is_some).await;
            let fault = fault.ok().and_then(|fault| fault.clone());
            match fault {
                Some(fault) => fault,
                // The log was dropped, and its callers with it.
                None => std::future::pending().await,
            }
        };
        match Rt::select3(rejected, self.core_failed(), self.storage_failed()).await {
            Select3::First(fault) | Select3::Second(fault) | Select3::Third(fault) => fault,
        }
    }

    fn guarantees(&self) -> Guarantees {
        // Two voters tolerate no failure.
        let survives = match self.raft.voter_ids().count() {
            0..=2 => Survives::PowerLoss,
            _ => Survives::Failover,
        };
        Guarantees::new("raft", survives)
    }

    async fn shutdown(&self) {
        self.stopped.store(true, Ordering::Release);
        self.disk_space.storage.stop_waiting();
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "a task of the Raft log failed while stopping");
        }
        self.abort_tasks();
        self.disk_space.storage.close().await;
    }
}

/// Why Raft no longer runs.
#[cold]
pub(crate) fn failure(raft: &Raft) -> Fault {
    match raft.metrics().borrow_watched().running_state.clone() {
        Err(fatal) => stopped(fatal),
        Ok(()) => stopped(Fatal::<TypeConfig>::Stopped),
    }
}

impl Drop for RaftLog {
    fn drop(&mut self) {
        self.abort_tasks();
    }
}

impl fmt::Debug for RaftLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftLog")
            .field("id", &self.options.id)
            .field("leadership", &self.leadership())
            .finish_non_exhaustive()
    }
}
