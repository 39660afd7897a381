//! The index: a sorted map from keys to values, in immutable tables on disk.
//!
//! It is a log-structured merge-tree (O'Neil, Cheng, Gawlick, O'Neil, Acta Informatica 1996)
//! without a memtable: each batch of changes becomes a table, and lookups go from the newest table
//! to the oldest. [Four tables of similar size](tiers) are [merged](merge) into one, so the number
//! of tables and the write amplification grow with the logarithm of the data.
//!
//! An index is an immutable value: a change returns a new one, and the old one stays readable while
//! it is held. The checkpoint that lists its tables decides which one is current.
//!
//! The journal keeps its records in one index. [`store`] adds a memtable and a manifest, for the indexes of aggregates.

mod block;
pub(crate) mod bloom_filter;
mod builder;
mod changes;
mod compaction;
mod footer;
mod merge;
mod older;
mod range;
mod scrub;
mod searched;
pub mod store;
mod table;
pub(crate) mod table_check;
mod table_dir;
mod table_filter;
mod tiers;
pub(crate) mod verify;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use catga_host::Files;
use tokio::sync::Notify;

use self::compaction::LargeMerge;
use self::table::Table;
use self::table_dir::TableDir;
use crate::storage::segment::SegmentError;

pub(crate) use self::changes::Changes;
pub(crate) use self::scrub::IndexScrub;
pub(crate) use self::table_dir::{is_table_path, table_path};

/// The number of a table, which names its file. Newer tables have greater numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TableName(pub(crate) u64);

/// Identifies the contents of a table on any node: tables of equal length and hash are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableFingerprint {
    /// The table's name on the node that reports it.
    pub(crate) name: TableName,
    /// The size of the file.
    pub(crate) length: u64,
    /// The hash over the blocks.
    pub(crate) hash: u64,
}

impl TableFingerprint {
    /// True if both tables have the same contents.
    pub(crate) fn has_same_contents(&self, other: &Self) -> bool {
        (self.length, self.hash) == (other.length, other.hash)
    }
}

/// A key and its new value; none to delete it.
pub(crate) type KeyChange = (Bytes, Option<Bytes>);

/// Returns whether a key and its value have expired, so that a merge drops them. That may uncover an older value of
/// the key, which must have expired too.
pub(crate) type IsExpired<'a> = &'a (dyn Fn(&[u8], &[u8]) -> bool + Sync);

/// The form of the tables, and the limits on the work of compactions.
#[derive(Clone, Copy, Debug)]
struct Options {
    /// The minimum merge budget of a change, in bytes.
    merge_bytes_min: u64,
    /// The merge budget of a change, as a multiple of its size.
    merge_factor: u64,
    /// The upper bound of the lowest tier.
    tier_bytes: u64,
    /// A block ends once it reaches this size: small enough to be read for one key, and large enough that the first keys
    /// of all blocks fit into memory.
    block_bytes: usize,
    /// True if each table has the [tallies](store#counting) by which ranges are counted.
    has_tallies: bool,
    /// True if tables go to other nodes and into backups, so that every release must read them.
    is_portable: bool,
}

impl Options {
    /// The options of an [`OrderedStore`](store::OrderedStore). A page reads a block for each of its states, so they
    /// are small. Still smaller ones would hardly be read faster, and their keys would take much memory.
    fn of_store() -> Self {
        Self { block_bytes: 2 << 10, has_tallies: true, is_portable: false, ..Self::default() }
    }
}

impl Default for Options {
    fn default() -> Self {
        // A disk writes the minimum budget in less than the second between two checkpoints. It is four times the size
        // of a usual batch.
        //
        // Each third checkpoint rewrites the lowest tier, and a backup then stores it again. So that tier is small.
        Self {
            merge_bytes_min: 32 << 20,
            merge_factor: 8,
            tier_bytes: 256 << 10,
            block_bytes: 16 << 10,
            has_tallies: false,
            is_portable: true,
        }
    }
}

/// A sorted map on disk.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    dir: Arc<TableDir>,
    /// Newest first.
    tables: Arc<Vec<Arc<Table>>>,
}

impl Index {
    /// An empty index in the directory `dir`.
    pub(crate) fn empty(files: Arc<dyn Files>, dir: PathBuf) -> Result<Self, SegmentError> {
        Self::with_options(files, dir, Options::default())
    }

    fn with_options(
        files: Arc<dyn Files>,
        dir: PathBuf,
        options: Options,
    ) -> Result<Self, SegmentError> {
        let dir = Arc::new(TableDir::new(files, dir, options)?);
        Ok(Self { dir, tables: Arc::default() })
    }

    /// Opens the index with these [`tables`](Self::tables). Reads the first key of each block and
    /// the filters, which are held in memory.
    ///
    /// # Errors
    /// When a table is missing, or one of these parts is corrupt.
    pub(crate) fn open(
        files: Arc<dyn Files>,
        dir: PathBuf,
        tables: &[TableName],
    ) -> Result<Self, SegmentError> {
        Self::empty(files, dir)?.with_tables(tables)
    }

    fn with_tables(self, tables: &[TableName]) -> Result<Self, SegmentError> {
        let open = |name: &TableName| Table::open(&self.dir, *name).map(Arc::new);
        let tables = tables.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        Ok(Self { dir: self.dir, tables: Arc::new(tables) })
    }

    /// Looks up `key`.
    ///
    /// # Errors
    /// When a table is corrupt or cannot be read. A corrupt table is [reported](Self::report).
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, SegmentError> {
        let hash = bloom_filter::hash(key);
        for table in &*self.tables {
            if let Some(value) = table.get(key, hash).inspect_err(|e| _ = self.report(e))? {
                return Ok(value);
            }
        }
        Ok(None)
    }

    /// Applies `changes`. They are durable on return.
    ///
    /// # Errors
    /// On an I/O error, such as a full disk. This index is then unchanged, as after a cancellation, and may be
    /// changed again.
    pub(crate) async fn with_changes(&self, changes: Changes) -> Result<Self, SegmentError> {
        let tables =
            compaction::add(&self.dir, &self.tables, changes, &|_, _| false, LargeMerge::Now)
                .await?;
        Ok(Self { dir: Arc::clone(&self.dir), tables: Arc::new(tables) })
    }

    /// As [`with_changes`](Self::with_changes); merges also drop expired keys. It leaves a large merge to
    /// [`continue_merge`](Self::continue_merge), so that the caller can first free what the new index replaces.
    pub(crate) async fn with_changes_expiring(
        &self,
        changes: Changes,
        is_expired: IsExpired<'_>,
    ) -> Result<Self, SegmentError> {
        let tables =
            compaction::add(&self.dir, &self.tables, changes, is_expired, LargeMerge::Later)
                .await?;
        Ok(Self { dir: Arc::clone(&self.dir), tables: Arc::new(tables) })
    }

    /// Does the work that [`with_changes_expiring`](Self::with_changes_expiring) has left. If that completes the merge,
    /// returns the index with its output, which has the same contents.
    pub(crate) async fn continue_merge(
        &self,
        is_expired: IsExpired<'_>,
    ) -> Result<Option<Self>, SegmentError> {
        let tables = compaction::continue_merge(&self.dir, &self.tables, is_expired).await?;
        Ok(tables.map(|tables| Self { dir: Arc::clone(&self.dir), tables: Arc::new(tables) }))
    }

    /// The names of its tables, newest first.
    pub(crate) fn tables(&self) -> Vec<TableName> {
        self.tables.iter().map(|table| table.name).collect::<Vec<_>>()
    }

    /// Identifies its tables, newest first.
    pub(crate) fn fingerprints(&self) -> Vec<TableFingerprint> {
        self.tables.iter().map(|table| table.fingerprint()).collect::<Vec<_>>()
    }

    /// An unused name for a table from another node.
    pub(crate) fn next_name(&self) -> TableName {
        self.dir.next_name()
    }

    /// An empty index in the same directory.
    pub(crate) fn new_empty(&self) -> Self {
        Self { dir: Arc::new(self.dir.for_another_index()), tables: Arc::default() }
    }

    /// Keeps the names of lost tables from being used again, since a checkpoint still lists them.
    pub(crate) fn reserve(&self, names: &[TableName]) {
        names.iter().for_each(|name| self.dir.reserve(*name));
    }

    /// Marks the index as corrupt, and returns true, if `error` is a loss in one of its tables.
    pub(crate) fn report(&self, error: &SegmentError) -> bool {
        self.dir.report(&self.tables, error)
    }

    /// True if the index must be rebuilt. Its intact blocks can still be read.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.tables.iter().any(|table| table.is_corrupt.load(Ordering::Relaxed))
    }

    /// Wakes the task that verifies and rebuilds the index; notified when a table is reported.
    pub(crate) fn doubts(&self) -> Arc<Notify> {
        Arc::clone(&self.dir.doubts)
    }

    /// Removes all tables but those in `keep` and the output of a running merge.
    pub(crate) fn remove_others(&self, keep: &[TableName]) -> io::Result<()> {
        self.dir.remove_others(keep)
    }

    /// The error of an invalid value in the index.
    #[cold]
    pub(crate) fn foreign(&self, what: &'static str) -> SegmentError {
        SegmentError::foreign(&self.dir.path, what)
    }
}
