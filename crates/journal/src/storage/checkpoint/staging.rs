use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{Files, Open};
use parking_lot::Mutex;

use super::DurableState;
use super::incoming::IncomingPieces;
use super::local_pieces::LocalPieces;
use super::manifest::{Manifest, Piece};
use super::partial_piece::PieceCheck;
use super::store::CheckpointStore;
use crate::LogIndex;
use crate::storage::segment::{AtPath, SegmentError, list_if_found};

/// The directory for the pieces of an incoming snapshot.
///
/// A piece is renamed to its final name when it is complete, verified and durable.
#[derive(Debug)]
pub(crate) struct Staging {
    pub(super) checkpoints: CheckpointStore,
    dir: PathBuf,
    /// Held while pieces are added, removed or installed.
    exclusive: tokio::sync::Mutex<()>,
    staged: Mutex<StagedPieces>,
}

#[derive(Debug, Default)]
struct StagedPieces {
    /// The complete pieces that this process has verified.
    names: BTreeSet<String>,
    /// The log index of the newest snapshot that was offered to this process.
    offered: Option<LogIndex>,
}

impl Staging {
    pub(crate) fn new(checkpoints: CheckpointStore) -> Self {
        let (exclusive, staged) = Default::default();
        Self { dir: checkpoints.incoming_dir(), checkpoints, exclusive, staged }
    }

    pub(super) fn files(&self) -> &Arc<dyn Files> {
        self.checkpoints.files()
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Locks the pieces.
    pub(crate) async fn exclusive(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.exclusive.lock().await
    }

    /// Starts to receive the missing pieces of `manifest`, and removes staged pieces that it does
    /// not contain. Without a manifest there is nothing to receive.
    ///
    /// # Errors
    /// When the local history is not a prefix of the manifest's, or on an I/O error.
    pub(crate) async fn receive(
        self: &Arc<Self>,
        manifest: Option<&Manifest>,
        source: u64,
        durable: &DurableState,
    ) -> Result<IncomingPieces, SegmentError> {
        let _guard = self.exclusive.lock().await;
        let Some(manifest) = manifest else {
            let (pieces, local) = Default::default();
            return IncomingPieces::begin(Arc::clone(self), source, pieces, local).await;
        };
        let local = LocalPieces::of(&self.checkpoints, manifest, durable);
        if local.diverges_from(manifest) {
            let path = self.checkpoints.history_dir();
            let what = "it is not a prefix of the other node's history";
            return Err(SegmentError::Foreign { path, what });
        }
        self.files().create_dir(&self.dir).await.at(&self.dir)?;
        self.staged.lock().offered = Some(manifest.index);
        let pieces = manifest.pieces();
        self.remove_unused(&pieces, source)?;
        IncomingPieces::begin(Arc::clone(self), source, pieces, local).await
    }

    /// Verifies the staged pieces, and removes those that are not in `pieces`.
    fn remove_unused(&self, pieces: &[Piece], source: u64) -> Result<(), SegmentError> {
        for name in self.files().list(&self.dir).at(&self.dir)? {
            let path = self.dir.join(&name);
            let is_verified = self.staged.lock().names.contains(&name);
            let piece = pieces.iter().find(|piece| piece.name() == name);
            let is_part = || pieces.iter().any(|piece| piece.part_name(source) == name);
            let is_kept = match piece {
                Some(piece) => is_verified || self.is_intact(&path, piece)?,
                None => is_part(),
            };
            if !is_kept {
                self.files().remove(&path).at(&path)?;
            }
            let mut staged = self.staged.lock();
            if piece.is_some() && is_kept {
                staged.names.insert(name)
            } else {
                staged.names.remove(&name)
            };
        }
        Ok(())
    }

    /// Verifies a piece that a previous process has received.
    fn is_intact(&self, path: &Path, piece: &Piece) -> Result<bool, SegmentError> {
        let file = self.files().open(path, Open::Read).at(path)?;
        let length = file.len().at(path)?;
        let piece = piece.in_a_file_of(length);
        if piece.length() != length {
            return Ok(false);
        }
        let mut check = PieceCheck::new(&piece, &LocalPieces::default());
        match check.advance(&file, path, (length, length)) {
            Err(error @ SegmentError::Io { .. }) => Err(error),
            Err(error) => {
                tracing::warn!(%error, "staged piece is corrupt; requesting it again");
                Ok(false)
            }
            Ok(()) => Ok(true),
        }
    }

    /// True if the piece is complete and verified.
    pub(super) fn has(&self, piece: &Piece) -> bool {
        self.staged.lock().names.contains(&piece.name())
    }

    pub(super) fn path(&self, piece: &Piece) -> Option<PathBuf> {
        self.has(piece).then(|| self.dir.join(piece.name()))
    }

    /// Stores a complete and synced piece from `path`.
    pub(super) async fn keep(&self, piece: &Piece, path: &Path) -> Result<(), SegmentError> {
        let name = piece.name();
        self.files().rename(path, &self.dir.join(&name)).at(path)?;
        self.files().sync_dir(&self.dir).await.at(&self.dir)?;
        self.staged.lock().names.insert(name);
        Ok(())
    }

    /// Removes all pieces if the replica, now at `index`, has caught up with the incoming snapshot.
    pub(crate) async fn clear_unless_newer(&self, index: LogIndex) {
        let _guard = self.exclusive.lock().await;
        if self.staged.lock().offered > Some(index) {
            return;
        }
        self.clear();
    }

    /// Removes all pieces. The caller holds the lock.
    pub(crate) fn clear(&self) {
        self.checkpoints.pin(Vec::new(), &|_| false);
        let mut staged = self.staged.lock();
        staged.names.clear();
        staged.offered = None;
        let removed = list_if_found(&**self.files(), &self.dir).and_then(|names| {
            names.iter().try_for_each(|name| self.files().remove(&self.dir.join(name)))
        });
        if let Err(error) = removed {
            // Only disk space is wasted. The next snapshot tries again.
            let dir = self.dir.display();
            tracing::warn!(%error, %dir, "cannot remove staged pieces; retrying later");
        }
    }
}
