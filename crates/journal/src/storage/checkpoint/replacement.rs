use std::path::PathBuf;
use std::sync::Arc;

use catga_host::Files;

use super::partial_piece::{PartialPiece, PieceCheck};
use super::store::CheckpointStore;
use crate::HistorySegment;
use crate::storage::archive::SegmentName;
use crate::storage::archive::segment_check::{ExpectedSegment, SegmentCheck};
use crate::storage::segment::{AtPath, SegmentError, remove_if_found, remove_with_extension};

/// The extension of an incomplete replacement.
const EXTENSION: &str = "mending";

/// Another node's copy of a corrupt history segment, which replaces the local file.
#[derive(Debug)]
pub(crate) struct ReplacementSegment {
    files: Arc<dyn Files>,
    dir: PathBuf,
    /// The path of the corrupt file.
    own: PathBuf,
    part: PartialPiece,
}

impl ReplacementSegment {
    /// Starts to receive a file of `length` bytes.
    pub(crate) fn begin(
        checkpoints: &CheckpointStore,
        name: SegmentName,
        segment: &HistorySegment,
        length: u64,
    ) -> Result<Self, SegmentError> {
        let HistorySegment { first, last, hash, is_sealed } = *segment;
        let dir = checkpoints.history_dir();
        let own = name.path(&dir);
        let path = own.with_extension(EXTENSION);
        let files = Arc::clone(checkpoints.files());
        remove_if_found(&*files, &path).at(&path)?;
        let expected = ExpectedSegment { first, last, hash, length, is_sealed, own: None };
        let check = PieceCheck::Segment(Box::new(SegmentCheck::new(expected)));
        let part = PartialPiece::open(&*files, path, check, length)?;
        Ok(Self { files, dir, own, part })
    }

    /// Removes the incomplete replacements that a crash has left. Segments that are still corrupt
    /// are requested again.
    pub(crate) fn remove_unfinished(checkpoints: &CheckpointStore) -> Result<(), SegmentError> {
        let files = checkpoints.files();
        let dir = checkpoints.history_dir();
        remove_with_extension(&**files, &dir, EXTENSION)
    }

    /// The number of received bytes.
    pub(crate) fn has(&self) -> u64 {
        self.part.has()
    }

    /// Appends the next bytes; true once the file is complete and verified.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<bool, SegmentError> {
        self.part.push(bytes)?;
        Ok(self.part.is_complete())
    }

    /// Replaces the corrupt file durably.
    pub(crate) async fn replace(mut self) -> Result<(), SegmentError> {
        self.part.sync().await?;
        let path = self.part.path();
        self.files.rename(path, &self.own).at(path)?;
        self.files.sync_dir(&self.dir).await.at(&self.dir)
    }

    pub(crate) fn discard(self) -> Result<(), SegmentError> {
        self.part.discard(&*self.files)
    }
}
