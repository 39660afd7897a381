//! Builds the summaries of the checkpointed history.

use std::sync::Arc;

use catga_core::{Fault, FaultCode, Offset};

use super::background::behind;
use super::disk::ReplicaDisk;
use super::shared::ReplicaShared;
use crate::storage::checkpoint::{decode, storage_fault};
use crate::storage::record::Record;
use crate::storage::summaries::{Block, Causes, Summaries, SummaryBuilder, Terms};

/// The minimum change in the size of the history that starts a background run. A smaller history is scanned in
/// milliseconds.
const BYTES_MIN: u64 = 2 << 20;

pub(super) async fn run(shared: Arc<ReplicaShared>) {
    let Ok(disk) = shared.disk() else { return };
    let (mut summarized_bytes, mut begun) = (0_u64, Begun::default());
    loop {
        let finished = disk.finished.get();
        let Ok(bytes) = shared.archive().map(|archive| archive.record_bytes()) else { return };
        if bytes.abs_diff(summarized_bytes) >= BYTES_MIN {
            summarized_bytes = bytes;
            let former = std::mem::take(&mut begun);
            let summarized = behind(&shared, "summaries", |shared, disk| {
                Box::pin(summarize(shared, disk, former))
            });
            match summarized.await {
                Ok(rest) => begun = rest,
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

/// The incomplete summaries at the end of the history.
type Begun = (Option<SummaryBuilder<Terms>>, Option<SummaryBuilder<Causes>>);

/// Fills the gaps between the summaries of both kinds, and continues after the last ones. A record that both lack is
/// read once.
async fn summarize(
    shared: &ReplicaShared,
    disk: &ReplicaDisk,
    mut begun: Begun,
) -> Result<Begun, Fault> {
    loop {
        let mut terms = Gap::first_of(&disk.summaries, begun.0);
        let mut causes = Gap::first_of(&disk.cause_summaries, begun.1);
        let after = terms.builder.last().min(causes.builder.last());
        let mut records = shared.archive()?.records_after(after);
        while !terms.is_filled() && !causes.is_filled() {
            disk.check_open()?;
            let Some(next) = records.next() else {
                return Ok((Some(terms.builder), Some(causes.builder)));
            };
            let (offset, bytes) = next.map_err(storage_fault)?;
            let record = decode(offset, bytes)?;
            terms.offer(offset, &record);
            causes.offer(offset, &record);
        }
        begun = (terms.store(&disk.summaries).await?, causes.store(&disk.cause_summaries).await?);
    }
}

/// The summary that is being built for the first effects that have none.
struct Gap<B: Block> {
    builder: SummaryBuilder<B>,
    /// The last offset of the gap, if a summary follows.
    last: Option<u64>,
}

impl<B: Block> Gap<B> {
    fn first_of(summaries: &Summaries<B>, begun: Option<SummaryBuilder<B>>) -> Self {
        let (first, last) = summaries.first_gap();
        let begun = begun.filter(|begun| begun.first() == first);
        Self { builder: begun.unwrap_or_else(|| SummaryBuilder::new(first)), last }
    }

    fn is_filled(&self) -> bool {
        self.builder.is_full() || self.last.is_some_and(|last| self.builder.last().0 >= last)
    }

    fn offer(&mut self, offset: Offset, record: &Record) {
        if self.builder.last().next() == offset {
            self.builder.push(&record.effect);
        }
    }

    /// Stores the summary if it is complete, and otherwise returns it.
    async fn store(self, summaries: &Summaries<B>) -> Result<Option<SummaryBuilder<B>>, Fault> {
        if !self.is_filled() {
            return Ok(Some(self.builder));
        }
        summaries.add(self.builder).await.map_err(storage_fault)?;
        Ok(None)
    }
}
