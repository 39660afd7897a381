//! Opens the journal of a node on its data directory, with or without peers.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use catga_host::{BoxFuture, Host};
use catga_journal::{
    Applier, CheckpointBacklog, CheckpointPace, DiskOptions, Journal, Log, LogIndex, Replica,
    ReplicaOptions,
};
use catga_vocabulary::Fault;
use tokio::sync::oneshot;

use super::stagger;
use crate::{
    DataDir, LogId, LogStorage, PeerTransport, RaftLog, SnapshotFiles, StorageContext,
    StorageOptions, Store,
};

/// The storage options of a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DataOptions {
    /// The data directory.
    pub dir: PathBuf,
    /// The options of the Raft log.
    pub storage: StorageOptions,
    /// How often checkpoints are written.
    pub pace: CheckpointPace,
    /// The size of a segment of the history, if it is not the default.
    pub history_segment_bytes: Option<u64>,
    /// The options of the journal. Incarnation and disk are set from `dir`.
    pub replica: ReplicaOptions,
}

impl DataOptions {
    /// The default options for the node `name` in `dir`.
    pub fn new(name: catga_vocabulary::NodeName, dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            storage: StorageOptions::default(),
            pace: CheckpointPace::default(),
            history_segment_bytes: None,
            replica: ReplicaOptions::new(name),
        }
    }
}

/// `replica` as a journal.
///
/// Converting it in the application would compile all of the journal's code again.
#[inline(never)]
pub fn journal_of(replica: &Arc<Replica<RaftLog>>) -> Arc<dyn Journal> {
    Arc::clone(replica) as Arc<dyn Journal>
}

/// Runs `open` on a thread of its own: reading the log and the last checkpoint may take long.
pub(crate) async fn run_on_thread<T: Send + 'static>(
    host: &Arc<dyn Host>,
    open: impl Future<Output = Result<T, Fault>> + Send + 'static,
) -> Result<T, Fault> {
    let (opened, done) = oneshot::channel();
    let start = async move {
        // The caller may have been dropped.
        let _ = opened.send(open.await);
    };
    let task = host.spawn_thread("open", Box::pin(start));
    let done = done.await;
    done.unwrap_or_else(|_| Err(Fault::internal(format!("opening the data panicked: {task:?}"))))
}

/// Opens the journal of `incarnation` in `dir`. `cluster` is the cluster's id and the transport, if
/// the node has peers. `open_log` starts the log on its storage.
///
/// Releases the directory on failure.
pub(crate) async fn open_journal<L: Log>(
    host: &Arc<dyn Host>,
    dir: &DataDir,
    options: DataOptions,
    incarnation: u64,
    cluster: Option<(&str, PeerTransport)>,
    open_log: impl FnOnce(Store<LogStorage>, Box<dyn Applier>) -> BoxFuture<'static, Result<L, Fault>>,
) -> Result<Arc<Replica<L>>, Fault> {
    let DataOptions { dir: _, storage, pace, history_segment_bytes, replica } = options;
    let (id, transport) = cluster.unzip();
    let existed = dir.identity().has_log;
    let log = LogStorage::open_expecting(host, dir.files(), &dir.log(), storage, existed).await;
    let log = log.inspect_err(|_| dir.release())?;
    if let Err(error) = dir.record_log().await {
        log.shutdown().await;
        dir.release();
        return Err(error.into());
    }
    let context = Arc::new(DiskStorage {
        log: log.clone(),
        snapshots: OnceLock::new(),
        backlog: OnceLock::new(),
        dir: dir.clone(),
        transport,
    });
    let mut disk = DiskOptions::new(dir.files(), dir.journal()).with_pace(pace);
    disk.segment_bytes = history_segment_bytes.unwrap_or(disk.segment_bytes);
    if context.transport.is_some() {
        disk = disk.with_repair().with_cluster(id.unwrap_or_default());
        disk.pace.bytes = stagger::checkpoint_bytes(pace.bytes, replica.node.as_str());
    }
    let replica = replica.with_incarnation(incarnation).with_disk(disk);
    let opened = Replica::open(Arc::clone(host), replica, async |applier| {
        context.backlog.get_or_init(|| applier.checkpoint_backlog());
        let holds = applier.applied();
        let purged = log.purged();
        let snapshots = SnapshotFiles::open(host, dir.files(), dir.snapshots(), holds, purged);
        let snapshots = snapshots.map_err(Fault::from)?;
        let store = Store {
            snapshots: Arc::new(context.snapshots.get_or_init(|| snapshots).clone()),
            context: Arc::clone(&context) as Arc<dyn StorageContext>,
            log: log.clone(),
        };
        open_log(store, Box::new(applier)).await
    });
    match opened.await {
        Ok(replica) => Ok(replica),
        Err(fault) => {
            // So that the node can be started again at once.
            context.close().await;
            Err(fault)
        }
    }
}

/// The log, the snapshots and the transport of a data directory.
struct DiskStorage {
    log: LogStorage,
    /// Empty until the snapshots are opened.
    snapshots: OnceLock<SnapshotFiles>,
    /// Empty until the replica is opened.
    backlog: OnceLock<CheckpointBacklog>,
    dir: DataDir,
    transport: Option<PeerTransport>,
}

impl StorageContext for DiskStorage {
    fn is_full(&self) -> bool {
        self.log.is_full() || self.backlog.get().is_some_and(CheckpointBacklog::is_full)
    }

    fn committed(&self) -> Option<LogId> {
        self.log.committed()
    }

    fn term_bounds(&self) -> Vec<LogId> {
        self.log.term_bounds()
    }

    fn too_many_open_files(&self) -> bool {
        self.log.too_many_open_files()
    }

    fn removal_error(&self) -> Option<String> {
        self.log.removal_error()
    }

    fn synced_at(&self, index: u64) -> Option<std::time::Duration> {
        self.log.synced_at(index)
    }

    fn slow_syncs(&self) -> Vec<(std::time::Duration, u64)> {
        self.log.slow_syncs()
    }

    fn trim_limit(&self, checkpoint: LogIndex, kept_bytes: usize) -> Option<LogIndex> {
        let replayed_after = self.snapshots.get()?.replayed_after(checkpoint)?;
        self.log.last_followed_by(kept_bytes, replayed_after)
    }

    fn stop_waiting(&self) {
        self.log.stop_waiting();
        if let Some(snapshots) = self.snapshots.get() {
            snapshots.stop_waiting();
        }
    }

    fn last_sync_time(&self) -> std::time::Duration {
        self.log.last_sync_time()
    }

    fn busy_time(&self) -> std::time::Duration {
        self.log.busy_time()
    }

    fn ended(&self) -> BoxFuture<'_, io::Error> {
        Box::pin(self.log.ended())
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.log.shutdown().await;
            if let Some(transport) = &self.transport {
                transport.shut_down().await;
            }
            self.dir.release();
        })
    }
}
