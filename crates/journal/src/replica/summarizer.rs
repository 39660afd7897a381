//! Builds the summaries of the checkpointed history.

use std::sync::Arc;

use catga_core::{Fault, FaultCode};

use super::background::behind;
use super::disk::ReplicaDisk;
use super::pieces::disk;
use super::shared::{ReplicaShared, durable_state};
use crate::storage::checkpoint::{decode, storage_fault};
use crate::storage::summaries::SummaryBuilder;

/// The minimum change in the size of the history that starts a background run. A smaller history is scanned in
/// milliseconds.
const BYTES_MIN: u64 = 2 << 20;

pub(super) async fn run(shared: Arc<ReplicaShared>) {
    let Ok(disk) = disk(&shared) else { return };
    let (mut summarized_bytes, mut begun) = (0_u64, None);
    loop {
        let finished = disk.finished.get();
        let Ok(bytes) = durable_state(&shared).map(|durable| durable.archive.bytes()) else {
            return;
        };
        if bytes.abs_diff(summarized_bytes) >= BYTES_MIN {
            summarized_bytes = bytes;
            let former = begun.take();
            let summarized = behind(&shared, "summaries", |shared, disk| {
                Box::pin(summarize(shared, disk, former))
            });
            match summarized.await {
                Ok(rest) => begun = Some(rest),
                Err(fault) if fault.code() == FaultCode::ShuttingDown => return,
                // Searches are slower until a later checkpoint.
                Err(fault) => {
                    tracing::warn!(node = %shared.node, %fault, "cannot summarize the history; retrying later");
                }
            }
        }
        disk.finished.reach(finished.next()).await;
    }
}

/// Fills the gaps between the summaries, and continues after the last one. Returns the incomplete summary at the end.
async fn summarize(
    shared: &ReplicaShared,
    disk: &ReplicaDisk,
    mut begun: Option<SummaryBuilder>,
) -> Result<SummaryBuilder, Fault> {
    loop {
        let (first, last) = disk.summaries.first_gap();
        let builder = begun.take_if(|begun| begun.first() == first);
        let mut builder = builder.unwrap_or_else(|| SummaryBuilder::new(first));
        let mut records = durable_state(shared)?.archive.records_after(builder.last());
        while !builder.is_full() && last.is_none_or(|last| builder.last().0 < last) {
            disk.check_open()?;
            let Some(next) = records.next() else { return Ok(builder) };
            let (offset, bytes) = next.map_err(storage_fault)?;
            builder.push(&decode(offset, bytes)?);
        }
        disk.summaries.add(builder).await.map_err(storage_fault)?;
    }
}
