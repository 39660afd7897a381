//! Builds the summaries of the checkpointed history. Each checkpoint adds its effects while they are in memory. A
//! background run reads those that are still missing, as after a start. The [words](super::word_summaries) have a run of
//! their own.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use catga_vocabulary::{Fault, FaultCode, Offset};

use super::background::behind;
use super::disk::ReplicaDisk;
use super::shared::ReplicaShared;
use crate::storage::checkpoint::{decode, storage_fault};
use crate::storage::history::History;
use crate::storage::summaries::{Block, Causes, Summaries, Summarized, SummaryBuilder, Terms};

/// The minimum change in the size of the history that starts a background run. A smaller history is scanned in
/// milliseconds.
const BYTES_MIN: u64 = 2 << 20;

/// The incomplete summaries at the end of the history.
#[derive(Debug, Default)]
pub(super) struct Begun {
    terms: Option<SummaryBuilder<Terms>>,
    causes: Option<SummaryBuilder<Causes>>,
}

/// Passes on the effects after an offset, until the receiver returns false or there are no more.
type Source<'a> = &'a (dyn Fn(Offset, Receiver<'_>) -> Result<(), Fault> + Sync);

type Receiver<'a> = &'a mut dyn FnMut(Offset, &dyn Summarized) -> bool;

pub(super) async fn run(shared: Arc<ReplicaShared>) {
    let Ok(disk) = shared.disk() else { return };
    // The size of the history at the last run of each sort.
    let mut summarized_bytes = 0_u64;
    let mut bytes_with_words = 0_u64;
    loop {
        let finished = disk.finished.get();
        let Ok(archive) = shared.archive() else { return };
        let bytes = archive.record_bytes();
        if disk.words.remove_outdated(&archive) {
            bytes_with_words = 0;
        }
        drop(archive);

        if bytes.abs_diff(summarized_bytes) >= BYTES_MIN {
            summarized_bytes = bytes;
            let summarized =
                behind(&shared, "summaries", |shared, disk| Box::pin(add_archive(shared, disk)));
            report(&shared, summarized.await);
        }
        if disk.words.are_wanted() && bytes.abs_diff(bytes_with_words) >= BYTES_MIN {
            bytes_with_words = bytes;
            let summarized = behind(&shared, "summaries", |shared, disk| {
                Box::pin(disk.words.add_archive(shared, disk))
            });
            report(&shared, summarized.await);
        }

        let mut checkpoint = pin!(disk.finished.reach(finished.next()));
        let mut words_due = pin!(disk.words.due.notified());
        poll_fn(|context| {
            if words_due.as_mut().poll(context).is_ready() {
                return Poll::Ready(());
            }
            checkpoint.as_mut().poll(context).map(drop)
        })
        .await;
    }
}

/// Logs the failure of a run. Searches are then slower until a later checkpoint.
fn report(shared: &ReplicaShared, summarized: Result<(), Fault>) {
    if let Err(fault) = summarized
        && fault.code() != FaultCode::ShuttingDown
    {
        tracing::warn!(node = %shared.node, %fault, "cannot summarize the history; retrying later");
    }
}

/// Adds the effects that a checkpoint has written, if they are the next ones and no background run is at work.
pub(super) async fn add_written(disk: &ReplicaDisk, history: &History) {
    let Ok(mut begun) = disk.begun_summaries.try_lock() else { return };
    let source: Source<'_> = &|after, take| {
        let mut offset = after.next();
        while history.summarized(offset).is_some_and(|effect| take(offset, &effect)) {
            offset = offset.next();
        }
        Ok(())
    };
    // The next background run tries again, and reports its error.
    let _ = summarize(disk, &mut begun, source).await;
}

async fn add_archive(shared: &ReplicaShared, disk: &ReplicaDisk) -> Result<(), Fault> {
    let source: Source<'_> = &|after, take| {
        for next in shared.archive()?.records_after(after) {
            disk.check_open()?;
            let (offset, bytes) = next.map_err(storage_fault)?;
            if !take(offset, &decode(offset, bytes)?.effect) {
                break;
            }
        }
        Ok(())
    };
    summarize(disk, &mut *disk.begun_summaries.lock().await, source).await
}

/// Fills the gaps between the summaries of both kinds, and continues after the last ones. An effect that both lack is
/// read once.
async fn summarize(disk: &ReplicaDisk, begun: &mut Begun, source: Source<'_>) -> Result<(), Fault> {
    loop {
        let mut terms = Gap::first_of(&disk.summaries, begun.terms.take(), ());
        let mut causes = Gap::first_of(&disk.cause_summaries, begun.causes.take(), ());
        source(terms.builder.last().min(causes.builder.last()), &mut |offset, effect| {
            terms.offer(offset, effect);
            causes.offer(offset, effect);
            !terms.is_filled() && !causes.is_filled()
        })?;
        begun.terms = terms.store(&disk.summaries).await?;
        begun.causes = causes.store(&disk.cause_summaries).await?;
        if begun.terms.is_some() && begun.causes.is_some() {
            return Ok(());
        }
    }
}

/// The summary that is being built for the first effects that have none.
pub(super) struct Gap<B: Block> {
    pub(super) builder: SummaryBuilder<B>,
    /// The last offset of the gap, if a summary follows.
    last: Option<u64>,
    reader: B::Reader,
}

impl<B: Block> Gap<B> {
    pub(super) fn first_of(
        summaries: &Summaries<B>,
        begun: Option<SummaryBuilder<B>>,
        reader: B::Reader,
    ) -> Self {
        let (first, last) = summaries.first_gap();
        let begun = begun.filter(|begun| begun.first() == first);
        Self { builder: begun.unwrap_or_else(|| SummaryBuilder::new(first)), last, reader }
    }

    pub(super) fn is_filled(&self) -> bool {
        self.builder.is_full() || self.last.is_some_and(|last| self.builder.last().0 >= last)
    }

    pub(super) fn offer(&mut self, offset: Offset, effect: &dyn Summarized) {
        if self.builder.last().next() == offset {
            self.builder.push(effect, self.reader);
        }
    }

    /// Stores the summary if it is complete, and otherwise returns it.
    async fn store(self, summaries: &Summaries<B>) -> Result<Option<SummaryBuilder<B>>, Fault> {
        if !self.is_filled() {
            return Ok(Some(self.builder));
        }
        summaries.add(self.builder, None).await.map_err(storage_fault)?;
        Ok(None)
    }
}
