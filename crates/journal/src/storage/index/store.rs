//! [`OrderedStore`]: a sorted map that takes changes in memory, and saves them as an `Index` from time to time.
//!
//! The runtime keeps the indexes of aggregates in such a store. Their contents can be rebuilt from the history, so a
//! crash may lose the changes since the last save. In return, neither a write nor a read waits for a sync.
//!
//! The store is a list of *layers*, newest first: *runs* in memory, and then the tables of the index. A layer
//! never changes, so a [`Snapshot`] is only a copy of that list.
//!
//! # Counting
//! Each layer knows for each block how many more values than deletions precede that block: its *tally*. The number of
//! keys in a range is the sum of the layers' tallies in that range, which takes at most two blocks of each layer. For
//! example, a table with 900 values in the range and a run with 3 deletions make 897 keys.
//!
//! The sum is right only if each deletion cancels exactly one value. So a key in a range that is counted or scanned
//! must be written at most once, and deleted at most once. Keys that are only looked up may be overwritten.
//!
//! - `layer` gives runs and tables one interface.
//! - `indexed_block` searches within a block.
//! - `cache` keeps the blocks of tables that are read often.
//! - `run` builds and merges the layers in memory.
//! - `flush` writes them as a table.
//! - `snapshot` looks up keys, and counts ranges.
//! - `cursor` reads one layer in the order of its keys.
//! - `merged` reads several layers in the order of their keys.
//! - `scan` reads and seeks within a range, and jumps over what is skipped or deleted.

mod cache;
mod cursor;
mod flush;
mod indexed_block;
mod layer;
mod merged;
mod run;
mod scan;
mod snapshot;
#[cfg(test)]
mod tests;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::Files;
use catga_vocabulary::Offset;
use parking_lot::Mutex;
use prost::Message;

pub use self::cache::BlockCache;
use self::cache::StoreCache;
use self::layer::Layer;
pub use self::scan::{Direction, Entry, RangeScan};
pub use self::snapshot::{KeyRange, Snapshot};
pub use super::changes::Changes;
use super::{Index, Options, TableName};
use crate::storage::segment::{AtPath, FileKind, SegmentError, read_whole, write_whole};

/// The name of the file that lists the tables.
const MANIFEST: &str = "manifest";

/// A write merges no runs with more keys than this if the store is on disk. A save follows soon, which merges them anyway.
const MERGED_KEYS_MAX: u64 = 32_768;

/// A sorted map of bytes. No key may begin with the byte 255.
#[derive(Debug)]
pub struct OrderedStore {
    /// Locked only to copy or to replace the snapshot.
    current: Mutex<Snapshot>,
    /// How many of the newest layers a write may merge. The layers below them are being saved, or are tables. A write
    /// holds this lock until it has replaced the snapshot.
    open_runs: Mutex<usize>,
    /// Locked for the time of a save. `None` if the store is only in memory.
    disk: Option<tokio::sync::Mutex<Tables>>,
}

/// The part of a store that is on disk.
#[derive(Debug)]
struct Tables {
    index: Index,
    cache: StoreCache,
}

/// A save that has begun. It covers the writes up to its [`offset`](Self::offset).
#[derive(Debug)]
pub struct Save<'a> {
    store: &'a OrderedStore,
    disk: tokio::sync::MutexGuard<'a, Tables>,
    frozen: Snapshot,
}

/// The contents of the file [`MANIFEST`]. The position of its frame is the offset of the save.
#[derive(Message)]
struct Manifest {
    /// The names of the tables, newest first.
    #[prost(uint64, repeated, tag = "1")]
    tables: Vec<u64>,
    #[prost(bytes = "bytes", tag = "2")]
    note: Bytes,
}

impl OrderedStore {
    /// An empty store that is never saved.
    pub fn in_memory() -> Self {
        Self { current: Mutex::default(), open_runs: Mutex::new(0), disk: None }
    }

    /// Opens the store in `dir`, and returns it with the note of its last save. Blocks the thread.
    ///
    /// A store that was never saved is empty and has no note. So is one whose files are damaged or have another format.
    ///
    /// # Errors
    /// When a file may be intact but cannot be read, as when too many files are open.
    pub fn open(
        files: Arc<dyn Files>,
        dir: PathBuf,
        cache: Arc<BlockCache>,
    ) -> Result<(Self, Option<Bytes>), SegmentError> {
        Self::open_with(Index::with_options(files, dir, Options::of_store())?, cache)
    }

    fn open_with(
        empty: Index,
        cache: Arc<BlockCache>,
    ) -> Result<(Self, Option<Bytes>), SegmentError> {
        let saved = match read_saved(&empty) {
            Err(error) if error.is_loss() || matches!(error, SegmentError::Format { .. }) => {
                tracing::warn!(%error, "the files of an index are unusable; it is built again");
                None
            }
            saved => saved?,
        };
        let cache = StoreCache::new(cache);
        let Some(Saved { index, offset, note }) = saved else {
            return Ok((Self::on_disk(Tables { index: empty, cache }, Offset::ZERO), None));
        };
        Ok((Self::on_disk(Tables { index, cache }, offset), Some(note)))
    }

    fn on_disk(tables: Tables, offset: Offset) -> Self {
        let snapshot = Snapshot { layers: tables.layers().collect(), offset };
        let disk = Some(tokio::sync::Mutex::new(tables));
        Self { current: Mutex::new(snapshot), open_runs: Mutex::new(0), disk }
    }

    /// The contents as they are now. Later writes do not change the snapshot.
    pub fn snapshot(&self) -> Snapshot {
        self.current.lock().clone()
    }

    /// Applies `changes` in memory, all at once, and sets the [offset](Snapshot::offset) of the store.
    ///
    /// # Errors
    /// When a table cannot be read. The store is then unchanged.
    pub fn write(&self, changes: Changes, offset: Offset) -> Result<(), SegmentError> {
        let mut open_runs = self.open_runs.lock();
        let Some(newest) = run::of_changes(changes) else {
            self.current.lock().offset = offset;
            return Ok(());
        };
        let keys_max = if self.disk.is_some() { MERGED_KEYS_MAX } else { u64::MAX };
        let layers = self.snapshot().layers;
        let (merged, replaced) = run::merge_due(newest, &layers, *open_runs, keys_max)?;

        // A save may have replaced older layers meanwhile, but never one of the open runs.
        let mut current = self.current.lock();
        let kept = current.layers[replaced..].iter().cloned();
        *current = Snapshot { layers: std::iter::once(merged).chain(kept).collect(), offset };
        *open_runs = *open_runs + 1 - replaced;
        Ok(())
    }

    /// Waits for a running save, and begins the next. `None` if the store is only in memory.
    pub async fn begin_save(&self) -> Option<Save<'_>> {
        let disk = self.disk.as_ref()?.lock().await;
        let mut open_runs = self.open_runs.lock();
        *open_runs = 0;
        Some(Save { store: self, disk, frozen: self.snapshot() })
    }

    /// Waits until no save is running.
    pub async fn wait_for_save(&self) {
        if let Some(disk) = &self.disk {
            drop(disk.lock().await);
        }
    }

    /// Empties the store, and removes its files. Blocks the thread. No write may run meanwhile.
    ///
    /// # Errors
    /// When a file cannot be removed.
    pub async fn clear(&self) -> Result<(), SegmentError> {
        let mut disk = match &self.disk {
            Some(disk) => Some(disk.lock().await),
            None => None,
        };
        *self.open_runs.lock() = 0;
        *self.current.lock() = Snapshot::default();
        let Some(Tables { index, .. }) = disk.as_deref_mut() else { return Ok(()) };
        *index = index.new_empty();

        // The manifest must be gone for good before another table gets a name that it lists.
        let dir = &index.dir.path;
        match index.dir.files.remove(&dir.join(MANIFEST)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error).at(dir),
            Ok(()) => index.dir.files.sync_dir(dir).await.at(dir)?,
        }
        match index.remove_others(&[]) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.at(dir),
        }
    }
}

impl Save<'_> {
    /// The offset of the last write that is saved.
    pub fn offset(&self) -> Offset {
        self.frozen.offset
    }

    /// Writes the runs as a table, merges tables that are due, and stores `note`. All is durable on return. Blocks the
    /// thread.
    ///
    /// # Errors
    /// On an I/O error, such as a full disk. The store keeps its contents, and the next save covers them. After a
    /// [loss](SegmentError::is_loss), the store must be [cleared](OrderedStore::clear).
    pub async fn finish(mut self, note: Bytes) -> Result<(), SegmentError> {
        let files = Arc::clone(&self.disk.index.dir.files);
        let dir = self.disk.index.dir.path.clone();
        files.create_dir(&dir).await.at(&dir)?;

        let layers = &self.frozen.layers;
        let runs = &layers[..layers.len() - self.disk.index.tables.len()];
        let index = flush::with_runs(&self.disk.index, runs).await?;
        if index.is_corrupt() {
            return Err(index.foreign("a merge has found a damaged table"));
        }
        self.replace_frozen(index);

        let tables = self.disk.index.tables();
        let manifest = Manifest { tables: tables.iter().map(|name| name.0).collect(), note };
        let manifest = manifest.encode_to_vec();
        write_whole(&*files, &dir.join(MANIFEST), FileKind::View, self.offset().0, &manifest)
            .await?;
        self.disk.index.remove_others(&tables).at(&dir)
    }

    /// Replaces the saved runs and the former tables by the tables of `index`.
    fn replace_frozen(&mut self, index: Index) {
        self.disk.index = index;
        let mut current = self.store.current.lock();
        let newer = &current.layers[..current.layers.len() - self.frozen.layers.len()];
        current.layers = newer.iter().cloned().chain(self.disk.layers()).collect();
    }
}

impl Drop for Save<'_> {
    /// Lets writes merge the runs again that a failed save has left. Otherwise each retry on a full disk would add a layer.
    fn drop(&mut self) {
        let mut open_runs = self.store.open_runs.lock();
        *open_runs = self.store.snapshot().layers.len() - self.disk.index.tables.len();
    }
}

/// What the last save has written.
struct Saved {
    index: Index,
    offset: Offset,
    note: Bytes,
}

/// Opens the tables that the manifest lists, in the directory of `empty`. `None` if there is no manifest.
fn read_saved(empty: &Index) -> Result<Option<Saved>, SegmentError> {
    let path = empty.dir.path.join(MANIFEST);
    let Some((offset, bytes)) = read_whole(&*empty.dir.files, &path, FileKind::View)? else {
        return Ok(None);
    };
    let manifest = Manifest::decode(bytes).map_err(|_| empty.foreign("invalid manifest"))?;
    let names: Vec<_> = manifest.tables.into_iter().map(TableName).collect();
    let index = empty.clone().with_tables(&names)?;
    Ok(Some(Saved { index, offset: Offset(offset), note: manifest.note }))
}

impl Tables {
    fn layers(&self) -> impl Iterator<Item = Layer> {
        self.index.tables.iter().map(|table| Layer::Table(Arc::clone(table), self.cache.clone()))
    }
}
