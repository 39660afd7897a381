//! Finds corruption in the history, on any log, and names it until it is cured.
//!
//! A failed read only reports a segment: the disk may have failed once, or a compaction may have removed the file. The
//! replica is degraded once the scrub cannot read the current file either.

use std::sync::Arc;
use std::time::Duration;

use catga_core::Fault;

use super::background::behind;
use super::pieces::disk;
use super::shared::{ReplicaShared, durable_state};

/// The pause between two passes. A replica that others repair makes none, to find corruption while a copy is intact.
const PASS_INTERVAL: Duration = Duration::from_hours(1);

/// Why the history degrades the replica, if it does.
pub(super) fn degraded(shared: &ReplicaShared) -> Option<String> {
    let disk = shared.disk.as_ref()?;
    let errors = disk.checkpoints.corrupt_segments().confirmed();
    let (error, advice) = (errors.first()?, disk.options.corruption_advice);
    Some(match errors.len() {
        1 => format!("the history is corrupt: {error}; {advice}"),
        files => format!("the history is corrupt in {files} files, the first: {error}; {advice}"),
    })
}

/// Each step verifies one of the reported segments, and the next segment of the pass.
pub(super) async fn run(shared: Arc<ReplicaShared>) {
    let Ok(disk) = disk(&shared) else { return };
    let (mut scrubbed, mut rechecked, mut next_pass) = (0, 0, Duration::ZERO);
    loop {
        disk.host.sleep(disk.options.scrub_interval).await;
        let reported = disk.checkpoints.corrupt_segments().segments();
        if let Some(&first) = reported.range(rechecked + 1..).next().or(reported.first()) {
            rechecked = first;
            verify_behind(&shared, first).await;
        }
        if disk.host.now() < next_pass {
            continue;
        }
        // The state is not held during a pause: its open files would keep their space.
        let state =
            durable_state(&shared).map(|it| (it.archive.first_after(scrubbed), it.index.doubts()));
        let Ok((next, index_doubts)) = state else { return };
        scrubbed = next.unwrap_or(0);
        match next {
            Some(first) => verify_behind(&shared, first).await,
            // A pass over the index follows.
            None if disk.options.repaired => index_doubts.notify_one(),
            None => next_pass = disk.host.now() + PASS_INTERVAL,
        }
    }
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
    let archive = durable_state(shared)?.archive;
    let (read, corrupt) = (archive.read_segment(first), archive.corrupt_segments());
    if durable_state(shared)?.archive.name_of(first) != archive.name_of(first) {
        // A compaction has replaced the file.
        return Ok(());
    }
    match read {
        Err(error) if error.is_loss() => {
            corrupt.report(first, &error);
            corrupt.confirm(first, Some(&error));
        }
        Err(error) => {
            tracing::warn!(node = %shared.node, %error, "cannot verify a history segment");
        }
        // Only the repair withdraws the report, since it also reopens the archive.
        Ok(()) if archive.is_repaired() => corrupt.confirm(first, None),
        Ok(()) if corrupt.segments().contains(&first) => archive.mark_intact(first),
        Ok(()) => {}
    }
    Ok(())
}
