//! Compresses the sealed segments that no checkpoint has compressed: those from before engine version 6, and those that
//! were filled in small steps. That changes no record, so it needs no plan and no checkpoint.

use std::sync::Arc;
use std::time::Duration;

use catga_host::Backoff;
use catga_vocabulary::{Fault, FaultCode};

use super::background::behind;
use super::disk::ReplicaDisk;
use super::shared::ReplicaShared;
use crate::observed::Probe;
use crate::storage::archive::{RewrittenSegment, SealedSegment};
use crate::storage::checkpoint::{DurableState, storage_fault};
use crate::storage::segment::AtPath;

/// The time between two looks at a transfer that keeps files from being replaced.
const WAIT: Duration = Duration::from_secs(10);

/// The pauses after failures, such as on a full disk.
const RETRY: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_mins(10));

/// The number of failures in a row that degrade the replica.
const LASTING: u32 = 3;

/// The pause after a segment, as a multiple of its time. All nodes begin with their old data at the same moment.
const PAUSE_FACTOR: u32 = 2;

pub(super) async fn run(shared: Arc<ReplicaShared>) {
    let Ok(disk) = shared.disk() else { return };
    let mut done = 0;
    let mut copies = 0;
    let mut failures = 0_u32;
    while shared.check_running().is_ok() {
        let status = disk.status();
        if status.taken_over + status.repaired != copies {
            // Another node's copy may not be compressed.
            done = 0;
            copies = status.taken_over + status.repaired;
        }
        match pass(&shared, disk, done).await {
            Ok(upto) => {
                done = upto;
                failures = 0;
                *disk.compressor_fault.lock() = None;
                disk.segments_changed.notified().await;
            }
            Err(fault) => {
                tracing::warn!(node = %shared.node, %fault, "cannot compress the history; retrying");
                *disk.compressor_fault.lock() = (failures >= LASTING - 1).then_some(fault);
                disk.host.sleep(RETRY.delay(failures, disk.host.random())).await;
                failures = failures.saturating_add(1);
            }
        }
    }
}

/// Compresses the sealed segments after the offset `done`, and returns their last offset.
async fn pass(
    shared: &Arc<ReplicaShared>,
    disk: &ReplicaDisk,
    mut done: u64,
) -> Result<u64, Fault> {
    let mut failure = None;
    loop {
        let Some(source) = shared.archive()?.sealed_with(done + 1) else {
            return failure.map_or(Ok(done), Err);
        };
        let start = disk.host.now();
        let compressed = behind(shared, "compression", move |shared, disk| {
            Box::pin(compress(shared, disk, source))
        });
        match compressed.await {
            Ok(true) => {}
            Ok(false) => {
                disk.host.sleep(WAIT).await;
                continue;
            }
            Err(fault) if fault.code() == FaultCode::StorageFull => return Err(fault),
            // A segment that cannot be read does not block the others.
            Err(fault) => failure = Some(fault),
        }
        done = source.last;
        disk.host.sleep(disk.host.now().saturating_sub(start) * PAUSE_FACTOR).await;
    }
}

/// False if the file cannot be replaced at present.
async fn compress(
    shared: &ReplicaShared,
    disk: &ReplicaDisk,
    source: SealedSegment,
) -> Result<bool, Fault> {
    let archive = shared.archive()?;
    if archive.is_compressed(&source).map_err(storage_fault)? {
        return Ok(true);
    }
    if disk.checkpoints.unless_pinned(|| ()).is_none() {
        return Ok(false);
    }
    let compressed = archive.compress(&source, &|| disk.check_open().is_ok()).await;
    let compressed = compressed.map_err(storage_fault)?;
    let replaced = replace(shared, disk, &source, &compressed).await;
    Probe::CompressedSegment.report_if(replaced == Ok(true));
    if replaced != Ok(true) {
        archive.discard(&compressed);
        return replaced;
    }
    // The rest of the pass may take hours.
    *disk.compressor_fault.lock() = None;
    let SealedSegment { first, last, length: former_bytes, .. } = source;
    let bytes = compressed.sealed.length;
    tracing::info!(node = %shared.node, first, last, former_bytes, bytes, "compressed a history segment");
    Ok(true)
}

/// Replaces `source` if the archive still has it, and no snapshot or backup relies on its length.
async fn replace(
    shared: &ReplicaShared,
    disk: &ReplicaDisk,
    source: &SealedSegment,
    compressed: &RewrittenSegment,
) -> Result<bool, Fault> {
    let _guard = disk.lock_while_open(&disk.write_lock).await?;
    let current = shared.durable()?;
    if current.archive.name_of(source.first) != source.name() {
        return Ok(false);
    }
    let exchanged = disk.checkpoints.unless_pinned(|| {
        let archive = current.archive.exchange(compressed).map_err(storage_fault)?;
        disk.lengths_changed(&archive);
        shared.write()?.durable = Some(DurableState::new(archive, current.index.clone()));
        Ok::<_, Fault>(())
    });
    if exchanged.transpose()?.is_none() {
        return Ok(false);
    }
    let dir = disk.checkpoints.history_dir();
    disk.options.files.sync_dir(&dir).await.at(&dir).map_err(storage_fault)?;
    Ok(true)
}

/// Makes the tail end with its last record, since the next backup appends to the copy that one backup has stored. The
/// caller holds the write lock.
pub(super) async fn trim_tail(shared: &ReplicaShared, disk: &ReplicaDisk) -> Result<(), Fault> {
    let current = shared.durable()?;
    if current.archive.ends_within_block() {
        disk.checkpoints.remove_rejected().await.map_err(storage_fault)?;
        let trimmed = Box::pin(current.archive.append(std::iter::empty()));
        let archive = trimmed.await.map_err(storage_fault)?;
        disk.lengths_changed(&archive);
        shared.write()?.durable = Some(DurableState::new(archive, current.index));
    }
    Ok(())
}
