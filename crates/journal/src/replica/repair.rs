//! Repairs corrupt history segments with the copies of other nodes.

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::Fault;

use super::compactor;
use super::pieces::ReplicaChunks;
use super::shared::ReplicaShared;
use crate::storage::archive::{Archive, SealedSegment};
use crate::storage::checkpoint::{DurableState, ReplacementSegment, storage_fault};
use crate::{HistoryPart, HistorySegment, Incoming, PieceOffset, Repairable};

impl Repairable for ReplicaChunks {
    fn noticed(&self) -> BoxFuture<'_, ()> {
        let shared = self.shared();
        Box::pin(async move {
            match shared.as_ref().ok().and_then(|shared| shared.disk.as_ref()) {
                Some(disk) => disk.checkpoints.corrupt_segments().noticed().await,
                None => std::future::pending().await,
            }
        })
    }

    fn scrub(&self, after: u64) -> Option<u64> {
        self.shared().ok()?.archive().ok()?.scrub(after)
    }

    fn damaged(&self) -> Vec<HistorySegment> {
        let Ok(shared) = self.shared() else { return Vec::new() };
        let Ok(archive) = shared.archive() else { return Vec::new() };
        let mut segments = Vec::new();
        // Other nodes have the same generation, or they have compacted it.
        for first in archive.corrupt_segments().segments() {
            if archive.sealed_with(first).is_some_and(|merged| merged.first != first) {
                // The reported file is merged into another.
                archive.corrupt_segments().mark_repaired(first);
                continue;
            }
            let compacted = requested(&shared, &archive, first);
            segments.extend(archive.segment(first));
            segments.extend(compacted.map(|SealedSegment { first, last, hash, .. }| {
                HistorySegment { first, last, hash, is_sealed: true }
            }));
        }
        segments
    }

    fn part(
        &self,
        segment: &HistorySegment,
        offset: u64,
        bytes: usize,
    ) -> Result<Option<HistoryPart>, Fault> {
        let archive = self.shared()?.archive()?;
        archive.read_part(segment, offset, bytes).map_err(storage_fault)
    }

    fn is_behind(&self, last: u64) -> bool {
        let Ok(shared) = self.shared() else { return false };
        let durable = shared.durable().map_or(last, |durable| durable.offset().0);
        shared.applied.get().0 >= last && durable < last
    }

    fn repair(&self, segment: &HistorySegment, length: u64) -> Result<Box<dyn Incoming>, Fault> {
        let shared = self.shared()?;
        let archive = shared.archive()?;
        let compacted = requested(&shared, &archive, segment.first)
            .filter(|wanted| wanted.hash == segment.hash);
        let name = compacted.map_or(archive.name_of(segment.first), |compacted| compacted.name());
        let repair = ReplacementSegment::begin(&shared.disk()?.checkpoints, name, segment, length);
        let repair = Some(repair.map_err(storage_fault)?);
        Ok(Box::new(SegmentRepair { shared, segment: *segment, compacted, repair }))
    }
}

/// A corrupt segment that is being replaced by another node's copy.
struct SegmentRepair {
    shared: Arc<ReplicaShared>,
    segment: HistorySegment,
    /// Some if the copy is a later generation of the corrupt segment.
    compacted: Option<SealedSegment>,
    /// None once the segment was replaced.
    repair: Option<ReplacementSegment>,
}

impl SegmentRepair {
    async fn replace(&self, repair: ReplacementSegment) -> Result<(), Fault> {
        let disk = self.shared.disk()?;
        // No checkpoint appends to the archive meanwhile.
        let _guard = disk.write_lock.lock().await;
        let current = self.shared.durable()?;
        let mut archive = current.archive;
        if let Some(compacted) = self.compacted
            && compactor::may_replace(&self.shared, &compacted)?
        {
            archive = archive.with_generation(compacted);
        }
        if archive.segment(self.segment.first) != Some(self.segment) {
            // A snapshot or a compaction replaced the segment.
            return repair.discard().map_err(storage_fault);
        }
        repair.replace().await.map_err(storage_fault)?;
        let archive = archive.reopen_repaired(self.segment.first).map_err(storage_fault)?;
        disk.segment_repaired(&archive);
        self.shared.write()?.durable = Some(DurableState::new(archive, current.index));
        // The copy may be of a later generation.
        disk.words.due.notify_one();
        let HistorySegment { first, last, .. } = self.segment;
        tracing::info!(node = %self.shared.node, first, last, "repaired a history segment");
        Ok(())
    }
}

impl Incoming for SegmentRepair {
    fn wanted(&self) -> Option<PieceOffset> {
        let repair = self.repair.as_ref()?;
        Some(PieceOffset { piece: 0, offset: repair.has() })
    }

    fn take<'a>(
        &'a mut self,
        at: PieceOffset,
        bytes: &'a [u8],
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            if self.wanted() != Some(at) {
                return Ok(());
            }
            let Some(mut repair) = self.repair.take() else { return Ok(()) };
            let pushed = repair.push(bytes).map_err(storage_fault);
            match pushed {
                Ok(true) => self.replace(repair).await,
                Ok(false) => {
                    self.repair = Some(repair);
                    Ok(())
                }
                Err(fault) => {
                    // The next attempt starts over.
                    repair.discard().map_err(storage_fault)?;
                    Err(fault)
                }
            }
        })
    }
}

/// The later generation that is requested for the sealed segment with the first offset `first`.
fn requested(shared: &ReplicaShared, archive: &Archive, first: u64) -> Option<SealedSegment> {
    compactor::requested(shared, &archive.sealed_with(first)?)
}
