//! Finds corruption in the index, and rebuilds the index from the history while the replica runs.
//!
//! Lookups use the former index until the new one is complete. Checkpoints go on meanwhile, so the memory of the
//! replica stays bounded however long the history is.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Backoff, timeout};
use catga_vocabulary::{Fault, Offset};
use parking_lot::Mutex;

use super::background::behind;
use super::checkpoint::RETRY_INTERVAL;
use super::disk::ReplicaDisk;
use super::shared::ReplicaShared;
use crate::storage::checkpoint::{DurableState, storage_fault};
use crate::storage::index::IndexScrub;

/// The time before the first pass over the tables, and between two passes.
const FIRST_PASS: Duration = Duration::from_secs(60);
const PASS_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// The bytes of one step of a pass and the pause after it: the pace at which a cluster verifies its history.
const STEP_BYTES: u64 = 64 << 20;
const STEP_INTERVAL: Duration = Duration::from_secs(10);

/// The pauses after failures. The first is short, since peers soon repair a corrupt segment.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

/// The state of the rebuild that other parts of the replica need.
#[derive(Debug, Default)]
pub(super) struct IndexRepair {
    /// Held during a rebuild and during the install of a snapshot, which both choose names for tables. Taken before
    /// all other locks of the disk.
    pub(super) exclusive: tokio::sync::Mutex<()>,
    fault: Mutex<Option<Fault>>,
}

impl IndexRepair {
    /// Why the last rebuild failed.
    pub(super) fn fault(&self) -> Option<Fault> {
        self.fault.lock().clone()
    }
}

/// True while a table of the index is known to be corrupt.
pub(super) fn is_due(shared: &ReplicaShared) -> bool {
    shared
        .state()
        .is_ok_and(|state| state.durable.as_ref().is_some_and(|durable| durable.index.is_corrupt()))
}

/// Why the index degrades the replica, if it does.
pub(super) fn degraded(shared: &ReplicaShared) -> Option<String> {
    let repair = &shared.disk.as_ref()?.index_repair;
    if !is_due(shared) {
        return None;
    }
    Some(match repair.fault() {
        Some(fault) => format!("the index is corrupt, and cannot be rebuilt: {fault}"),
        None => "the index is corrupt, and is being rebuilt from the history".to_owned(),
    })
}

pub(super) async fn run(shared: Arc<ReplicaShared>) {
    let Ok(disk) = shared.disk() else { return };
    let mut scrub = IndexScrub::default();
    let mut pause = FIRST_PASS;
    let mut failures = 0_u32;
    // The index itself is not held during a pause: its open files would keep their space.
    while let Ok(doubts) = shared.durable().map(|durable| durable.index.doubts()) {
        if is_due(&shared) {
            let rebuilt =
                behind(&shared, "index-rebuild", |shared, disk| Box::pin(rebuild(shared, disk)));
            let fault = rebuilt.await.err();
            *disk.index_repair.fault.lock() = fault.clone();
            if let Some(fault) = fault {
                tracing::warn!(node = %shared.node, %fault, "cannot rebuild the index; retrying");
                disk.host.sleep(RETRY.delay(failures, disk.host.random())).await;
                failures = failures.saturating_add(1);
            }
            continue;
        }
        failures = 0;
        *disk.index_repair.fault.lock() = None;
        _ = timeout(&*disk.host, pause, doubts.notified()).await;
        if is_due(&shared) {
            continue;
        }
        let stepped = behind(&shared, "index-scrub", move |shared, _| {
            Box::pin(async move {
                let is_done = scrub.advance(&shared.durable()?.index, STEP_BYTES);
                Ok((scrub, if is_done { PASS_INTERVAL } else { STEP_INTERVAL }))
            })
        });
        (scrub, pause) = stepped.await.unwrap_or((IndexScrub::default(), PASS_INTERVAL));
    }
}

/// Builds an index of the history, and makes it that of the replica and of its newest checkpoint.
async fn rebuild(shared: &ReplicaShared, disk: &ReplicaDisk) -> Result<(), Fault> {
    let _exclusive = disk.lock_while_open(&disk.index_repair.exclusive).await?;
    let (guard, first) = lock_settled(shared, disk).await?;
    if !first.index.is_corrupt() {
        // A snapshot has replaced it.
        return Ok(());
    }
    // Failed attempts must not accumulate files.
    disk.checkpoints.remove_others(&first);
    let pins = (disk.checkpoints.pin_segments(), disk.checkpoints.pin_all_tables());
    drop(guard);
    let is_open = || disk.check_open().is_ok();
    let index = first.index.new_empty();
    let index = first.add_records(index, Offset::ZERO, &is_open).await.map_err(storage_fault)?;
    let (_guard, current) = lock_settled(shared, disk).await?;
    let index = current.add_records(index, first.offset(), &is_open).await;
    let index = index.map_err(storage_fault)?;
    // Otherwise records are missing.
    disk.check_open()?;
    let rebuilt = DurableState::new(current.archive, index);
    replace_index(shared, disk, &rebuilt).await?;
    drop(pins);
    disk.checkpoints.remove_others(&rebuilt);
    tracing::info!(node = %shared.node, "rebuilt the index from the history");
    Ok(())
}

/// Makes the index of `new` that of the replica and of its newest checkpoint. It must have the same contents as theirs,
/// and the caller must hold the lock of the checkpoints.
pub(super) async fn replace_index(
    shared: &ReplicaShared,
    disk: &ReplicaDisk,
    new: &DurableState,
) -> Result<(), Fault> {
    disk.checkpoints.replace_tables(new).await.map_err(storage_fault)?;
    {
        let mut state = shared.write()?;
        state.engine.state_mut().replace_frozen(0, new.index.clone());
        state.durable = Some(new.clone());
    }
    disk.index_rebuilt(&new.index);
    Ok(())
}

/// Takes the lock of the checkpoints at a time when the history has all heads of the newest one. A compaction that
/// was requested after that checkpoint may have removed the event that was then the last of its stream.
async fn lock_settled<'a>(
    shared: &ReplicaShared,
    disk: &'a ReplicaDisk,
) -> Result<(tokio::sync::MutexGuard<'a, ()>, DurableState), Fault> {
    loop {
        let guard = disk.lock_while_open(&disk.write_lock).await?;
        let durable = shared.durable()?;
        let sealed = durable.archive.segments().sealed;
        if sealed.iter().all(|segment| segment.generation <= durable.offset().0) {
            return Ok((guard, durable));
        }
        drop(guard);
        // The compactor makes the next checkpoint.
        disk.host.sleep(RETRY_INTERVAL).await;
    }
}
