use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode};

use super::local_pieces::LocalPieces;
use super::manifest::Piece;
use super::partial_piece::{PartialPiece, PieceCheck};
use super::staging::Staging;
use super::storage_fault;
use crate::storage::segment::SegmentError;
use crate::{Incoming, PieceOffset};

/// The number of attempts for a corrupt piece before the sender gets an error.
const ATTEMPTS_MAX: u32 = 3;

/// The bytes between two syncs, so that the last sync of a large piece is short, and a power
/// failure does not lose all of it.
const SYNC_BYTES: u64 = 64 << 20;

/// The pieces of a snapshot that is being received.
#[derive(Debug)]
pub(crate) struct IncomingPieces {
    staging: Arc<Staging>,
    source: u64,
    pieces: Vec<Piece>,
    local: LocalPieces,
    /// The index of the current piece. All pieces before it are complete.
    next: usize,
    /// The received part of the current piece.
    part: Option<PartialPiece>,
    failed_attempts: u32,
}

impl IncomingPieces {
    pub(super) async fn begin(
        staging: Arc<Staging>,
        source: u64,
        pieces: Vec<Piece>,
        local: LocalPieces,
    ) -> Result<Self, SegmentError> {
        let mut this =
            Self { staging, source, pieces, local, next: 0, part: None, failed_attempts: 0 };
        this.next_piece().await?;
        Ok(this)
    }

    /// Advances to the next missing piece.
    async fn next_piece(&mut self) -> Result<(), SegmentError> {
        while let Some(piece) = self.pieces.get(self.next) {
            if self.local.has(piece) || self.staging.has(piece) {
                self.next += 1;
                continue;
            }
            let check = PieceCheck::new(piece, &self.local);
            let path = self.staging.dir().join(piece.part_name(self.source));
            let part = PartialPiece::open(&**self.staging.files(), path, check, piece.length())?;
            if !part.is_complete() {
                self.part = Some(part);
                return Ok(());
            }
            self.keep(part).await?;
        }
        Ok(())
    }

    /// Stores a complete piece.
    async fn keep(&mut self, mut part: PartialPiece) -> Result<(), SegmentError> {
        let piece = self.pieces[self.next];
        part.sync().await?;
        self.staging.keep(&piece, part.path()).await?;
        self.failed_attempts = 0;
        self.next += 1;
        Ok(())
    }

    async fn push(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        let Some(mut part) = self.part.take() else { return Ok(()) };
        match part.push(bytes) {
            Ok(()) if part.is_complete() => {
                self.keep(part).await.map_err(storage_fault)?;
                self.next_piece().await.map_err(storage_fault)
            }
            Ok(()) => {
                if part.unsynced() >= SYNC_BYTES {
                    part.sync().await.map_err(storage_fault)?;
                }
                self.part = Some(part);
                Ok(())
            }
            Err(error @ SegmentError::Io { .. }) => Err(storage_fault(error)),
            Err(error) => self.retry(part, error).await,
        }
    }

    /// Requests a corrupt part again: the first retry resumes after the last verified frame, and later ones start
    /// over.
    async fn retry(&mut self, part: PartialPiece, error: SegmentError) -> Result<(), Fault> {
        self.failed_attempts += 1;
        tracing::warn!(
            %error,
            failed_attempts = self.failed_attempts,
            "received a corrupt piece of a snapshot; retrying"
        );
        if self.failed_attempts == 1 {
            self.part = Some(part.truncate().map_err(storage_fault)?);
            return Ok(());
        }
        part.discard(&**self.staging.files()).map_err(storage_fault)?;
        let is_last = self.failed_attempts >= ATTEMPTS_MAX;
        if is_last {
            self.failed_attempts = 0;
        }
        self.next_piece().await.map_err(storage_fault)?;
        if is_last { Err(Fault::new(FaultCode::Unreadable, error.to_string())) } else { Ok(()) }
    }
}

impl Incoming for IncomingPieces {
    fn wanted(&self) -> Option<PieceOffset> {
        if self.next >= self.pieces.len() {
            return None;
        }
        let piece = u32::try_from(self.next).ok()?;
        Some(PieceOffset { piece, offset: self.part.as_ref().map_or(0, PartialPiece::has) })
    }

    fn take<'a>(
        &'a mut self,
        at: PieceOffset,
        bytes: &'a [u8],
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let staging = Arc::clone(&self.staging);
            let _guard = staging.exclusive().await;
            if self.part.is_none() {
                // A previous call failed after it had taken the part.
                self.next_piece().await.map_err(storage_fault)?;
            }
            if self.wanted() != Some(at) || bytes.is_empty() {
                return Ok(());
            }
            self.push(bytes).await
        })
    }
}
