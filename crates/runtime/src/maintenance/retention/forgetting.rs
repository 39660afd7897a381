//! The leader's part of retention: goes through the due entries, and forgets the events that no reader needs.
//!
//! Each entry of a retention queue names a stream with old events, and is *due* once their retention period is over. If
//! [nothing blocks](super::blockers) the entry, it joins a [batch](super::batch), whose effect forgets these events. A
//! blocked entry stays in its queue for the next round. If it is still blocked a week after it became due, the leader
//! raises the finding `forgetting-overdue`.

use std::mem;
use std::time::Duration;

use catga_vocabulary::Fault;

use super::Retention;
use super::batch::ForgetBatch;
use super::blockers::{Blockers, blocked_by_database, blocked_by_saga};
use super::progress::ReaderProgress;
use super::queue::RetentionQueues;
use crate::FindingCode;

/// How long a due entry may be blocked before the leader raises a finding.
const WARN_AFTER: Duration = Duration::from_hours(7 * 24);

impl Retention {
    /// Forgets the events of all due entries that are not blocked, and returns the number of blocked entries.
    ///
    /// `own_progress` says how far the readers of this node have read. The progress of the other members is read from
    /// their reports.
    pub(super) async fn forget(
        &self,
        queues: &RetentionQueues,
        own_progress: &ReaderProgress,
    ) -> Result<u32, Fault> {
        let commands = &*self.scheduler.commands;
        let journal = &*commands.node.journal;
        let mut blockers = Blockers::read(&self.scheduler, own_progress).await?;
        // Take only the entries that were due when this node checked its readers. That check says nothing about entries
        // that have become due since.
        let checked_at_ms = own_progress.at_ms;

        let mut entries = queues.due(commands, checked_at_ms);
        let mut batch = ForgetBatch::default();
        let mut blocked = 0_u32;
        let mut overdue = 0_u64;
        let mut overdue_example = None;
        while let Some(entry) = entries.next().await? {
            let mut why_blocked = blockers.why_blocked(&entry, checked_at_ms);
            if why_blocked.is_none() {
                why_blocked = blocked_by_saga(&self.sagas, &entry).await?;
            }
            // Check the database's checkpoint last. If it blocks the entry, the check also requests a new checkpoint,
            // which is allowed only when nothing else blocks the entry.
            if why_blocked.is_none() {
                why_blocked = blocked_by_database(&self.readers, &entry);
            }

            if let Some(why) = why_blocked {
                // Only the first blocked entry is logged, since there may be very many.
                if blocked == 0 {
                    tracing::debug!(stream = %entry.stream, why, "cannot forget events yet");
                }
                blocked = blocked.saturating_add(1);
                if Duration::from_millis(checked_at_ms.saturating_sub(entry.due_ms)) >= WARN_AFTER {
                    overdue += 1;
                    overdue_example.get_or_insert_with(|| format!("{}: {why}", entry.stream));
                }
            } else {
                batch.add(journal, entry).await?;
                if batch.is_full() {
                    mem::take(&mut batch).commit(commands, &blockers).await?;
                    // A member may report during a long pass. With its former report, all further batches would fail.
                    blockers = Blockers::read(&self.scheduler, own_progress).await?;
                }
            }
        }
        batch.remove_former_reports(journal, &blockers).await?;
        batch.commit(commands, &blockers).await?;

        if let Some(example) = overdue_example {
            let streams = "streams that should have been forgotten a week ago";
            let finding = FindingCode::ForgettingOverdue.counted(streams, overdue, &example);
            commands.node.findings.raise(finding);
        } else {
            commands.node.findings.clear(FindingCode::ForgettingOverdue);
        }
        Ok(blocked)
    }
}
