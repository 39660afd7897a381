//! Finds corruption in the history, on any log, and reports it until it is repaired.
//!
//! A failed read only reports a segment: the disk may have failed once, or a compaction may have removed the file. The
//! replica is degraded once the scrub cannot read the current file either.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::{Fault, payload_hash};
use parking_lot::Mutex;

use super::background::behind;
use super::shared::ReplicaShared;

/// The pause between two passes. A replica that others repair makes none, to find corruption while a copy is intact.
const PASS_INTERVAL: Duration = Duration::from_hours(1);

/// The number of failed reads in a row after which a file that may be intact degrades the replica.
const LASTING: u32 = 3;

/// The state of the scrub that other parts of the replica need.
#[derive(Debug, Default)]
pub(super) struct HistoryScrub {
    /// The segments that may be intact and cannot be read, by first offset: the failures in a row, and the last error.
    unread: Mutex<BTreeMap<u64, (u32, String)>>,
}

/// Why the history degrades the replica, if it does.
pub(super) fn degraded(shared: &ReplicaShared) -> Option<String> {
    let disk = shared.disk.as_ref()?;
    let errors = disk.checkpoints.corrupt_segments().confirmed();
    let Some(error) = errors.first() else {
        let unread = disk.scrub.unread.lock();
        let (_, error) = unread.values().find(|(count, _)| *count >= LASTING)?;
        return Some(format!("cannot read the history: {error}"));
    };
    let advice = disk.options.corruption_advice;
    Some(match errors.len() {
        1 => format!("the history is corrupt: {error}; {advice}"),
        files => format!("the history is corrupt in {files} files, the first: {error}; {advice}"),
    })
}

/// Each step verifies one of the reported segments, and the next segment of the pass.
pub(super) async fn run(shared: Arc<ReplicaShared>) {
    let Ok(disk) = shared.disk() else { return };
    let mut rechecked = 0;
    let mut next_pass = Duration::ZERO;
    let mut scrubbed = beginning(&shared, disk.host.wall_ms()).unwrap_or(0);
    let mut is_partial = scrubbed > 0;
    loop {
        disk.host.sleep(disk.options.scrub_interval).await;
        let mut reported = disk.checkpoints.corrupt_segments().segments();
        reported.extend(disk.scrub.unread.lock().keys().copied());
        if let Some(&first) = reported.iter().find(|first| **first > rechecked).or(reported.first())
        {
            rechecked = first;
            verify_behind(&shared, first).await;
        }
        if disk.host.now() < next_pass {
            continue;
        }
        // The state is not held during a pause: its open files would keep their space.
        let state = shared
            .durable()
            .map(|durable| (durable.archive.first_after(scrubbed), durable.index.doubts()));
        let Ok((next, index_doubts)) = state else { return };
        scrubbed = next.unwrap_or(0);
        match next {
            Some(first) => verify_behind(&shared, first).await,
            None if is_partial => is_partial = false,
            // A pass over the index follows.
            None if disk.options.repaired => index_doubts.notify_one(),
            None => next_pass = disk.host.now() + PASS_INTERVAL,
        }
    }
}

/// The offset after which the first pass begins. It differs for each start, or a node that often restarts would verify
/// only its oldest segments.
fn beginning(shared: &ReplicaShared, wall_ms: u64) -> Option<u64> {
    let archive = shared.archive().ok()?;
    let offset = payload_hash(&wall_ms.to_le_bytes()).checked_rem(archive.last().0)?;
    archive.first_after(offset).map(|_| offset)
}

async fn verify_behind(shared: &Arc<ReplicaShared>, first: u64) {
    let verified = behind(shared, "segment-scrub", move |shared, _| {
        Box::pin(async move { verify(shared, first) })
    });
    // It fails if the replica stops.
    _ = verified.await;
}

/// Reads the segment with the first offset `first`, and records the result. Blocks.
fn verify(shared: &ReplicaShared, first: u64) -> Result<(), Fault> {
    let archive = shared.archive()?;
    let read = archive.read_segment(first);
    let corrupt = archive.corrupt_segments();
    if shared.archive()?.name_of(first) != archive.name_of(first) {
        // A compaction has replaced the file.
        return Ok(());
    }
    let mut unread = shared.disk()?.scrub.unread.lock();
    let failures = unread.remove(&first).map_or(1, |(before, _)| before.saturating_add(1));
    match read {
        Err(error) if error.is_loss() => {
            corrupt.report(first, &error);
            corrupt.confirm(first, Some(&error));
        }
        Err(error) => {
            tracing::warn!(node = %shared.node, %error, "cannot verify a history segment");
            unread.insert(first, (failures, error.to_string()));
        }
        // Only the repair withdraws the report, since it also reopens the archive.
        Ok(()) if archive.is_repaired() => corrupt.confirm(first, None),
        Ok(()) if corrupt.segments().contains(&first) => archive.mark_intact(first),
        Ok(()) => {}
    }
    Ok(())
}
