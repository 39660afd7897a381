use std::path::Path;

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Fault, FaultCode, NodeName, Timestamp, payload_hash};
use catga_host::Open;

use super::BackupError;
use super::cleanup::PART;
use super::manifest::BackupManifest;
use super::store::BackupStore;
use super::stored_piece::{PieceKind, READ, StoredPiece};
use crate::gather::Gather;
use crate::storage::checkpoint::local_pieces::LocalPieces;
use crate::storage::checkpoint::manifest::{Manifest, Piece};
use crate::storage::checkpoint::outgoing::OutgoingPieces;
use crate::storage::checkpoint::partial_piece::{PartialPiece, PieceCheck};
use crate::storage::segment::{AtPath, SYNC_BYTES, SegmentError};
use crate::{Outgoing, PieceOffset};

#[derive(Clone, Debug)]
pub(crate) struct BackupOrigin {
    pub(crate) cluster: String,
    pub(crate) node: NodeName,
    pub(crate) at: Timestamp,
}

/// Returns an error once the backup is cancelled.
pub(crate) type CancelCheck<'a> = &'a (dyn Fn() -> Result<(), Fault> + Send + Sync);

/// The pieces stored by earlier backups.
#[derive(Default)]
struct ExistingPieces {
    /// The pieces of complete backups, by their names in snapshots.
    by_name: VecMap<String, StoredPiece>,
    /// The cluster of the newest backup.
    cluster: Option<String>,
    /// The pieces that no manifest lists: an interrupted backup has copied them.
    orphans: Vec<StoredPiece>,
    /// The names of the pieces that such a backup has begun to copy.
    parts: Vec<String>,
    /// True if a manifest cannot be read. It may list any orphan.
    is_incomplete: bool,
}

impl ExistingPieces {
    /// The names of the files of failed backups that the backup of `manifest` cannot use.
    fn leftovers(&self, manifest: &Manifest, origin: &BackupOrigin) -> Vec<String> {
        let pieces = manifest.pieces();
        let orphans = self.orphans.iter().filter(|_| !self.is_incomplete);
        let orphans = orphans.filter(|it| !pieces.iter().any(|piece| might_be(it, piece)));
        let is_resumed = |name: &str| pieces.iter().any(|piece| part_name(piece, origin) == name);
        let parts = self.parts.iter().filter(|name| !is_resumed(name)).cloned();
        orphans.map(StoredPiece::name).chain(parts).gather()
    }
}

fn might_be(stored: &StoredPiece, piece: &Piece) -> bool {
    (stored.kind, stored.length) == (PieceKind::of(piece), piece.length())
}

/// Names the node too, since another node's copy of a segment may have the records in other batches.
fn part_name(piece: &Piece, origin: &BackupOrigin) -> String {
    piece.part_name(payload_hash(origin.node.as_str().as_bytes()))
}

impl BackupStore {
    /// Adds a backup of the checkpoint with `manifest`, whose pieces are read from `source`. The
    /// caller holds the lock.
    ///
    /// # Errors
    /// On an I/O error, when a piece is corrupt at its source, or when `check_cancelled` returns an
    /// error. The next attempt reuses the copied pieces.
    pub(crate) async fn add(
        &self,
        source: &mut OutgoingPieces,
        manifest: &Manifest,
        origin: &BackupOrigin,
        check_cancelled: CancelCheck<'_>,
    ) -> Result<BackupManifest, BackupError> {
        let dir = self.pieces_dir();
        self.files.create_dir(&dir).await.at(&dir)?;
        let existing = self.existing()?;
        if let Some(found) =
            existing.cluster.as_ref().filter(|found| is_other_cluster(found, origin))
        {
            let (dir, found, own) = (self.dir.clone(), found.clone(), origin.cluster.clone());
            return Err(BackupError::OfAnotherCluster { dir, found, own });
        }
        self.remove_leftovers(existing.leftovers(manifest, origin)).await;
        let (mut stored, mut new) = (Vec::new(), (0, 0));
        for (number, piece) in (0..).zip(manifest.pieces()) {
            check_cancelled()?;
            let found = match self.find(&existing, &piece)? {
                Some(found) => found,
                None => {
                    let copied = self.copy(source, number, &piece, origin, check_cancelled).await?;
                    new = (new.0 + 1, new.1 + copied.length);
                    copied
                }
            };
            stored.push(found);
        }
        // A crashed process may have left directory entries that are not durable.
        self.files.sync_dir(&dir).await.at(&dir)?;
        let BackupOrigin { cluster, node, at } = origin.clone();
        let number = self.numbers()?.last().map_or(1, |last| last + 1);
        // Written before the manifest, so that every complete backup has the list.
        let erased = self.erased.clone().merge_into(&*self.files, &self.dir).await?;
        let (incarnation, manifest) = (manifest.incarnation, manifest.clone());
        let backup_manifest =
            BackupManifest { number, cluster, node, at, new, manifest, stored, erased };
        self.write(&backup_manifest).await?;
        let cleaned = self.clean_up(incarnation).await;
        source.checkpoints.removals.note(&self.dir, Some(at), cleaned.map_err(|it| it.to_string()));
        self.warn_of_other_journals(incarnation);
        Ok(backup_manifest)
    }

    /// Lists the existing pieces. The pieces of an unreadable manifest are treated as orphans.
    fn existing(&self) -> Result<ExistingPieces, SegmentError> {
        // Two backups may have different files for one piece, so `by_name` does not list all.
        let (mut existing, mut known) = (ExistingPieces::default(), VecSet::new());
        for number in self.numbers()? {
            match self.read(number) {
                Ok(backup_manifest) => {
                    existing.cluster = Some(backup_manifest.cluster.clone());
                    known.extend(backup_manifest.stored.iter().copied());
                    let pieces = backup_manifest.pieces().into_iter();
                    existing.by_name.extend(pieces.map(|(piece, stored)| (piece.name(), stored)));
                }
                Err(error) => {
                    existing.is_incomplete = true;
                    tracing::warn!(%error, "cannot read the manifest of a backup");
                }
            }
        }
        let found = self.list(&self.pieces_dir())?;
        existing.parts = found.iter().filter(|name| name.ends_with(PART)).cloned().gather();
        let found = found.iter().filter_map(|name| StoredPiece::of_name(name));
        existing.orphans = found.filter(|stored| !known.contains(stored)).gather();
        Ok(existing)
    }

    /// The file with the piece, if there is an intact one.
    fn find(
        &self,
        existing: &ExistingPieces,
        piece: &Piece,
    ) -> Result<Option<StoredPiece>, SegmentError> {
        let checked = |checked: Result<(), SegmentError>| match checked {
            Ok(()) => Ok(true),
            Err(error) if error.is_loss() => {
                tracing::warn!(%error, "a piece in the backups is corrupt; copying it again");
                Ok(false)
            }
            Err(error) => Err(error),
        };
        // The contents were verified when the piece was copied.
        if let Some(known) = existing.by_name.get(&piece.name())
            && checked(self.check_bytes(known).map(drop))?
        {
            return Ok(Some(*known));
        }
        for orphan in existing.orphans.iter().filter(|it| might_be(it, piece)) {
            if checked(self.check(piece, orphan))? {
                return Ok(Some(*orphan));
            }
        }
        Ok(None)
    }

    /// Copies a piece, or resumes an interrupted copy.
    async fn copy(
        &self,
        source: &mut OutgoingPieces,
        number: u32,
        piece: &Piece,
        origin: &BackupOrigin,
        check_cancelled: CancelCheck<'_>,
    ) -> Result<StoredPiece, BackupError> {
        let path = self.pieces_dir().join(part_name(piece, origin));
        let mut is_last = false;
        loop {
            let check = PieceCheck::new(piece, &LocalPieces::default());
            let mut part = PartialPiece::open(&*self.files, path.clone(), check, piece.length())?;
            let error = match fill(&mut part, source, number, piece.length(), check_cancelled).await
            {
                Ok(()) => return Ok(self.keep(piece, &path).await?),
                Err(CopyError::Stopped(error)) => return Err(error),
                Err(CopyError::Unsynced(error)) => {
                    // On an error the file remains, until unreferenced files are removed.
                    let _ = part.discard(&*self.files);
                    return Err(error.into());
                }
                Err(CopyError::Corrupt(error)) => error,
            };
            part.discard(&*self.files)?;
            if is_last {
                source.doubt(number);
                let message = format!("cannot back up a corrupt file of this node: {error}");
                return Err(Fault::new(FaultCode::HistoryDamaged, message).into());
            }
            // A resumed copy may contain bytes of another source file, so it starts over once.
            is_last = true;
        }
    }

    /// Renames a complete and durable piece to its final name.
    async fn keep(&self, piece: &Piece, path: &Path) -> Result<StoredPiece, SegmentError> {
        let file = self.files.open(path, Open::Read).at(path)?;
        let stored = StoredPiece::of_file(PieceKind::of(piece), &*file, path, piece.length())?;
        let own = self.piece_path(&stored);
        self.files.rename(path, &own).at(path)?;
        let dir = self.pieces_dir();
        if let Err(error) = self.files.sync_dir(&dir).await {
            // After a failed sync the name may not be durable, even if a later sync succeeds.
            let _ = self.files.remove(&own);
            return Err(SegmentError::io(&dir, error));
        }
        Ok(stored)
    }
}

/// True if the cluster `found` differs from that of the new backup. A single process has no
/// cluster, and may become one.
fn is_other_cluster(found: &str, origin: &BackupOrigin) -> bool {
    !found.is_empty() && !origin.cluster.is_empty() && found != origin.cluster
}

/// The reason why a copy is incomplete.
enum CopyError {
    /// The copied part is intact.
    Stopped(BackupError),
    /// A sync failed. The copied part may not be durable, even if a later sync succeeds.
    Unsynced(SegmentError),
    /// The copied part is corrupt.
    Corrupt(SegmentError),
}

/// Copies the rest of a piece. It is durable on return.
async fn fill(
    part: &mut PartialPiece,
    source: &mut OutgoingPieces,
    number: u32,
    length: u64,
    check_cancelled: CancelCheck<'_>,
) -> Result<(), CopyError> {
    while part.has() < length {
        let at = PieceOffset { piece: number, offset: part.has() };
        let bytes = check_cancelled().and_then(|()| source.read(at, READ));
        let bytes = bytes.map_err(|fault| CopyError::Stopped(fault.into()))?;
        part.push(&bytes).map_err(|error| match error.is_corruption() {
            true => CopyError::Corrupt(error),
            false => CopyError::Stopped(error.into()),
        })?;
        if part.unsynced() >= SYNC_BYTES {
            part.sync().await.map_err(CopyError::Unsynced)?;
        }
    }
    part.sync().await.map_err(CopyError::Unsynced)
}
