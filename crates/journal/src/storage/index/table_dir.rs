use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_host::Files;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::merge::Merge;
use super::table::Table;
use super::{Options, TableName};
use crate::storage::segment::{AtPath, SegmentError, list_if_found};

const EXTENSION: &str = ".index";

/// The extension that is added to corrupt tables.
const CORRUPT_SUFFIX: &str = ".damaged";

pub(crate) fn table_path(dir: &Path, name: TableName) -> PathBuf {
    dir.join(format!("{:016x}{EXTENSION}", name.0))
}

/// True if `path` names a table.
pub(crate) fn is_table_path(path: &Path) -> bool {
    path.file_name().and_then(|name| number(name.to_str()?)).is_some()
}

/// The directory of the tables, shared by all versions of an index.
#[derive(Debug)]
pub(super) struct TableDir {
    pub(super) files: Arc<dyn Files>,
    pub(super) path: PathBuf,
    pub(super) options: Options,
    /// The number of the next table. Greater than those of all files at the start, so that no table
    /// gets the name of one in a checkpoint.
    next: Arc<AtomicU64>,
    /// Notified when a table is corrupt, or should be verified.
    pub(super) doubts: Arc<Notify>,
    /// The merge that continues with the next change. Locked only to take it or to put it back.
    paused: Mutex<PausedMerge>,
}

/// A merge that is paused between two changes.
#[derive(Debug, Default)]
struct PausedMerge {
    merge: Option<Merge>,
    /// The name of its output, also while the merge is running.
    output: Option<TableName>,
}

impl TableDir {
    pub(super) fn new(
        files: Arc<dyn Files>,
        dir: PathBuf,
        options: Options,
    ) -> Result<Self, SegmentError> {
        let names = list_if_found(&*files, &dir).at(&dir)?;
        let last = names.iter().filter_map(|name| number(name)).max();
        let next = Arc::new(AtomicU64::new(last.map_or(1, |last| last + 1)));
        let doubts = Arc::default();
        let paused = Mutex::default();
        Ok(Self { files, path: dir, options, next, doubts, paused })
    }

    /// The same directory for another index, which has merges of its own.
    pub(super) fn for_another_index(&self) -> Self {
        Self {
            files: Arc::clone(&self.files),
            path: self.path.clone(),
            options: self.options,
            next: Arc::clone(&self.next),
            doubts: Arc::clone(&self.doubts),
            paused: Mutex::default(),
        }
    }

    /// Keeps `name` from being used for a new table.
    pub(super) fn reserve(&self, name: TableName) {
        self.next.fetch_max(name.0.saturating_add(1), Ordering::Relaxed);
    }

    pub(super) fn path(&self, name: TableName) -> PathBuf {
        table_path(&self.path, name)
    }

    pub(super) fn next_name(&self) -> TableName {
        // Relaxed: only uniqueness matters, and no other memory depends on it.
        TableName(self.next.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) fn take_merge(&self) -> Option<Merge> {
        self.paused.lock().merge.take()
    }

    pub(super) fn set_merge(&self, merge: Option<Merge>) {
        let mut paused = self.paused.lock();
        paused.output = merge.as_ref().map(|merge| merge.output.name);
        paused.merge = merge;
    }

    /// True if `error` is a loss in one of `tables`. That table is then marked as corrupt. It is also renamed, so that
    /// a start rebuilds the index if this process has not.
    ///
    /// Open readers continue to use the file. The rename need not be durable: after a power failure
    /// the corruption is found again.
    #[cold]
    pub(super) fn report(&self, tables: &[Arc<Table>], error: &SegmentError) -> bool {
        let path = error.path();
        let table = tables.iter().find(|table| self.path(table.name) == path);
        let Some(table) = table else { return false };
        if !error.is_loss() {
            return false;
        }
        // Relaxed: the notification orders it for the task that rebuilds the index.
        if !table.is_corrupt.swap(true, Ordering::Relaxed) {
            let mut aside = path.to_owned().into_os_string();
            aside.push(CORRUPT_SUFFIX);
            let renamed = self.files.rename(path, aside.as_ref()).is_ok();
            tracing::error!(%error, renamed, "the index is corrupt; rebuilding it from the history");
            self.doubts.notify_one();
        }
        true
    }

    pub(super) fn remove_others(&self, keep: &[TableName]) -> io::Result<()> {
        let output = self.paused.lock().output;
        for name in self.files.list(&self.path)? {
            let Some(number) = number(&name).map(TableName) else { continue };
            let is_kept = name.ends_with(EXTENSION) && keep.contains(&number);
            if !is_kept && output != Some(number) {
                self.files.remove(&self.path.join(name))?;
            }
        }
        Ok(())
    }
}

/// The number in the file name of a table, also of a renamed one.
pub(super) fn number(name: &str) -> Option<u64> {
    let name = name.strip_suffix(CORRUPT_SUFFIX).unwrap_or(name);
    u64::from_str_radix(name.strip_suffix(EXTENSION)?, 16).ok()
}
