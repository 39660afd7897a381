//! Snapshots of aggregates: the states of long streams, stored in files to shorten the first load after a start.
//!
//! Only the build that wrote a snapshot uses it, so a changed fold never gets an old state. Streams are hashed to a
//! fixed number of files, and overwrite each other's snapshots on a collision. Any file may be deleted at any time.

mod file;
#[cfg(test)]
mod fuzz;

use std::fmt;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use catga_core::{
    AggregateState, Fault, Offset, SnapshotCodec, StreamName, panic_message, payload_hash,
};
use catga_host::{Host, Task};
use catga_journal::segment::{FileKind, write_whole};
use catga_journal::{Journal, KeptFrom};
use quick_cache::UnitWeighter;
use quick_cache::sync::{Cache, DefaultLifecycle};
use tokio::sync::Semaphore;

use self::file::SnapshotFile;
use crate::base::context::NodeContext;
use crate::base::named_files::NamedFiles;
use crate::base::race::yield_now;
use crate::base::stamp::stamp;

const LOG_TARGET: &str = "catga_runtime::command::streams::snapshots";

/// The number of events between two snapshots of a stream.
const INTERVAL: u64 = 1000;

/// The maximum number of files.
const FILES: u64 = 4096;

/// The maximum size of an encoded state.
const STATE_BYTES_MAX: usize = 1 << 20;

/// The maximum number of streams whose last snapshot version is cached.
const REMEMBERED: u64 = 4 * FILES;

/// The snapshots of one node.
pub(crate) struct Snapshots {
    files: NamedFiles,
    host: Arc<dyn Host>,
    /// The hash of the executable. No snapshot is used until it is known.
    build: OnceLock<Option<u64>>,
    journal: Arc<dyn Journal>,
    /// For each stream, the version of the last snapshot that was read or offered; zero if none was usable.
    versions: Cache<StreamName, u64, UnitWeighter, BuildHasherDefault<DefaultHasher>>,
    /// Limits writes to one at a time. A skipped snapshot is offered again by a later load.
    writer: Arc<Semaphore>,
}

impl Snapshots {
    pub(crate) fn new(files: NamedFiles, host: Arc<dyn Host>, journal: Arc<dyn Journal>) -> Self {
        let hasher = BuildHasherDefault::default();
        let lifecycle = DefaultLifecycle::default();
        let versions = Cache::with(FILES as usize, REMEMBERED, UnitWeighter, hasher, lifecycle);
        let build = OnceLock::new();
        let writer = Arc::new(Semaphore::new(1));
        Self { files, host, build, journal, versions, writer }
    }

    /// Hashes the executable on a thread if there are snapshots to read. The first write does it otherwise.
    pub(crate) fn prepare(self: &Arc<Self>) -> Option<Task> {
        if !self.files.has_files() {
            return None;
        }
        let this = Arc::clone(self);
        let hash = async move {
            this.hash_build();
        };
        Some(self.host.spawn_thread("hash executable", Box::pin(hash)))
    }

    /// Returns the hash of the executable. The first call blocks.
    fn hash_build(&self) -> Option<u64> {
        *self.build.get_or_init(|| self.host.executable_hash())
    }

    /// Reads the snapshot of a stream whose last version is `last`; none unless it is usable. Blocks.
    pub(crate) async fn read(
        &self,
        stream: &StreamName,
        last: u64,
        codec: &SnapshotCodec,
    ) -> Option<AggregateState> {
        if last < INTERVAL {
            return None;
        }
        let state = self.usable(stream, last, codec).await.unwrap_or_else(|why| {
            tracing::debug!(target: LOG_TARGET, %stream, why, "folding all events: the snapshot is not used");
            None
        });
        self.versions.insert(stream.clone(), state.as_ref().map_or(0, |state| state.version));
        state
    }

    async fn usable(
        &self,
        stream: &StreamName,
        last: u64,
        codec: &SnapshotCodec,
    ) -> Result<Option<AggregateState>, String> {
        let Some(build) = self.build.get().copied().flatten() else { return Ok(None) };
        let file = SnapshotFile::read(&*self.files.files, &self.path(stream))?;
        let Some((version, file)) = file.filter(|(_, file)| file.stream == stream.as_str()) else {
            return Ok(None);
        };
        if (file.build, file.incarnation, &*file.type_name)
            != (build, self.journal.incarnation(), codec.type_name())
        {
            return Err("it belongs to another build, journal or aggregate".to_owned());
        }
        if version > last {
            return Err(format!("it has version {version}, and the stream has {last}"));
        }
        if stamp(&*self.journal, Offset(file.offset)).await != Some(file.stamp) {
            return Err("the journal has lost effects that it has".to_owned());
        }
        let state = catch_panic(|| codec.decode(&file.state))?;
        Ok(Some(AggregateState { state, version, bytes: file.state.len(), undecided: None }))
    }

    /// Writes `state` in the background, if the last snapshot of the stream is old enough.
    pub(crate) fn offer(
        self: &Arc<Self>,
        stream: &StreamName,
        state: AggregateState,
        codec: SnapshotCodec,
    ) {
        if state.version < INTERVAL
            || state.version < self.versions.get(stream).unwrap_or(0) + INTERVAL
        {
            return;
        }
        let Ok(permit) = Arc::clone(&self.writer).try_acquire_owned() else { return };
        self.versions.insert(stream.clone(), state.version);
        let this = Arc::clone(self);
        let stream = stream.clone();
        let write = async move {
            if let Err(why) = this.write(&stream, &state, &codec).await {
                tracing::warn!(target: LOG_TARGET, %stream, why, "cannot write a snapshot; the next start folds more events");
            }
            drop(permit);
        };
        drop(self.host.spawn_behind("snapshot", Box::pin(write)));
    }

    /// Encodes and writes a snapshot. Blocks.
    async fn write(
        &self,
        stream: &StreamName,
        state: &AggregateState,
        codec: &SnapshotCodec,
    ) -> Result<(), String> {
        let encoded = catch_panic(|| codec.encode(&*state.state))?;
        if encoded.len() > STATE_BYTES_MAX {
            return Err(format!(
                "the state has {} bytes, and the limit is {STATE_BYTES_MAX}",
                encoded.len()
            ));
        }
        let since = self.journal.stream_after(stream, state.version - 1).await;
        let since = since.map_err(|fault| fault.to_string())?;
        let offset =
            since.events.first().ok_or("its last event is not applied")?.meta.position.offset;
        let file = SnapshotFile {
            offset: offset.0,
            stamp: stamp(&*self.journal, offset).await.ok_or("its last effect cannot be read")?,
            build: self.hash_build().ok_or("the executable cannot be read")?,
            incarnation: self.journal.incarnation(),
            stream: stream.to_string(),
            type_name: codec.type_name().to_owned(),
            state: encoded.into(),
        };
        self.files.create_dir().await.map_err(|error| error.to_string())?;
        let path = self.path(stream);
        let content = file.content();
        let written =
            write_whole(&*self.files.files, &path, FileKind::View, state.version, &content);
        written.await.map_err(|error| error.to_string())
    }

    /// Removes the snapshot of `stream`, of any build, unless it has at least `version`. Blocks.
    pub(crate) fn remove_before(&self, stream: &StreamName, version: u64) -> Result<(), Fault> {
        if version <= INTERVAL {
            return Ok(());
        }
        let files = &*self.files.files;
        let path = self.path(stream);
        let stays =
            |(at, file): (u64, SnapshotFile)| at >= version || file.stream != stream.as_str();
        if !SnapshotFile::read(files, &path).is_ok_and(|file| file.is_none_or(stays)) {
            self.versions.remove(stream);
            self.remove(&path)?;
        }
        Ok(())
    }

    /// Removes the snapshots of forgotten events, and unfinished files. A power failure may have undone a removal, or
    /// the node was no member when the events were due.
    pub(crate) async fn sweep(&self, node: &NodeContext) -> Result<(), Fault> {
        let mut paths = self.files.paths().map_err(|error| Fault::internal(error.to_string()))?;
        // File systems and other programs add names of their own.
        paths.retain(|path| path.extension().is_some_and(|it| it == "snapshot" || it == "new"));
        if paths.is_empty() {
            return Ok(());
        }
        let journal = node.current_journal().await?;
        for path in paths {
            // A file that is being written looks unfinished.
            let permit = self.writer.acquire().await;
            let stays = match SnapshotFile::read(&*self.files.files, &path) {
                Ok(Some((version, file))) => {
                    let stream = StreamName::from_stored(file.stream);
                    let mark = journal.record(&KeptFrom::key(&stream)).await?;
                    let kept = mark.and_then(|mark| KeptFrom::decode(&mark.value));
                    path == self.path(&stream) && version >= kept.unwrap_or_default().version
                }
                Ok(None) => true,
                Err(_) => false,
            };
            if !stays {
                self.remove(&path)?;
            }
            drop(permit);
            yield_now().await;
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> Result<(), Fault> {
        match self.files.files.remove(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Fault::internal(format!(
                "cannot remove the snapshot {}: {error}",
                path.display()
            ))),
            _ => Ok(()),
        }
    }

    fn path(&self, stream: &StreamName) -> PathBuf {
        self.files.path(&format!("{:03x}", payload_hash(stream.as_str().as_bytes()) % FILES))
    }
}

/// Runs code of the program, which may panic.
fn catch_panic<T, E: fmt::Display>(run: impl FnOnce() -> Result<T, E>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(panic) => Err(format!("serde panicked: {}", panic_message(&*panic))),
    }
}

catga_core::debug_struct!(Snapshots, |it| files: it.files);
