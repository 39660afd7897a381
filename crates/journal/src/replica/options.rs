use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use catga_engine::{ENGINE_VERSION, Limits};
use catga_host::Files;
use catga_vocabulary::NodeName;

use crate::Objects;
use crate::storage::archive::ArchiveOptions;

/// The options of a [`Replica`](crate::Replica).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReplicaOptions {
    /// The node's name, for logs.
    pub node: NodeName,
    /// The incarnation of the journal, the same on all of its nodes. None draws a random one, for a
    /// log that is lost with its process. On disk it must match the checkpoint.
    pub incarnation: Option<u64>,
    /// The limits of the engine's memory; the same on all nodes of the journal.
    pub limits: Limits,
    /// The newest engine version that this node supports. A lower one than the build's delays
    /// an activation. It must be at least the oldest version that this build writes.
    pub engine_version_max: u32,
    /// The capacity of the queue of pending commits.
    pub queue_capacity: usize,
    /// How long a commit waits for queue capacity before it is rejected.
    pub queue_wait: Duration,
    /// The maximum number of effects in an entry.
    pub batch_effects_max: usize,
    /// The maximum payload of an entry in bytes. A larger effect gets an entry of its own.
    pub batch_bytes_max: usize,
    /// The maximum number of pending appends.
    pub appends_in_flight_max: usize,
    /// The maximum number of commits that keep waiting for this node's own apply after their append
    /// ended in doubt. Beyond it the oldest return an in-doubt error.
    pub doubtful_max: usize,
    /// Where the state is stored; none for memory.
    pub disk: Option<DiskOptions>,
    /// The directory to which a replica on disk copies each segment of the history before it compacts it; see
    /// [`ArchivedSegments`](crate::ArchivedSegments).
    pub archive: Option<PathBuf>,
    /// The store of the archive, if that is not a directory.
    pub archive_objects: Option<Arc<dyn Objects>>,
    /// While this directory has a [`RestorePoint`](crate::RestorePoint), no peer gets a snapshot. Only the restored
    /// node knows what its first start must record, so no other node may serve or lead before that.
    pub restore_point_dir: Option<PathBuf>,
}

/// Where a replica stores its state, and how often.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DiskOptions {
    /// The file system.
    pub files: Arc<dyn Files>,
    /// The directory, used by this replica alone.
    pub dir: PathBuf,
    /// The frequency of checkpoints.
    pub pace: CheckpointPace,
    /// The size of a history segment in bytes of records. It must be the same on all nodes and
    /// never change, since nodes compare their segments.
    pub segment_bytes: u64,
    /// True if other nodes have the same history and [repair](crate::Repairable) corrupt segments of
    /// this one. Without peers a replica does not start with a corrupt history.
    pub repaired: bool,
    /// The pause before each history segment that is read to find corruption.
    pub scrub_interval: Duration,
    /// What the health tells an operator to do about a corrupt segment.
    pub corruption_advice: &'static str,
    /// The cluster id, recorded in backups; empty without a cluster.
    pub cluster: String,
    /// True if changes of the files stay in memory. The history is then neither compacted nor compressed.
    pub(super) is_scratch: bool,
}

/// How often a replica makes checkpoints, and how much of the log it keeps after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckpointPace {
    /// The bytes of applied entries after which a checkpoint begins. Entries since the last
    /// checkpoint are held in memory, and are replayed after a restart.
    pub bytes: usize,
    /// The minimum time between the starts of two checkpoints.
    pub interval: Duration,
    /// The minimum bytes of entries that the log keeps for lagging followers; see [`crate::Log::trim_limit`].
    pub log_kept_bytes: usize,
}

impl Default for CheckpointPace {
    fn default() -> Self {
        Self {
            // A busy node holds several times as much in memory. A restart replays at most about twice as much.
            bytes: 8 << 20,
            // Each checkpoint costs several syncs, beside those of the log.
            interval: Duration::from_secs(1),
            log_kept_bytes: 64 << 20,
        }
    }
}

impl DiskOptions {
    /// The default options for a replica in `dir`.
    pub fn new(files: Arc<dyn Files>, dir: PathBuf) -> Self {
        let segment_bytes = ArchiveOptions::default().segment_bytes;
        Self {
            files,
            dir,
            pace: CheckpointPace::default(),
            segment_bytes,
            repaired: false,
            // Files have 64 MiB, so half a terabyte takes a day.
            scrub_interval: Duration::from_secs(10),
            corruption_advice: "restore this node from a backup",
            cluster: String::new(),
            is_scratch: false,
        }
    }

    /// Sets the size of a history segment.
    #[must_use]
    pub fn with_segment_bytes(mut self, bytes: u64) -> Self {
        self.segment_bytes = bytes;
        self
    }

    /// Lets other nodes repair corrupt segments.
    #[must_use]
    pub fn with_repair(mut self) -> Self {
        self.repaired = true;
        self.corruption_advice = "the node asks the other members for a copy; if this lasts, \
                                  replace the node, or restore a backup if no member is intact";
        self
    }

    /// Sets the cluster id.
    #[must_use]
    pub fn with_cluster(mut self, id: impl Into<String>) -> Self {
        self.cluster = id.into();
        self
    }

    /// Sets the frequency of checkpoints.
    #[must_use]
    pub fn with_pace(mut self, pace: CheckpointPace) -> Self {
        self.pace = pace;
        self
    }
}

impl ReplicaOptions {
    /// The default options for the node called `node`.
    pub fn new(node: NodeName) -> Self {
        Self {
            node,
            incarnation: None,
            limits: Limits::default(),
            engine_version_max: ENGINE_VERSION,
            // A third of a second at full throughput: a longer queue would only add latency.
            queue_capacity: 8192,
            queue_wait: Duration::from_secs(1),
            // Larger entries gain nothing per effect, and delay later entries.
            batch_effects_max: 256,
            batch_bytes_max: 256 * 1024,
            // Overlaps the round trips of appends. More would only make batches smaller.
            appends_in_flight_max: 4,
            doubtful_max: 4096,
            disk: None,
            archive: None,
            archive_objects: None,
            restore_point_dir: None,
        }
    }

    /// Sets the incarnation of the journal.
    #[must_use]
    pub fn with_incarnation(mut self, incarnation: u64) -> Self {
        self.incarnation = Some(incarnation);
        self
    }

    /// Stores the state on disk.
    #[must_use]
    pub fn with_disk(mut self, disk: DiskOptions) -> Self {
        self.disk = Some(disk);
        self
    }

    /// Sets the engine's limits.
    #[must_use]
    pub fn with_limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Sets how many commits may wait in doubt. With zero an in-doubt append fails at once, for
    /// callers that retry at the next leader with the same id and wait for this node's apply with
    /// [`counted`](crate::Journal::counted).
    #[must_use]
    pub fn with_doubtful_max(mut self, effects: usize) -> Self {
        self.doubtful_max = effects;
        self
    }

    /// Sets the capacity of the queue, and how long a commit waits for it.
    #[must_use]
    pub fn with_queue(mut self, capacity: usize, wait: Duration) -> Self {
        self.queue_capacity = capacity;
        self.queue_wait = wait;
        self
    }
}
