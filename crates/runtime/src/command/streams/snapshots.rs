//! Stores the states of long streams in files, so that the first load of an aggregate after a start is short.
//!
//! Only the build that wrote a snapshot uses it, so a fold whose code has changed never gets an old state. The names of
//! streams are hashed to a fixed number of files, and two streams with the same hash overwrite each other's snapshots.
//! Any file may be deleted at any time, since a load without a snapshot folds all events.
//!
//! This module also removes a snapshot that is older than the events that retention keeps of its stream.
//! [`file`](mod@file) has the format of a snapshot.

mod file;
#[cfg(test)]
mod fuzz;

use std::fmt;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use catga_host::{Host, Task};
use catga_journal::segment::{FileKind, write_whole};
use catga_journal::{Journal, KeptFrom};
use catga_vocabulary::{
    AggregateState, Fault, Offset, SnapshotCodec, StreamName, panic_message, payload_hash,
};
use quick_cache::UnitWeighter;
use quick_cache::sync::{Cache, DefaultLifecycle};
use tokio::sync::Semaphore;

use self::file::SnapshotFile;
use crate::base::context::NodeContext;
use crate::base::named_files::NamedFiles;
use crate::base::race::yield_now;
use crate::base::stamp::stamp;

/// Two snapshots of a stream are at least this many events apart. A stream with fewer events has no snapshot.
const INTERVAL: u64 = 1000;

/// The maximum number of files.
const FILES_MAX: u64 = 4096;

/// The maximum size of an encoded state.
const STATE_BYTES_MAX: usize = 1 << 20;

/// The maximum number of streams whose last snapshot version is cached.
const VERSIONS_MAX: u64 = 4 * FILES_MAX;

/// The snapshots of one node.
pub(crate) struct Snapshots {
    files: NamedFiles,
    host: Arc<dyn Host>,
    /// The hash of the executable; `None` if the executable cannot be read. No snapshot is used until the hash is
    /// known.
    build: OnceLock<Option<u64>>,
    journal: Arc<dyn Journal>,
    /// For each stream, the version of the last snapshot that was read or handed to the writer; zero if the read found
    /// no usable snapshot.
    versions: Cache<StreamName, u64, UnitWeighter, BuildHasherDefault<DefaultHasher>>,
    /// Allows one write at a time. A state that is offered meanwhile is skipped, and a later load offers it again.
    writer: Arc<Semaphore>,
}

impl Snapshots {
    pub(crate) fn new(files: NamedFiles, host: Arc<dyn Host>, journal: Arc<dyn Journal>) -> Self {
        let hasher = BuildHasherDefault::default();
        let lifecycle = DefaultLifecycle::default();
        let versions =
            Cache::with(FILES_MAX as usize, VERSIONS_MAX, UnitWeighter, hasher, lifecycle);
        let build = OnceLock::new();
        let writer = Arc::new(Semaphore::new(1));
        Self { files, host, build, journal, versions, writer }
    }

    /// Starts a thread that hashes the executable, if there are snapshots to read.
    ///
    /// Without snapshots the hash is not needed yet, and the first write computes it.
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

    /// Returns the hash of the executable. The first call blocks the thread.
    fn hash_build(&self) -> Option<u64> {
        *self.build.get_or_init(|| self.host.executable_hash())
    }

    /// Reads the snapshot of `stream`, whose newest event has `last_version`. Blocks the thread.
    ///
    /// Returns `None` if the stream has no usable snapshot.
    pub(crate) async fn read(
        &self,
        stream: &StreamName,
        last_version: u64,
        codec: &SnapshotCodec,
    ) -> Option<AggregateState> {
        if last_version < INTERVAL {
            return None;
        }
        let state = self.read_checked(stream, last_version, codec).await.unwrap_or_else(|why| {
            tracing::debug!(%stream, why, "folding all events: the snapshot is not used");
            None
        });

        // Remember the snapshot's version. If it is missing or unusable, remember zero, so that `offer` writes the next
        // state that it gets.
        self.versions.insert(stream.clone(), state.as_ref().map_or(0, |state| state.version));
        state
    }

    /// Reads the file of `stream`, and decodes the state if it fits this build and this journal.
    ///
    /// Returns `None` if the stream has no snapshot, or if the hash of the executable is not known. An error says why
    /// an existing snapshot cannot be used.
    async fn read_checked(
        &self,
        stream: &StreamName,
        last: u64,
        codec: &SnapshotCodec,
    ) -> Result<Option<AggregateState>, String> {
        let Some(build) = self.build.get().copied().flatten() else { return Ok(None) };
        let found = SnapshotFile::read(&*self.files.files, &self.path(stream))?;
        // The file may have the snapshot of another stream with the same hash.
        let Some((version, file)) = found.filter(|(_, file)| file.stream == stream.as_str()) else {
            return Ok(None);
        };

        if file.build != build
            || file.incarnation != self.journal.incarnation()
            || file.type_name != codec.type_name()
        {
            return Err("it belongs to another build, journal or aggregate".to_owned());
        }
        if version > last {
            return Err(format!("it has version {version}, and the stream has {last}"));
        }
        // Compare the stamp (a hash that identifies the effect at the snapshot's offset). The incarnation is not
        // enough: a store that has lost its newest effects keeps its incarnation, and reuses their offsets for other
        // effects.
        if stamp(&*self.journal, Offset(file.offset)).await != Some(file.stamp) {
            return Err("the journal has lost effects that it has".to_owned());
        }

        let state = catch_panic(|| codec.decode(&file.state))?;
        Ok(Some(AggregateState { state, version, bytes: file.state.len(), undecided: None }))
    }

    /// Writes `state` in the background, if it is at least [`INTERVAL`] events ahead of the last snapshot of `stream`.
    pub(crate) fn offer(
        self: &Arc<Self>,
        stream: &StreamName,
        state: AggregateState,
        codec: SnapshotCodec,
    ) {
        // Every load calls this, so it must be cheap. The first comparison rules out a short stream without a lookup in
        // `versions`.
        if state.version < INTERVAL
            || state.version < self.versions.get(stream).unwrap_or(0) + INTERVAL
        {
            return;
        }
        let Ok(permit) = Arc::clone(&self.writer).try_acquire_owned() else { return };
        // The version is noted before the write, so that a write which fails is not repeated at each load.
        self.versions.insert(stream.clone(), state.version);

        let this = Arc::clone(self);
        let stream = stream.clone();
        let write = async move {
            if let Err(why) = this.write(&stream, &state, &codec).await {
                tracing::warn!(%stream, why, "cannot write a snapshot; the next start folds more events");
            }
            drop(permit);
        };
        drop(self.host.spawn_behind("snapshot", Box::pin(write)));
    }

    /// Encodes `state`, and writes it as the snapshot of `stream`. Blocks the thread.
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

        // Read the last folded event to get its offset, which `stamp` needs. The state knows only that event's version.
        let from_last = self.journal.stream_after(stream, state.version - 1).await;
        let from_last = from_last.map_err(|fault| fault.to_string())?;
        let last_folded = from_last.events.first().ok_or("its last event is not applied")?;
        let offset = last_folded.meta.position.offset;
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

    /// Removes the snapshot of `stream` if it is older than `version`, whichever build wrote it. Blocks the thread.
    pub(crate) fn remove_before(&self, stream: &StreamName, version: u64) -> Result<(), Fault> {
        // No snapshot has a version below `INTERVAL`.
        if version <= INTERVAL {
            return Ok(());
        }
        let path = self.path(stream);
        let may_stay = match SnapshotFile::read(&*self.files.files, &path) {
            Ok(Some((file_version, file))) => {
                file_version >= version || file.stream != stream.as_str()
            }
            Ok(None) => true,
            // An unreadable file may still contain an old state of this stream.
            Err(_) => false,
        };
        if !may_stay {
            self.versions.remove(stream);
            self.remove(&path)?;
        }
        Ok(())
    }

    /// Removes unfinished files, and each snapshot that is older than the first event that retention has kept of its
    /// stream.
    ///
    /// [`remove_before`](Self::remove_before) alone can leave such a snapshot. A power failure may have undone the
    /// removal, or this node may not have been a member when the events were due to be forgotten.
    pub(crate) async fn sweep(&self, node: &NodeContext) -> Result<(), Fault> {
        let mut paths = self.files.paths().map_err(|error| Fault::internal(error.to_string()))?;
        // File systems and other programs may add files of their own, which must stay.
        paths.retain(|path| {
            path.extension().is_some_and(|extension| extension == "snapshot" || extension == "new")
        });
        if paths.is_empty() {
            return Ok(());
        }

        let journal = node.current_journal().await?;
        for path in paths {
            // The permit keeps writers out, since a file that is being written looks unfinished.
            let permit = self.writer.acquire().await;
            let may_stay = match SnapshotFile::read(&*self.files.files, &path) {
                Ok(Some((version, file))) => {
                    let stream = StreamName::from_stored(file.stream);
                    let mark = journal.record(&KeptFrom::key(&stream)).await?;
                    let kept_from = mark.and_then(|mark| KeptFrom::decode(&mark.value));
                    // Comparing the path catches a leftover `.new` file, which was written completely but never
                    // renamed.
                    path == self.path(&stream) && version >= kept_from.unwrap_or_default().version
                }
                Ok(None) => true,
                Err(_) => false,
            };
            if !may_stay {
                self.remove(&path)?;
            }
            drop(permit);
            yield_now().await;
        }
        Ok(())
    }

    /// Removes the file at `path`, if there is one.
    fn remove(&self, path: &Path) -> Result<(), Fault> {
        match self.files.files.remove(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Fault::internal(format!(
                "cannot remove the snapshot {}: {error}",
                path.display()
            ))),
            _ => Ok(()),
        }
    }

    /// The path of the file to which the name of `stream` is hashed.
    fn path(&self, stream: &StreamName) -> PathBuf {
        let hash = payload_hash(stream.as_str().as_bytes());
        self.files.path(&format!("{:03x}", hash % FILES_MAX))
    }
}

/// Runs the program's code that encodes or decodes a state. Returns its error or its panic as text.
fn catch_panic<T, E: fmt::Display>(run: impl FnOnce() -> Result<T, E>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(panic) => Err(format!("serde panicked: {}", panic_message(&*panic))),
    }
}

catga_vocabulary::debug_struct!(Snapshots, |snapshots| files: snapshots.files);
