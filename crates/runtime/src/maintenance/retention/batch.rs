//! Builds and commits the effect that forgets the old events of many streams.
//!
//! The effect deletes no event. For each stream it writes a *mark*, a record that names the first event to keep, and
//! the journal then leaves the earlier events out of all reads. A stream with events to forget has an *entry* in a
//! retention queue, and the same effect removes those entries. [Compaction](super::compaction) frees the disk space
//! later.

use std::collections::BTreeMap;

use catga_journal::{Journal, KeptFrom};
use catga_vocabulary::{Fault, NO_CONTEXT, Offset, StreamName};

use super::blockers::Blockers;
use super::progress::{REPORTS, ReaderProgress, report_key};
use super::queue::RetentionEntry;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::unreadable;
use crate::command::streams::retention_queue::RetentionQueue;
use crate::sagas::receipts_before;
use crate::sagas::records::event::ANSWERED;
use crate::scheduler::listing::RecordScan;

/// One effect removes at most this many queue entries, and at most this many progress reports of former members.
const ENTRIES_MAX: usize = 256;

/// A batch is also full once the keys of its entries have this total size.
const KEY_BYTES_MAX: usize = 256 << 10;

/// One effect removes at most this many receipts. A *receipt* records that a saga has received an event, and is kept
/// until that event is forgotten.
const RECEIPTS_MAX: usize = 2048;

/// Collects the due entries whose events the next effect will forget.
#[derive(Default)]
pub(super) struct ForgetBatch {
    /// The writes that delete the queue entries, and the progress reports of former members.
    writes: Writes,
    /// The first event to keep in each stream.
    marks: BTreeMap<StreamName, KeptFrom>,
    /// The total size of the keys of the entries.
    key_bytes: usize,
}

impl ForgetBatch {
    /// Adds an entry that nothing blocks.
    pub(super) async fn add(
        &mut self,
        journal: &dyn Journal,
        entry: RetentionEntry,
    ) -> Result<(), Fault> {
        let kept = match entry.queue {
            RetentionQueue::Streams => KeptFrom { version: entry.version, offset: entry.offset },
            // The answer of a saga is kept, since a later call with the saga's key must still get it.
            RetentionQueue::Sagas => find_answer(journal, &entry.stream).await?,
        };
        self.key_bytes += entry.key.as_str().len();
        self.writes.delete(entry.key);

        // A stream may have several entries, since each `begin_again` event can add one. Use the highest version.
        let mark = self.marks.entry(entry.stream).or_insert(kept);
        if kept.version > mark.version {
            *mark = kept;
        }
        Ok(())
    }

    pub(super) fn is_full(&self) -> bool {
        self.writes.records.len() >= ENTRIES_MAX || self.key_bytes >= KEY_BYTES_MAX
    }

    /// Lets this batch also remove the progress reports of nodes that are no longer members, at most [`ENTRIES_MAX`].
    pub(super) async fn remove_former_reports(
        &mut self,
        journal: &dyn Journal,
        blockers: &Blockers,
    ) -> Result<(), Fault> {
        let key_if_former = |node: &str, _offset, _report: ReaderProgress| {
            if blockers.is_member(node) { None } else { Some(report_key(node)) }
        };
        let former = RecordScan::new(journal, REPORTS, "").list(ENTRIES_MAX, key_if_former).await?;
        for key in former.items {
            self.writes.delete(key);
        }
        Ok(())
    }

    /// Commits the batch, on condition that no member's progress report has changed since `blockers` was read. If a
    /// condition of the effect fails, the entries stay in their queues for the next round.
    pub(super) async fn commit(
        self,
        commands: &Commands,
        blockers: &Blockers,
    ) -> Result<(), Fault> {
        let Self { mut writes, marks, .. } = self;
        let journal = &*commands.node.journal;
        let streams = marks.len();
        let mut receipts = Vec::new();
        writes.append(blockers.reports_unchanged.clone());

        for (stream, kept) in marks {
            let key = KeptFrom::key(&stream);
            let head = journal.record(&key).await?;
            let stored_mark = head.as_ref().and_then(|head| KeptFrom::decode(&head.value));
            if stored_mark.is_none_or(|stored| stored.version < kept.version) {
                // The condition keeps a mark from moving back, even if the effect of a former leader arrives late.
                writes.require(key, head.map(|head| head.offset));
                writes.records.push(kept.write(&stream));
            }
            // For an aggregate's stream, do two more things. Preserve which tenant owns the stream, since that is
            // normally read from its first event. And collect the receipts of the forgotten events for deletion.
            if stream.category() != catga_vocabulary::saga::CATEGORY {
                commands.streams.tenants.keep_owner(&stream, kept, &mut writes).await?;
                receipts.extend(receipts_before(journal, &stream, kept).await?);
            }
        }

        // The effect that writes the marks also deletes the first `RECEIPTS_MAX` receipts. Further effects delete the
        // rest, but only if that first effect has committed.
        let mut receipt_deletions = receipts.chunks(RECEIPTS_MAX).map(deletions_of);
        writes.append(receipt_deletions.next().unwrap_or_default());
        if !writes.records.is_empty()
            && let Some(offset) = commands.committer.commit_writes(writes, &NO_CONTEXT).await?
        {
            tracing::debug!(streams, %offset, "forgot the earlier events of streams");
            for deletions in receipt_deletions {
                commands.committer.commit_writes(deletions, &NO_CONTEXT).await?;
            }
        }
        Ok(())
    }
}

/// The writes that delete the records `keys`.
fn deletions_of(keys: &[StreamName]) -> Writes {
    let mut writes = Writes::default();
    for key in keys {
        writes.delete(key.clone());
    }
    writes
}

/// Finds the event with the answer of an ended saga.
///
/// The search goes backwards in small pages, since only compensations and the end of the saga follow the answer.
async fn find_answer(journal: &dyn Journal, saga: &StreamName) -> Result<KeptFrom, Fault> {
    let mut before = Offset(u64::MAX);
    while before > Offset(1) {
        let page = journal.stream_page_before(saga, before, 2).await?;
        if let Some(event) = page.events.iter().find(|event| &*event.name == ANSWERED) {
            return Ok(KeptFrom {
                version: event.meta.version,
                offset: event.meta.position.offset,
            });
        }
        before = page.upto;
    }
    Err(unreadable(saga, "it has ended without an answer"))
}
