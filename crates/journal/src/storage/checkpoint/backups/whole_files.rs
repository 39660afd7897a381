//! Stores each file of a backup as one piece, in a directory that builds before engine version 6 must read.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use catga_core::{NodeName, payload_hash};
use catga_host::Open;

use super::BackupError;
use super::add::CancelCheck;
use super::manifest::{BackupManifest, Format};
use super::store::{BackupStore, PIECES};
use super::stored_piece::{PieceKind, READ, StoredPiece};
use super::upload::source_fault;
use crate::storage::checkpoint::local_pieces::LocalPieces;
use crate::storage::checkpoint::manifest::{Manifest, Piece};
use crate::storage::checkpoint::outgoing::OutgoingPieces;
use crate::storage::checkpoint::partial_piece::{PartialPiece, PieceCheck};
use crate::storage::segment::{AtPath, SYNC_BYTES, SegmentError};
use crate::{Outgoing, PieceOffset};

/// The extension of an incomplete piece.
pub(super) const PART: &str = ".part";

/// The pieces stored by earlier backups.
#[derive(Default)]
struct ExistingPieces {
    /// The pieces of complete backups, by their names in snapshots.
    by_name: BTreeMap<String, StoredPiece>,
    /// The pieces that no manifest lists: an interrupted backup has copied them.
    orphans: Vec<StoredPiece>,
    /// The names of the pieces that such a backup has begun to copy.
    parts: Vec<String>,
    /// True if a manifest cannot be read. It may list any orphan.
    is_incomplete: bool,
}

impl ExistingPieces {
    /// The names of the files of failed backups that the backup of `manifest` cannot use.
    fn leftovers(&self, manifest: &Manifest, node: &NodeName) -> Vec<String> {
        let pieces = manifest.pieces();
        let orphans = self.orphans.iter().filter(|_| !self.is_incomplete);
        let orphans = orphans.filter(|it| !pieces.iter().any(|piece| might_be(it, piece)));
        let is_resumed = |name: &str| pieces.iter().any(|piece| part_name(piece, node) == name);
        let parts = self.parts.iter().filter(|name| !is_resumed(name)).cloned();
        orphans.map(StoredPiece::name).chain(parts).collect::<Vec<_>>()
    }
}

fn might_be(stored: &StoredPiece, piece: &Piece) -> bool {
    (stored.kind, stored.length, stored.born) == (PieceKind::of(piece), piece.length(), 0)
}

/// Names the node too, since another node's copy of a segment may have the records in other batches.
fn part_name(piece: &Piece, node: &NodeName) -> String {
    piece.part_name(payload_hash(node.as_str().as_bytes()))
}

/// Copies the files of the checkpoint that the directory lacks, and lists all of them in `new`.
pub(super) async fn copy_all(
    store: &BackupStore,
    source: &mut OutgoingPieces,
    new: &mut BackupManifest,
    check_cancelled: CancelCheck<'_>,
) -> Result<(), BackupError> {
    let existing = store.existing()?;
    // They may have filled the volume. The removal of a manifest that has listed them may not be durable yet.
    let leftovers = existing.leftovers(&new.manifest, &new.node);
    if !leftovers.is_empty() && store.files.sync_dir(&store.dir).await.is_ok() {
        for name in leftovers {
            // Only disk space is wasted. The clean-up after the backup reports it.
            let _ = store.files.remove(&store.pieces_dir().join(name));
        }
    }
    for (number, piece) in (0..).zip(new.manifest.pieces()) {
        check_cancelled()?;
        let found = match store.find(&existing, &piece)? {
            Some(found) => found,
            None => {
                let copied = store.copy(source, number, &piece, &new.node, check_cancelled).await?;
                new.new = (new.new.0 + 1, new.new.1 + copied.length);
                copied
            }
        };
        new.files.push(vec![found]);
    }
    Ok(())
}

impl BackupStore {
    /// Lists the existing pieces. The pieces of an unreadable manifest are treated as orphans.
    fn existing(&self) -> Result<ExistingPieces, SegmentError> {
        // Two backups may have different files for one piece, so `by_name` does not list all.
        let (mut existing, mut known) = (ExistingPieces::default(), BTreeSet::new());
        for number in self.numbers()? {
            match self.read(number) {
                Ok(backup_manifest) => {
                    known.extend(backup_manifest.stored());
                    if backup_manifest.format == Format::WholeFiles {
                        let pieces = backup_manifest.pieces().into_iter();
                        existing
                            .by_name
                            .extend(pieces.map(|(piece, stored)| (piece.name(), stored[0])));
                    }
                }
                Err(error) => {
                    existing.is_incomplete = true;
                    tracing::warn!(%error, "cannot read the manifest of a backup");
                }
            }
        }
        let found = self.list(PIECES)?;
        existing.parts =
            found.iter().filter(|name| name.ends_with(PART)).cloned().collect::<Vec<_>>();
        let found = found.iter().filter_map(|name| StoredPiece::of_name(name));
        existing.orphans = found.filter(|stored| !known.contains(stored)).collect::<Vec<_>>();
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
            && checked(self.check_bytes(known))?
        {
            return Ok(Some(*known));
        }
        for orphan in existing.orphans.iter().filter(|it| might_be(it, piece)) {
            if checked(
                self.check_bytes(orphan).and_then(|()| self.check_contents(piece, &[*orphan])),
            )? {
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
        node: &NodeName,
        check_cancelled: CancelCheck<'_>,
    ) -> Result<StoredPiece, BackupError> {
        let path = self.pieces_dir().join(part_name(piece, node));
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
                return Err(source_fault(error).into());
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
