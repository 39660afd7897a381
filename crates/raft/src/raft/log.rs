//! Opens, runs and stops the Raft log of a node; its [`Log`](catga_journal::Log) implementation is
//! in `port`.

mod port;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga_host::Host;
use catga_journal::{Applier, Log};
use catga_vocabulary::Fault;
use openraft::ConfigError;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{Fatal, InitializeError, RaftError};
use openraft::storage::RaftLogStorage;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot, watch};

use crate::raft::config::raft_config;
use crate::raft::election::Election;
use crate::raft::errors::stopped;
use crate::raft::quorum::QuorumMonitor;
use crate::raft::read_index::ReadIndexer;
use crate::raft::serve::RaftRequestHandler;
use crate::raft::server_changes::server_changes;
use crate::raft::start::{RaftStopGuard, RunningRaft, start};
use crate::snapshots::ChunkedTransfer;
use crate::storage::disk_space::DiskSpace;
use crate::storage::repair::HistoryRepair;
use crate::storage::trim::LogTrimmer;
use crate::{
    Node, NodeId, Options, Peers, Raft, Rt, Serve, StateMachine, Store, Tasks, TypeConfig,
};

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
