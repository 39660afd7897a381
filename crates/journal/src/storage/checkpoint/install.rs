//! Installs the pieces of a snapshot as the replica's state.
//!
//! The previous checkpoint stays valid and readable at each step, until the new one is durable. Its
//! sealed segments and tables are not touched, since new files get new names. Its tail segment may
//! be replaced by a file that starts with the same records, which is why a tail is opened by its
//! records and not by its length.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use catga_host::Open;

use super::DurableState;
use super::local_pieces::LocalPieces;
use super::manifest::{Manifest, Piece};
use super::partial_piece::read_all;
use super::staging::Staging;
use crate::storage::archive::{self, Archive, SealedSegment, SegmentName, TailState};
use crate::storage::index::{Index, TableFingerprint, TableName, table_path};
use crate::storage::segment::{AtPath, SegmentError, replace_first};

/// The pieces that were installed already, by piece name.
#[derive(Debug, Default)]
pub(crate) struct InstalledPieces {
    tables: BTreeMap<String, TableName>,
    segments: BTreeMap<String, u64>,
}

impl Staging {
    /// Moves the pieces of `manifest` to their final paths, except those that `current` contains.
    /// The caller holds the [lock](Self::exclusive), and no checkpoint is written meanwhile. The
    /// returned state becomes current once its checkpoint is [written](CheckpointStore::write).
    ///
    /// # Errors
    /// When a piece is missing, or on an I/O error. After a [temporary](SegmentError::is_temporary)
    /// error this may be called again with the same `installed`.
    pub(crate) async fn install_snapshot(
        &self,
        manifest: &Manifest,
        current: &DurableState,
        installed: &mut InstalledPieces,
    ) -> Result<DurableState, SegmentError> {
        let checkpoints = &self.checkpoints;
        checkpoints.remove_rejected().await?;
        let local = LocalPieces::of(checkpoints, manifest, current);
        let tables = self.tables(manifest, current, &local, installed).await?;
        let segments = self.segments(manifest, current, &local, installed).await?;
        let files = Arc::clone(self.files());
        let dir = checkpoints.history_dir();
        let archive = Archive::open(files, dir, checkpoints.options(), &segments.encode())?;
        let files = Arc::clone(self.files());
        let dir = checkpoints.index_dir();
        Ok(DurableState::new(archive, Index::open(files, dir, &tables)?))
    }

    /// Reads the received engine.
    pub(crate) fn engine(&self, manifest: &Manifest) -> Result<Bytes, SegmentError> {
        let path = self.staged_path(&Piece::Engine(manifest.engine))?;
        let file = self.files().open(&path, Open::Read).at(&path)?;
        read_all(&*file, &path, manifest.engine.length)
    }

    /// Installs the tables, and returns their local names.
    async fn tables(
        &self,
        manifest: &Manifest,
        current: &DurableState,
        local: &LocalPieces,
        installed: &mut InstalledPieces,
    ) -> Result<Vec<TableName>, SegmentError> {
        let dir = self.checkpoints.index_dir();
        let mut names = Vec::new();
        for table in &manifest.tables {
            let piece = Piece::Table(*table);
            let existing = local.table(table).map(|TableFingerprint { name, .. }| name);
            let name = match existing.or_else(|| installed.tables.get(&piece.name()).copied()) {
                Some(name) => name,
                None => {
                    let path = self.staged_path(&piece)?;
                    let name = current.index.next_name();
                    let file = self.files().open(&path, Open::Write).at(&path)?;
                    replace_first(&*file, &path, name.0)?;
                    file.sync().await.at(&path)?;
                    self.files().rename(&path, &table_path(&dir, name)).at(&path)?;
                    installed.tables.insert(piece.name(), name);
                    name
                }
            };
            names.push(name);
        }
        self.sync(&dir).await?;
        Ok(names)
    }

    /// Installs the segments, and returns them with their local lengths.
    async fn segments(
        &self,
        manifest: &Manifest,
        current: &DurableState,
        local: &LocalPieces,
        installed: &mut InstalledPieces,
    ) -> Result<archive::ArchiveManifest, SegmentError> {
        let dir = self.checkpoints.history_dir();
        // A segment that was found corrupt during the transfer was not requested. It stays, and awaits its repair.
        let all = LocalPieces::all_segments(current);
        let usable = |piece: Piece| if self.has(&piece) { local } else { &all };
        let mut sealed = Vec::<SealedSegment>::new();
        for theirs in &manifest.archive.sealed {
            // A segment that this node has merged stands for several of theirs.
            if sealed.last().is_some_and(|merged| merged.last >= theirs.last) {
                continue;
            }
            let next = match usable(Piece::Sealed(*theirs)).sealed(theirs) {
                Some(own) => own,
                None => {
                    let length =
                        self.install_segment(&Piece::Sealed(*theirs), theirs.name(), installed)?;
                    SealedSegment { length, ..*theirs }
                }
            };
            sealed.truncate(sealed.partition_point(|before| before.first < next.first));
            sealed.push(next);
        }
        let theirs = manifest.archive.tail;
        let tail = match usable(Piece::Tail(theirs)).tail(&theirs) {
            Some(own) => own,
            None if theirs.end == 0 => theirs,
            None => {
                let name = SegmentName::original(theirs.first);
                let end = self.install_segment(&Piece::Tail(theirs), name, installed)?;
                TailState { end, ..theirs }
            }
        };
        self.sync(&dir).await?;
        Ok(archive::ArchiveManifest { sealed, tail })
    }

    fn install_segment(
        &self,
        piece: &Piece,
        name: SegmentName,
        installed: &mut InstalledPieces,
    ) -> Result<u64, SegmentError> {
        if let Some(length) = installed.segments.get(&piece.name()) {
            return Ok(*length);
        }
        let path = self.staged_path(piece)?;
        let length = self.files().open(&path, Open::Read).at(&path)?.len().at(&path)?;
        let own = name.path(&self.checkpoints.history_dir());
        self.files().rename(&path, &own).at(&path)?;
        installed.segments.insert(piece.name(), length);
        Ok(length)
    }

    fn staged_path(&self, piece: &Piece) -> Result<PathBuf, SegmentError> {
        self.path(piece)
            .ok_or_else(|| SegmentError::foreign(self.dir(), "a piece of the snapshot is missing"))
    }

    /// Syncs the staging directory and `dir`, after files were moved between them.
    async fn sync(&self, dir: &Path) -> Result<(), SegmentError> {
        for dir in [dir, self.dir()] {
            self.files().sync_dir(dir).await.at(dir)?;
        }
        Ok(())
    }
}
