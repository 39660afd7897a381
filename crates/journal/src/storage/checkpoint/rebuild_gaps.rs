//! The corrupt segments that keep a starting replica from rebuilding its index.
//!
//! A running replica [repairs](crate::Repairable) its history through its log. But the log cannot start without the
//! index, so these segments are replaced before the replica is opened.

use std::path::Path;
use std::sync::Arc;

use catga_host::{BoxFuture, Files};
use catga_vocabulary::Fault;

use super::replacement::ReplacementSegment;
use super::storage_fault;
use super::store::CheckpointStore;
use crate::storage::archive::SegmentName;
use crate::{HistorySegment, Incoming, PieceOffset};

/// A corrupt history segment of a replica that is not open, and whose index must be rebuilt from the history.
#[derive(Debug)]
pub struct RebuildGap {
    checkpoints: CheckpointStore,
    name: SegmentName,
    segment: HistorySegment,
}

impl RebuildGap {
    /// Finds the gaps of the replica in `dir`; none if its index can be opened. Blocks, and changes no file.
    ///
    /// Opening the replica reports all other errors.
    pub fn find(files: Arc<dyn Files>, dir: &Path) -> Vec<Self> {
        let checkpoints = CheckpointStore::new(files, dir.to_owned()).with_repair();
        let paths = checkpoints.newest_first().unwrap_or_default();
        let newest =
            paths.iter().find_map(|path| Some((path, checkpoints.read_alone(path).ok()?.1)));
        let Some((path, checkpoint)) = newest else { return Vec::new() };
        if !checkpoints.read_index(&checkpoint).is_err_and(|error| error.is_loss()) {
            return Vec::new();
        }
        let Ok((_, archive)) = checkpoints.read_archive(path) else { return Vec::new() };
        let mut scrubbed = Some(0);
        while let Some(after) = scrubbed {
            scrubbed = archive.scrub(after);
        }
        let corrupt = archive.corrupt_segments().segments();
        let gap = |first| {
            let checkpoints = checkpoints.clone();
            let name = archive.name_of(first);
            Some(Self { checkpoints, name, segment: archive.segment(first)? })
        };
        corrupt.into_iter().filter_map(gap).collect::<Vec<_>>()
    }

    /// The segment to request from another node.
    pub fn segment(&self) -> &HistorySegment {
        &self.segment
    }

    /// Starts to replace the segment by a file of `length` bytes, as [`Repairable::repair`](crate::Repairable::repair)
    /// does.
    ///
    /// # Errors
    /// When storage failed.
    pub fn repair(&self, length: u64) -> Result<Box<dyn Incoming>, Fault> {
        let begun = ReplacementSegment::begin(&self.checkpoints, self.name, &self.segment, length);
        Ok(Box::new(GapRepair(Some(begun.map_err(storage_fault)?))))
    }
}

/// None once the segment was replaced, or after an error.
struct GapRepair(Option<ReplacementSegment>);

impl Incoming for GapRepair {
    fn wanted(&self) -> Option<PieceOffset> {
        Some(PieceOffset { piece: 0, offset: self.0.as_ref()?.has() })
    }

    fn take<'a>(
        &'a mut self,
        at: PieceOffset,
        bytes: &'a [u8],
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let is_wanted = self.wanted() == Some(at);
            let Some(mut repair) = self.0.take_if(|_| is_wanted) else { return Ok(()) };
            // After an error, the next attempt or the start removes the file.
            if repair.push(bytes).map_err(storage_fault)? {
                return repair.replace().await.map_err(storage_fault);
            }
            self.0 = Some(repair);
            Ok(())
        })
    }
}
