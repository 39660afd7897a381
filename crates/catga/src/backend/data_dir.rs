use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use catga_engine::{ENGINE_VERSION, HIGHEST_ENGINE_VERSION, OLDEST_WRITTEN_ENGINE_VERSION};
use catga_host::{Host, MachineNeeds, Severity};
use catga_raft::{DataOptions, FoundingGate, open_single_node_with_gate};
use catga_runtime::{Backend, Backups, Builder, Parts, StartFault};
use catga_vocabulary::{Fault, Layer, NodeName};

use super::backup_gate::BackupGate;

/// A single node with its data on disk. What it acknowledges survives a power failure.
///
/// It uses the files of a single-member Raft cluster, so other nodes can join later. A data directory belongs to one
/// node name, and only one process can use it at a time.
///
/// ```no_run
/// # use std::time::Duration;
/// use catga::DataDir;
///
/// let data = DataDir::new("data/node1").checkpoint_bytes(8 << 20);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataDir {
    dir: PathBuf,
    checkpoint_bytes: usize,
    checkpoint_interval: Duration,
    log_kept_bytes: usize,
    segment_bytes: u64,
    log_cached_bytes: usize,
    archive: Option<PathBuf>,
    history_segment_bytes: Option<u64>,
    key_retention: Option<Duration>,
    engine_version_max: Option<u32>,
    /// The node founds no journal while these exist.
    guarded_backups: Option<Box<Backups>>,
    /// Set if the builder selected servers before this directory. The directory then holds only checkpoints.
    #[cfg(feature = "servers")]
    servers: Option<SameServers>,
}

/// Compares servers by pointer, so it equals only its clones.
#[cfg(feature = "servers")]
#[derive(Clone, Debug)]
struct SameServers(Arc<crate::Servers>);

#[cfg(feature = "servers")]
impl PartialEq for SameServers {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

#[cfg(feature = "servers")]
impl Eq for SameServers {}

/// The minimum length of a log segment.
const SEGMENT_MIN: u64 = 4096;
/// The maximum length. Frames store positions up to 32 GiB, and a segment is allocated as a whole.
const SEGMENT_MAX: u64 = 1 << 30;

impl DataDir {
    /// Uses the directory `dir`, which is created if it is missing.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        let DataOptions { pace, storage, .. } = DataOptions::new(NodeName::new(""), "");
        Self {
            dir: dir.into(),
            checkpoint_bytes: pace.bytes,
            checkpoint_interval: pace.interval,
            log_kept_bytes: pace.log_kept_bytes,
            segment_bytes: storage.segment_bytes,
            log_cached_bytes: storage.cached_bytes,
            archive: None,
            history_segment_bytes: None,
            key_retention: None,
            engine_version_max: None,
            guarded_backups: None,
            #[cfg(feature = "servers")]
            servers: None,
        }
    }

    /// Sets how many bytes of the log are applied before a checkpoint begins (8 MiB). A restart replays about twice
    /// this amount, and the node keeps about as much in memory.
    #[must_use]
    pub fn checkpoint_bytes(mut self, bytes: usize) -> Self {
        self.checkpoint_bytes = bytes;
        self
    }

    /// Sets the minimum time from the start of one checkpoint to the start of the next (1 s).
    #[must_use]
    pub fn checkpoint_interval(mut self, interval: Duration) -> Self {
        self.checkpoint_interval = interval;
        self
    }

    /// Sets how many bytes of entries a trim leaves in the log, for lagging followers (64 MiB). The entries after the
    /// second-to-last checkpoint always stay.
    #[must_use]
    pub fn log_kept_bytes(mut self, bytes: usize) -> Self {
        self.log_kept_bytes = bytes;
        self
    }

    /// Sets the length of a log segment in bytes (16 MiB). The next segment is allocated in advance; while
    /// the disk has no space for it, commands fail.
    #[must_use]
    pub fn segment_bytes(mut self, bytes: u64) -> Self {
        self.segment_bytes = bytes;
        self
    }

    /// Copies each history segment to `dir` before compaction removes forgotten events from it. Compaction pauses
    /// while copying fails. Nodes may share the directory, and never remove files from it.
    ///
    /// [`verify`](crate::tools::verify), [`dump`](crate::tools::dump) and [`check_events`](crate::tools::check_events) read it.
    ///
    /// With the feature `s3`, it may be `s3://BUCKET/PREFIX`.
    ///
    /// ```no_run
    /// let data = catga::DataDir::new("data/node1").archive("/mnt/cold/shop");
    /// ```
    #[must_use]
    pub fn archive(mut self, dir: impl Into<PathBuf>) -> Self {
        self.archive = Some(dir.into());
        self
    }

    /// Sets the size of a history segment (64 MiB), for simulations. It must be the same on all nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn history_segment_bytes(mut self, bytes: u64) -> Self {
        self.history_segment_bytes = Some(bytes);
        self
    }

    /// For tests: how many bytes of the newest entries a member of a cluster keeps in memory.
    #[doc(hidden)]
    #[must_use]
    pub fn log_cached_bytes(mut self, bytes: usize) -> Self {
        self.log_cached_bytes = bytes;
        self
    }

    /// Limits the engine version of the node ([`ENGINE_VERSION`](crate::ENGINE_VERSION)), so that an older build can
    /// still open the data.
    ///
    /// Without it a node without peers activates a newer version a day after its first start with a build
    /// that supports it. The start fails if `version` is older than all that this build writes.
    #[must_use]
    pub fn engine_version_max(mut self, version: u32) -> Self {
        self.engine_version_max = Some(version);
        self
    }

    /// Sets how long idempotency keys are remembered (24 h), for simulations. Verdicts depend on it, so it
    /// must never change for an existing journal.
    #[doc(hidden)]
    #[must_use]
    pub fn key_retention(mut self, retention: Duration) -> Self {
        self.key_retention = Some(retention);
        self
    }
}

impl DataDir {
    /// Applies the section `storage`, and the engine version.
    #[cfg(feature = "config")]
    pub(crate) fn apply(
        mut self,
        settings: &catga_config::Settings,
    ) -> Result<Self, catga_host::VariableError> {
        let storage = &settings.storage;
        storage.checkpoint_bytes.assign(&mut self.checkpoint_bytes)?;
        storage.checkpoint_interval.assign(&mut self.checkpoint_interval)?;
        storage.log_kept_bytes.assign(&mut self.log_kept_bytes)?;
        self.segment_bytes =
            storage.segment_bytes.get()?.map_or(self.segment_bytes, |bytes| bytes as u64);
        storage.archive.assign(&mut self.archive)?;
        settings.node.engine_version_max.assign(&mut self.engine_version_max)?;
        Ok(self)
    }

    /// Replaces the path and keeps the other options.
    pub(crate) fn at(self, dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into(), ..self }
    }

    /// Returns the storage options of the node.
    pub(crate) fn options(self, node: NodeName) -> DataOptions {
        let mut options = DataOptions::new(node, self.dir);
        options.pace.bytes = self.checkpoint_bytes;
        options.pace.interval = self.checkpoint_interval;
        options.pace.log_kept_bytes = self.log_kept_bytes;
        options.storage.segment_bytes = self.segment_bytes;
        options.storage.cached_bytes = self.log_cached_bytes;
        options.history_segment_bytes = self.history_segment_bytes;
        options.replica.archive_objects = self.archive.as_deref().and_then(crate::tools::bucket_at);
        options.replica.archive = self.archive;
        options.replica.restore_point_dir = Some(options.dir.clone());
        if let Some(version) = self.engine_version_max {
            options.replica.engine_version_max = version;
        }
        if let Some(retention) = self.key_retention {
            options.replica.limits.key_retention_ms = retention.as_millis() as u64;
        }
        options
    }
}

#[cfg(feature = "servers")]
impl DataDir {
    pub(crate) fn without_servers(self) -> Self {
        Self { servers: None, ..self }
    }

    /// Keeps the servers of the `former` backend, if it has any.
    fn with_servers_of(self, former: &dyn std::any::Any) -> Self {
        let servers = former.downcast_ref::<crate::Servers>();
        let servers = servers.map(|servers| SameServers(Arc::new(servers.clone())));
        Self { servers: servers.or_else(|| former.downcast_ref::<Self>()?.servers.clone()), ..self }
    }

    /// Returns the selected servers, configured with this directory.
    pub(crate) fn servers(&self) -> Option<crate::Servers> {
        let servers = crate::Servers::clone(&self.servers.as_ref()?.0);
        Some(servers.with_data(self.clone().without_servers()))
    }
}

impl From<&DataDir> for MachineNeeds {
    fn from(data: &DataDir) -> Self {
        Self { data_dir: data.dir.clone(), peers: Vec::new() }
    }
}

impl<P: Into<PathBuf>> From<P> for DataDir {
    fn from(dir: P) -> Self {
        Self::new(dir)
    }
}

impl Backend for DataDir {
    fn check(&self, faults: &mut Vec<StartFault>) {
        #[cfg(feature = "servers")]
        if let Some(servers) = self.servers() {
            return servers.check(faults);
        }
        let mut invalid = |option, value: String, why: &str| {
            faults.push(StartFault::BadOption { option, value, why: why.to_owned() });
        };
        if self.dir.as_os_str().is_empty() {
            invalid("data_dir", "\"\"".to_owned(), "it must be the path of a directory");
        }
        if self.archive.as_ref().is_some_and(|dir| dir.as_os_str().is_empty() || *dir == self.dir) {
            let why = "it must be the path of a directory other than the data directory";
            invalid("archive", format!("{:?}", self.archive.clone().unwrap_or_default()), why);
        }
        if let Some(url) = self.archive.as_deref().filter(|dir| Backups::is_url(dir))
            && crate::tools::bucket_at(url).is_none()
        {
            let why = "a URL must be s3://BUCKET/PREFIX, and needs the feature `s3` of `catga`";
            invalid("archive", format!("{url:?}"), why);
        }
        if self.checkpoint_bytes == 0 {
            invalid("checkpoint_bytes", "0".to_owned(), "every entry would cause a checkpoint");
        }
        if !(SEGMENT_MIN..=SEGMENT_MAX).contains(&self.segment_bytes) {
            let why = format!("it must be from {SEGMENT_MIN} to {SEGMENT_MAX} bytes");
            invalid("segment_bytes", self.segment_bytes.to_string(), &why);
        }
        if let Some(version) = self.engine_version_max {
            check_engine_version(version, faults);
        }
    }

    #[cfg(feature = "servers")]
    fn set_limits(&mut self, limits: &catga_runtime::Limits) {
        if let Some(SameServers(servers)) = &mut self.servers {
            Arc::make_mut(servers).set_limits(limits);
        }
    }

    #[cfg(feature = "servers")]
    fn set_backups(&mut self, backups: &Backups) {
        if let Some(SameServers(servers)) = &mut self.servers {
            Arc::make_mut(servers).set_backups(backups);
        }
    }

    fn forbid_founding_beside(&mut self, backups: &Backups) {
        #[cfg(feature = "servers")]
        if let Some(SameServers(servers)) = &mut self.servers {
            Arc::make_mut(servers).forbid_founding_beside(backups);
        }
        self.guarded_backups = Some(Box::new(backups.clone()));
    }

    async fn open(mut self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        #[cfg(feature = "servers")]
        if let Some(opening) =
            self.servers().map(|servers| servers.open_boxed(host.clone(), node.clone()))
        {
            return opening.await;
        }
        log_checks(&host, MachineNeeds::from(&self));
        let backups = self.guarded_backups.take();
        let gate = backups.map(|backups| Box::new(BackupGate::new(host.clone(), *backups, None)));
        let gate = gate.as_deref().map(|gate| gate as &dyn FoundingGate);
        let opened = open_single_node_with_gate(host, self.options(node), gate).await?;
        Ok(in_data_dir(Parts::new(opened.journal), &opened.dir))
    }
}

/// Adds a fault if this build cannot write under the engine version `max`.
pub(crate) fn check_engine_version(max: u32, faults: &mut Vec<StartFault>) {
    let why = if max < OLDEST_WRITTEN_ENGINE_VERSION {
        format!(
            "this build writes no engine version before {OLDEST_WRITTEN_ENGINE_VERSION}, and raises older data to \
             it; set ENGINE_VERSION_MAX={OLDEST_WRITTEN_ENGINE_VERSION}, or unset it"
        )
    } else if max > HIGHEST_ENGINE_VERSION {
        format!(
            "this build supports no engine version after {ENGINE_VERSION}; set ENGINE_VERSION_MAX={ENGINE_VERSION}, \
             or unset it"
        )
    } else {
        return;
    };
    faults.push(StartFault::BadOption {
        option: "engine_version_max",
        value: max.to_string(),
        why,
    });
}

/// Adds the views and cursors in `dir` to `parts`.
pub(crate) fn in_data_dir(parts: Parts, dir: &catga_raft::DataDir) -> Parts {
    parts
        .with_views(dir.files(), dir.views())
        .with_cursors(dir.files(), dir.subscribers())
        .with_data_dir(dir.path())
        .with_locator(crate::tools::locate)
}

/// Checks the machine in the background while a node starts, and logs the results.
pub(crate) fn log_checks(host: &Arc<dyn Host>, needs: MachineNeeds) {
    let Some(checks) = host.check_machine(needs) else { return };
    let log = async {
        for check in checks.await {
            match check.severity {
                Severity::Good => tracing::info!("{check}"),
                Severity::Warning | Severity::Error => tracing::warn!("{check}"),
            }
        }
    };
    drop(host.spawn_thread("machine check", Box::pin(log)));
}

/// Selects the backend of a single node on disk.
pub trait OnDisk {
    /// The builder with its backend replaced.
    type Builder;

    /// Stores the data of the node in the directory `dir`. What it acknowledges survives a power failure.
    ///
    /// Combined with `.nats(…)` or `.postgres(…)` in either order, the journal is on the servers, and `dir` holds the
    /// node's checkpoints.
    #[must_use]
    fn data_dir(self, dir: impl Into<DataDir>) -> Self::Builder;
}

impl<B: Backend, E: Layer, H: Layer> OnDisk for Builder<B, E, H> {
    type Builder = Builder<DataDir, E, H>;

    fn data_dir(self, dir: impl Into<DataDir>) -> Self::Builder {
        let dir = dir.into();
        #[cfg(feature = "servers")]
        let dir = dir.with_servers_of(self.current_backend());
        self.backend(dir)
    }
}
