//! Reads and verifies stored pieces, and the files that consist of them.

use std::path::PathBuf;
use std::sync::Arc;

use catga_host::File;
use sha2::{Digest, Sha256};

use super::store::BackupStore;
use super::stored_piece::{PIECE_BYTES, StoredPiece, length_of};
use crate::storage::checkpoint::local_pieces::LocalPieces;
use crate::storage::checkpoint::manifest::Piece;
use crate::storage::checkpoint::partial_piece::PieceCheck;
use crate::storage::objects::window_file;
use crate::storage::segment::{AtPath, SegmentError};

type TakeBytes<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), SegmentError>;

impl BackupStore {
    /// Passes a piece to `take` in parts. They count only if the call succeeds, which verifies length and hash.
    pub(super) fn read_piece(
        &self,
        stored: &StoredPiece,
        take: TakeBytes<'_>,
    ) -> Result<(), SegmentError> {
        let name = stored.object();
        let path = self.piece_path(stored);
        let corrupt = |what| Err(SegmentError::damaged(&path, 0, what));
        // Only whole files are large. For the others, a bucket needs one request.
        let is_ranged = stored.length > PIECE_BYTES || self.is_directory();
        if is_ranged && self.objects.length(&name).at(&path)? != stored.length {
            return corrupt("its length differs from that in its name");
        }
        let mut hasher = Sha256::new();
        for start in (0..stored.length).step_by(PIECE_BYTES as usize) {
            let range = is_ranged.then_some(start..stored.length.min(start + PIECE_BYTES));
            let bytes = self.objects.get(&name, range).at(&path)?;
            hasher.update(&bytes);
            take(&bytes)?;
        }
        if <[u8; 32]>::from(hasher.finalize()) != stored.hash {
            return corrupt("its hash differs from that in its name");
        }
        Ok(())
    }

    /// Verifies the length and the hash of a piece.
    pub(super) fn check_bytes(&self, stored: &StoredPiece) -> Result<(), SegmentError> {
        self.read_piece(stored, &mut |_| Ok(()))
    }

    /// Reads and verifies pieces that fit into memory.
    pub(super) fn read_file(&self, pieces: &[StoredPiece]) -> Result<Vec<u8>, SegmentError> {
        let mut all = Vec::new();
        for stored in pieces {
            self.read_piece(stored, &mut |bytes| {
                all.extend_from_slice(bytes);
                Ok(())
            })?;
        }
        Ok(all)
    }

    /// The path by which errors name a file: that of its first piece.
    pub(super) fn file_path(&self, pieces: &[StoredPiece]) -> PathBuf {
        pieces.first().map_or_else(|| self.pieces_dir(), |first| self.piece_path(first))
    }

    /// Reads a file in place, without verifying the hashes of its pieces.
    pub(super) fn open_file(&self, pieces: &[StoredPiece]) -> Arc<dyn File> {
        let objects = Arc::clone(&self.objects);
        let pieces = pieces.to_vec();
        window_file(length_of(&pieces), move |offset| {
            let mut start = 0;
            for stored in &pieces {
                if offset - start < stored.length {
                    let from = (offset - start) / PIECE_BYTES * PIECE_BYTES;
                    let range = from..stored.length.min(from + PIECE_BYTES);
                    return Ok((start + from, objects.get(&stored.object(), Some(range))?));
                }
                start += stored.length;
            }
            Err(std::io::ErrorKind::UnexpectedEof.into())
        })
    }

    /// Verifies the contents of a file against `piece`.
    pub(super) fn check_contents(
        &self,
        piece: &Piece,
        pieces: &[StoredPiece],
    ) -> Result<(), SegmentError> {
        let path = self.file_path(pieces);
        let length = length_of(pieces);
        if piece.length() != length {
            let what = "its length differs from that in its manifest";
            return Err(SegmentError::damaged(&path, 0, what));
        }
        let file = self.open_file(pieces);
        PieceCheck::new(piece, &LocalPieces::default()).advance(&file, &path, (length, length))
    }
}
