use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use catga_host::{BoxFuture, Files, Lock, Open};

use super::catalog::Catalog;
use super::manifest::BackupManifest;
use super::store::BackupStore;
use super::stored_piece::{StoredPiece, length_of};
use super::verify::{engine, faults};
use super::{Backup, BackupError, ErasedPeople, RestorePoint, Which, erased_lists};
use crate::storage::archive::{self, Archive, SegmentName};
use crate::storage::checkpoint::manifest::Piece;
use crate::storage::checkpoint::{CheckpointStore, DurableState};
use crate::storage::index::{Index, TableName, table_path};
use crate::storage::segment::{AtPath, SegmentError, replace_first};
use crate::{FileReport, LogSnapshot};

/// A verified backup. In a directory, its lock keeps other backups from being added and pieces from being removed. A
/// bucket keeps its pieces for at least a day.
#[derive(Debug)]
pub struct WholeBackup {
    store: BackupStore,
    backup_manifest: BackupManifest,
    engine: Bytes,
    erased: ErasedPeople,
    of_other_journals: Vec<u64>,
    /// See [`RestorePoint::known_until_ms`].
    known_until_ms: u64,
    /// The bytes that were restored, and those of the whole backup.
    progress: (AtomicU64, u64),
    _lock: Option<Lock>,
}

impl WholeBackup {
    pub(super) fn read(store: BackupStore, which: Which) -> Result<Self, BackupError> {
        let lock = store.lock_if_any()?;
        let number = store.find_number(which)?;
        let dir = store.dir.clone();
        let catalog = Catalog::read(&store, &store.numbers()?)?;
        if !matches!(which, Which::Number(_)) {
            catalog.check_unambiguous(&store, number)?;
        }
        let corrupt = |faults| BackupError::Damaged { dir: dir.clone(), number, faults };
        let one = |path: &Path, error: SegmentError| {
            if store.is_outage(&error) {
                BackupError::File(error)
            } else {
                corrupt(vec![FileReport::new(path.to_owned(), Err(error))])
            }
        };
        let path = store.path(number);
        let backup_manifest = store.read(number).map_err(|error| one(&path, error))?;
        let faults = faults(&store, &backup_manifest)?;
        if !faults.is_empty() {
            return Err(corrupt(faults));
        }
        let engine = engine(&store, &backup_manifest).map_err(|error| one(&path, error))?;
        let of_other_journals = catalog.of_other_journals(backup_manifest.manifest.incarnation);
        let known_until_ms = catalog.newest_first().map(|entry| entry.at_ms).fold(1, u64::max);
        let erased = erased_people(&store, catalog, &backup_manifest)?;
        let progress = (AtomicU64::new(0), backup_manifest.backup().bytes);
        Ok(Self {
            store,
            backup_manifest,
            engine,
            erased,
            of_other_journals,
            known_until_ms,
            progress,
            _lock: lock,
        })
    }

    /// Where a log on a server continues after the backup.
    #[doc(hidden)]
    pub fn bookmark(&self) -> Option<Bytes> {
        self.backup_manifest.bookmark.clone()
    }

    /// The description of the backup.
    pub fn backup(&self) -> Backup {
        self.backup_manifest.backup()
    }

    /// The people whom the directory lists as erased, apart from those of unrelated journals.
    ///
    /// # Errors
    /// None: the list was read when the backup was verified.
    pub fn erased_people(&self) -> Result<ErasedPeople, BackupError> {
        Ok(self.erased.clone())
    }

    /// The numbers of the backups in the directory that are of another journal than this one, oldest first.
    pub fn of_other_journals(&self) -> &[u64] {
        &self.of_other_journals
    }

    /// Writes what the first start of the journal `incarnation` must record into its data directory `dir`: the
    /// [`RestorePoint`] and the [`ErasedPeople`]. Durable on return.
    ///
    /// # Errors
    /// On an I/O error.
    ///
    /// # Cancel safety
    /// After dropping the future, `dir` may have either file.
    pub async fn prepare_first_start(
        &self,
        files: &dyn Files,
        dir: &Path,
        incarnation: u64,
    ) -> Result<(), BackupError> {
        if !self.erased.is_empty() {
            self.erased.write(files, dir).await?;
        }
        let end = self.backup().position;
        let point = RestorePoint {
            from: end.incarnation,
            upto: end.offset.0,
            to: incarnation,
            known_until_ms: self.known_until_ms,
        };
        Ok(point.write(files, dir).await?)
    }

    /// Restores the backup as the files of a replica in the empty directory `dir`. The
    /// `incarnation` must be a new one, since later effects are lost. Returns the snapshot from
    /// which the replica's log continues. Durable on return.
    ///
    /// # Errors
    /// On an I/O error, or when a piece has become corrupt.
    ///
    /// # Cancel safety
    /// Dropping the future leaves a partial copy in `dir`.
    pub fn restore<'a>(
        &'a self,
        files: &'a Arc<dyn Files>,
        dir: &'a Path,
        incarnation: u64,
    ) -> BoxFuture<'a, Result<LogSnapshot, BackupError>> {
        Box::pin(async move {
            let checkpoints = CheckpointStore::new(Arc::clone(files), dir.to_owned());
            checkpoints.empty().await?;
            let history = checkpoints.history_dir();
            let index = checkpoints.index_dir();
            let mut sealed = Vec::new();
            let mut tables = Vec::new();
            let mut tail = self.backup_manifest.manifest.archive.tail;
            for (piece, stored) in self.backup_manifest.pieces() {
                let (path, table) = match piece {
                    Piece::Sealed(segment) => {
                        sealed.push(segment);
                        (segment.name().path(&history), None)
                    }
                    Piece::Tail(segment) => {
                        tail = segment;
                        (SegmentName::original(segment.first).path(&history), None)
                    }
                    Piece::Table(_) => {
                        // Tables are listed oldest first, and newer ones have greater names.
                        let name = TableName(tables.len() as u64 + 1);
                        tables.push(name);
                        (table_path(&index, name), Some(name))
                    }
                    // Stored in the checkpoint.
                    Piece::Engine(_) => {
                        self.advance(length_of(stored));
                        continue;
                    }
                };
                self.copy(stored, &**files, &path, table).await?;
            }
            tables.reverse();
            for dir in [&history, &index] {
                files.sync_dir(dir).await.at(dir)?;
            }
            let segments = archive::ArchiveManifest { sealed, tail }.encode();
            let archive =
                Archive::open(Arc::clone(files), history, checkpoints.options(), &segments)?;
            let durable =
                DurableState::new(archive, Index::open(Arc::clone(files), index, &tables)?);
            let index = self.backup_manifest.manifest.index;
            let engine = self.engine.clone();
            let manifest = checkpoints.write(incarnation, index, engine, &durable).await?;
            Ok(LogSnapshot { upto: Some(manifest.index), data: manifest.encode() })
        })
    }

    /// Copies the [attached](super::Backups::attach) file `name` to the new file `path`. Its contents are verified and
    /// durable on return. The caller syncs its directory.
    ///
    /// # Errors
    /// On an I/O error, when the backup has no such file, or when a piece is corrupt.
    ///
    /// # Cancel safety
    /// Dropping the future leaves a partial copy.
    pub async fn restore_attached(
        &self,
        name: &str,
        files: &dyn Files,
        path: &Path,
    ) -> Result<(), BackupError> {
        let found = self.backup_manifest.attached.iter().find(|(own, _)| own == name);
        let missing = || SegmentError::foreign(Path::new(name), "the backup does not have it");
        Ok(self.copy(&found.ok_or_else(missing)?.1, files, path, None).await?)
    }

    fn advance(&self, bytes: u64) {
        let (done, all) = &self.progress;
        let done = done.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if let Some(report) = &self.store.options.progress {
            report.get()(done.min(*all), *all);
        }
    }

    /// Joins pieces to the file `path`, and writes the local name into a table.
    async fn copy(
        &self,
        pieces: &[StoredPiece],
        files: &dyn Files,
        path: &Path,
        table: Option<TableName>,
    ) -> Result<(), SegmentError> {
        let file = files.open(path, Open::Create).at(path)?;
        let mut at = 0_u64;
        for stored in pieces {
            self.store.read_piece(stored, &mut |bytes| {
                file.write_at(bytes, at).at(path)?;
                at += bytes.len() as u64;
                Ok(())
            })?;
            self.advance(stored.length);
        }
        if let Some(name) = table {
            replace_first(&*file, path, name.0)?;
        }
        file.sync().await.at(path)
    }
}

/// Reads the list of erased people, and checks that it includes everyone erased after `backup`.
fn erased_people(
    store: &BackupStore,
    catalog: Catalog,
    backup: &BackupManifest,
) -> Result<ErasedPeople, BackupError> {
    let list = erased_lists::read(store)?;
    // A backup contains all earlier erasures, so the newest backup can be restored without the list.
    let number = backup.number;
    let known = list.count().max(backup.erased);
    if let Some(later) = catalog.find(number, &|later| later.erased > known)? {
        return Err(BackupError::ErasuresMissing {
            path: erased_lists::path(store),
            number,
            later,
        });
    }
    Ok(erased_lists::with_lists_of_nodes(store, list)?.of_family(backup.family))
}
