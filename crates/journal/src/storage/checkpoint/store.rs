use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use catga_host::{Files, Open};
use catga_vocabulary::Offset;
use parking_lot::Mutex;

use super::DurableState;
use super::format::Checkpoint;
use super::manifest::Manifest;
use super::removals::Removals;
use crate::LogIndex;
use crate::storage::archive::{
    Archive, ArchiveManifest, ArchiveOptions, CorruptSegments, SegmentName,
};
use crate::storage::index::{Index, TableFingerprint, TableName, table_path};
use crate::storage::numbers;
use crate::storage::segment::{
    AtPath, FileKind, SegmentError, SegmentReader, frame_bytes, list_if_found, read_whole,
    remove_if_found, remove_unfinished, write_whole,
};

/// The number of checkpoints to keep: the newest, and one to fall back on.
const CHECKPOINTS_KEPT: usize = 2;

const EXTENSION: &str = ".checkpoint";

/// The directory of a replica: its checkpoints, archive and index.
#[derive(Clone, Debug)]
pub(crate) struct CheckpointStore {
    files: Arc<dyn Files>,
    dir: PathBuf,
    options: ArchiveOptions,
    /// Tables that are kept though no checkpoint may list them, because an incoming snapshot
    /// contains them. Locked while tables are removed.
    pinned: Arc<Mutex<Vec<TableFingerprint>>>,
    /// Shared by the [`SegmentPin`]s that exist.
    segment_pin: SharedPin,
    /// Held while an index is rebuilt, whose tables no checkpoint lists yet.
    table_pin: SharedPin,
    /// The checkpoints that are newer than the opened one.
    rejected: Arc<Mutex<Vec<PathBuf>>>,
    pub(crate) removals: Arc<Removals>,
}

/// Keeps the files of segments from being removed or compressed, for a reader of a checkpoint.
pub(crate) type SegmentPin = Arc<()>;

/// Keeps files from being removed while one of its holders exists.
#[derive(Clone, Debug, Default)]
struct SharedPin(Arc<Mutex<Weak<()>>>);

impl SharedPin {
    fn acquire(&self) -> Arc<()> {
        let mut shared = self.0.lock();
        let pin = shared.upgrade().unwrap_or_default();
        *shared = Arc::downgrade(&pin);
        pin
    }

    fn is_in_use(&self) -> bool {
        self.0.lock().strong_count() > 0
    }
}

impl CheckpointStore {
    pub(crate) fn new(files: Arc<dyn Files>, dir: PathBuf) -> Self {
        let (options, pinned, segment_pin, table_pin, rejected, removals) = Default::default();
        Self { files, dir, options, pinned, segment_pin, table_pin, rejected, removals }
    }

    pub(crate) fn with_segment_bytes(self, bytes: u64) -> Self {
        Self { options: ArchiveOptions { segment_bytes: bytes, ..self.options }, ..self }
    }

    /// Enables the repair of corrupt history segments.
    pub(crate) fn with_repair(self) -> Self {
        Self { options: ArchiveOptions { is_repaired: true, ..self.options }, ..self }
    }

    /// Where corrupt history segments are reported.
    pub(crate) fn corrupt_segments(&self) -> &CorruptSegments {
        &self.options.corrupt_segments
    }

    pub(super) fn files(&self) -> &Arc<dyn Files> {
        &self.files
    }

    pub(super) fn options(&self) -> ArchiveOptions {
        self.options.clone()
    }

    pub(super) fn incoming_dir(&self) -> PathBuf {
        self.dir.join("incoming")
    }

    pub(crate) fn history_dir(&self) -> PathBuf {
        self.dir.join("history")
    }

    pub(super) fn index_dir(&self) -> PathBuf {
        self.dir.join("index")
    }

    /// Creates the directories, and returns the state of a replica without a checkpoint. Syncs the directories: a
    /// crashed process may have left entries that are not durable, and trimming the log relies on these files.
    pub(crate) async fn empty(&self) -> Result<DurableState, SegmentError> {
        for dir in [self.history_dir(), self.index_dir()] {
            self.files.create_dir(&dir).await.at(&dir)?;
        }
        remove_unfinished(&*self.files, &self.dir)?;
        remove_unfinished(&*self.files, &self.history_dir())?;
        for dir in [self.history_dir(), self.index_dir(), self.dir.clone()] {
            self.files.sync_dir(&dir).await.at(&dir)?;
        }
        let files = &self.files;
        let options = self.options.clone();
        Ok(DurableState::new(
            Archive::empty(Arc::clone(files), self.history_dir(), options),
            Index::empty(Arc::clone(files), self.index_dir())?,
        ))
    }

    /// Opens the newest checkpoint whose files are intact. Falls back to the one before, with a
    /// warning.
    ///
    /// # Errors
    /// When there are checkpoints and none can be read.
    pub(crate) async fn open(&self) -> Result<Option<(Checkpoint, DurableState)>, SegmentError> {
        let mut first_error = None;
        for path in self.newest_first()? {
            match self.read(&path).await {
                Ok((checkpoint, durable)) => {
                    match &first_error {
                        // The corrupt files are kept for inspection, until the next checkpoint.
                        Some(error) => {
                            let taken = path.display();
                            tracing::warn!(
                                %error,
                                %taken,
                                "the newest checkpoint is corrupt; using the one before"
                            );
                        }
                        None => self.remove_others(&durable),
                    }
                    return Ok(Some((checkpoint, durable)));
                }
                // A retry may succeed.
                Err(error) if error.is_temporary() => return Err(error),
                Err(error) => {
                    first_error.get_or_insert(error);
                    self.rejected.lock().push(path);
                }
            }
        }
        first_error.map_or(Ok(None), Err)
    }

    /// The log index of the checkpoint before the one at `offset`; none if there is none, or it cannot be read.
    pub(crate) fn index_before(&self, offset: Offset) -> Option<LogIndex> {
        let newer = self.path(offset.0);
        let path = self.newest_first().ok()?.into_iter().find(|path| *path < newer)?;
        self.read_alone(&path).ok().map(|(_, checkpoint)| checkpoint.index)
    }

    /// Durably removes the checkpoints that [`open`](Self::open) has passed over, before their segments are written
    /// again. A later start could otherwise accept one of them, with segments that were never synced.
    pub(crate) async fn remove_rejected(&self) -> Result<(), SegmentError> {
        let rejected = self.rejected.lock().clone();
        if rejected.is_empty() {
            return Ok(());
        }
        for path in &rejected {
            remove_if_found(&*self.files, path).at(path)?;
        }
        self.files.sync_dir(&self.dir).await.at(&self.dir)?;
        self.rejected.lock().clear();
        Ok(())
    }

    async fn read(&self, path: &Path) -> Result<(Checkpoint, DurableState), SegmentError> {
        let (checkpoint, archive) = self.read_archive(path)?;
        let files = Arc::clone(&self.files);
        let dir = self.index_dir();
        let index = match Index::open(files, dir.clone(), &checkpoint.tables) {
            Ok(index) => index,
            Err(error) if matches!(error, SegmentError::Io { .. }) && !error.is_loss() => {
                return Err(error);
            }
            Err(error) => {
                tracing::warn!(%error, "rebuilding the index from the history");
                let index = Index::empty(Arc::clone(&self.files), dir)?;
                index.reserve(&checkpoint.tables);
                // Failed attempts must not accumulate files.
                if let Some(tables) = self.kept_tables() {
                    index.reserve(&tables);
                    index.remove_others(&tables).at(&self.index_dir())?;
                }
                let mut rebuilt = DurableState::new(archive, index.clone());
                rebuilt.index = rebuilt.add_records(index, Offset::ZERO, &|| true).await?;
                self.replace_tables(&rebuilt).await?;
                return Ok((checkpoint, rebuilt));
            }
        };
        Ok((checkpoint, DurableState::new(archive, index)))
    }

    /// Reads the checkpoint at `path` and its archive, without changes to the files.
    pub(super) fn read_archive(&self, path: &Path) -> Result<(Checkpoint, Archive), SegmentError> {
        let (offset, checkpoint) = self.read_alone(path)?;
        let files = Arc::clone(&self.files);
        let options = self.options.clone();
        let archive = Archive::open(files, self.history_dir(), options, &checkpoint.archive)?;
        if archive.last().0 != offset {
            let what = "its offset differs from that of its history";
            return Err(SegmentError::foreign(path, what));
        }
        Ok((checkpoint, archive))
    }

    /// Opens the index of a checkpoint, without changes to the files.
    pub(super) fn read_index(&self, checkpoint: &Checkpoint) -> Result<Index, SegmentError> {
        Index::open(Arc::clone(&self.files), self.index_dir(), &checkpoint.tables)
    }

    pub(super) fn read_alone(&self, path: &Path) -> Result<(u64, Checkpoint), SegmentError> {
        let found = read_whole(&*self.files, path, FileKind::Checkpoint)?;
        let foreign = |what| SegmentError::foreign(path, what);
        let (offset, payload) = found.ok_or_else(|| foreign("it was removed"))?;
        let checkpoint = Checkpoint::decode(payload).ok_or_else(|| foreign("unknown format"))?;
        Ok((offset, checkpoint))
    }

    /// Writes a checkpoint of `durable` and the engine as of `index`, and removes unreferenced
    /// files. Returns the manifest for other nodes.
    pub(crate) async fn write(
        &self,
        incarnation: u64,
        index: LogIndex,
        engine: Bytes,
        durable: &DurableState,
    ) -> Result<Manifest, SegmentError> {
        let manifest = Manifest::of(incarnation, index, &engine, durable);
        let checkpoint = Checkpoint {
            incarnation,
            index,
            engine,
            archive: durable.archive.manifest(),
            tables: durable.index.tables(),
        };
        let offset = durable.offset().0;
        let path = self.path(offset);
        let payload = checkpoint.encode();
        write_whole(&*self.files, &path, FileKind::Checkpoint, offset, &payload).await?;
        self.remove_others(durable);
        Ok(manifest)
    }

    /// Makes the checkpoint at the offset of `rebuilt` list the tables of its index.
    pub(crate) async fn replace_tables(&self, rebuilt: &DurableState) -> Result<(), SegmentError> {
        let path = self.path(rebuilt.offset().0);
        let (offset, checkpoint) = self.read_alone(&path)?;
        let payload = Checkpoint { tables: rebuilt.index.tables(), ..checkpoint }.encode();
        write_whole(&*self.files, &path, FileKind::Checkpoint, offset, &payload).await
    }

    /// Removes old checkpoints, and all files that neither `durable` nor a remaining checkpoint
    /// references.
    pub(crate) fn remove_others(&self, durable: &DurableState) {
        let removed = self.try_remove_others(durable).map_err(|error| error.to_string());
        self.removals.note(&self.dir, None, removed);
    }

    fn try_remove_others(&self, durable: &DurableState) -> io::Result<()> {
        durable.archive.remove_others()?;
        let checkpoints = self.newest_first()?;
        // An unreadable checkpoint may list any table, so none is removed.
        let Some(mut tables) = self.kept_tables() else { return Ok(()) };
        for path in checkpoints.iter().skip(CHECKPOINTS_KEPT) {
            self.files.remove(path)?;
        }
        tables.extend(durable.index.tables());
        let pinned = self.pinned.lock();
        tables.extend(pinned.iter().map(|table| table.name));
        if !self.table_pin.is_in_use() {
            durable.index.remove_others(&tables)?;
        }
        drop(pinned);
        self.remove_former_generations(&durable.archive)
    }

    /// Removes the generations of segments that neither `archive` nor a checkpoint has, unless they are pinned.
    fn remove_former_generations(&self, archive: &Archive) -> io::Result<()> {
        let mut former = archive.other_generations()?;
        if former.is_empty() || self.segment_pin.is_in_use() {
            return Ok(());
        }
        for path in self.newest_first()? {
            let (_, checkpoint) = self.read_alone(&path)?;
            let Some(listed) = ArchiveManifest::decode(checkpoint.archive) else { return Ok(()) };
            former.retain(|name| listed.sealed.iter().all(|sealed| sealed.name() != *name));
            former.retain(|name| {
                *name != SegmentName::original(listed.tail.first) || listed.tail.end == 0
            });
        }
        former.into_iter().try_for_each(|name| archive.remove_generation(name))
    }

    pub(crate) fn pin_segments(&self) -> SegmentPin {
        self.segment_pin.acquire()
    }

    /// Calls `replace` if no [`SegmentPin`] exists. None is taken before it returns.
    pub(crate) fn unless_pinned<T>(&self, replace: impl FnOnce() -> T) -> Option<T> {
        let pin = self.segment_pin.0.lock();
        (pin.strong_count() == 0).then(replace)
    }

    /// Keeps all tables until the result is dropped.
    pub(crate) fn pin_all_tables(&self) -> Arc<()> {
        self.table_pin.acquire()
    }

    /// Adds `tables` to the pinned tables, and unpins all that are not `wanted` or no longer exist. Returns the pinned
    /// tables.
    pub(super) fn pin(
        &self,
        tables: Vec<TableFingerprint>,
        wanted: &dyn Fn(&TableFingerprint) -> bool,
    ) -> Vec<TableFingerprint> {
        let mut pinned = self.pinned.lock();
        // A pinned table may have been merged meanwhile, and is then listed here only.
        pinned.extend(tables);
        pinned.retain(|table| {
            let path = table_path(&self.index_dir(), table.name);
            let is_gone = |error: io::Error| error.kind() == io::ErrorKind::NotFound;
            wanted(table) && !self.files.open(&path, Open::Read).is_err_and(is_gone)
        });
        pinned.sort_by_key(|table| table.name);
        pinned.dedup();
        pinned.clone()
    }

    /// The file with the engine of a checkpoint, and its position there.
    ///
    /// # Errors
    /// When the checkpoint does not exist any more.
    pub(super) fn engine_at(&self, manifest: &Manifest) -> Result<(PathBuf, u64), SegmentError> {
        let path = self.path(manifest.offset().0);
        let reader = SegmentReader::open(&*self.files, &path, FileKind::Checkpoint)?;
        let archive = manifest.archive.encode().len();
        let before = Checkpoint::engine_offset(manifest.tables.len(), archive);
        let payload = before + usize::try_from(manifest.engine.length).unwrap_or(usize::MAX / 2);
        let start = reader.start() + frame_bytes(0);
        let mut head = [0; 24];
        let file = self.files.open(&path, Open::Read);
        file.and_then(|file| file.read_at(&mut head, start)).at(&path)?;
        let LogIndex { term, index } = manifest.index;
        let is_it = numbers::encode(&[manifest.incarnation, term, index]) == head[..];
        // Checkpoints may share an offset: entries without a counted effect lie between them.
        if !is_it || reader.len()? != reader.start() + frame_bytes(payload) {
            let what = "it is the checkpoint of another log index";
            return Err(SegmentError::Foreign { path, what });
        }
        Ok((path, start + before as u64))
    }

    fn path(&self, offset: u64) -> PathBuf {
        self.dir.join(format!("{offset:016x}{EXTENSION}"))
    }

    /// The tables of the remaining checkpoints; none if one of these cannot be read.
    fn kept_tables(&self) -> Option<Vec<TableName>> {
        let mut tables = Vec::new();
        for path in self.newest_first().ok()?.iter().take(CHECKPOINTS_KEPT) {
            tables.extend(self.read_alone(path).ok()?.1.tables);
        }
        Some(tables)
    }

    pub(super) fn newest_first(&self) -> Result<Vec<PathBuf>, SegmentError> {
        let names = list_if_found(&*self.files, &self.dir).at(&self.dir)?;
        let own = names.iter().filter(|name| name.ends_with(EXTENSION) && !name.starts_with('.'));
        Ok(own.rev().map(|name| self.dir.join(name)).collect::<Vec<_>>())
    }
}
