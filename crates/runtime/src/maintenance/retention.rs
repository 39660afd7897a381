//! Retention: forgets the events before the end or the new beginning of a stream, once no reader needs them.
//!
//! The effect that ends a stream, or begins it again, also adds an *entry* to a queue in the journal. The entry is
//! *due* when the time for which the old events are kept has passed, for example 90 days after an order was closed.
//! Each node runs the task [`Retention`], which goes through these phases:
//!
//! | phase | what the node does | next phase |
//! |---|---|---|
//! | wait | sleeps until the first entry is due | check |
//! | check | finds out how far its own views and subscribers have read | forget on the leader, otherwise report |
//! | report | records that progress in the journal, for the leader | pause |
//! | forget | forgets the due events that no reader on any member needs | pause |
//! | pause | sleeps for at least `limits.forget_interval` | wait |
//!
//! The task keeps no entries in memory, and writes nothing until an entry is due. The rules are in
//! `docs/reference/retention-rules.md`.
//!
//! - [`queue`]: reads the due entries.
//! - [`readers`]: checks how far the readers of this node have read.
//! - [`importers`]: records how far each application that imports events has copied.
//! - [`progress`]: the report in which a follower tells the leader the result of that check.
//! - [`forgetting`]: the leader's pass over the due entries.
//! - [`blockers`]: the reasons for which a due entry must wait.
//! - [`batch`]: the effect that forgets the events of many entries.
//! - [`compaction`]: a separate task, which frees the disk space of forgotten events.

mod batch;
mod blockers;
pub(crate) mod compaction;
mod forgetting;
#[cfg(test)]
mod fuzz;
pub(crate) mod importers;
mod progress;
mod queue;
mod readers;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_core::{Fault, Offset};

use self::progress::REPORTS;
pub(crate) use self::progress::withdraw_report;
use self::queue::RetentionQueues;
pub(crate) use self::readers::Readers;
use crate::FindingCode;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::streams::retention_queue::{QUEUES, RetentionQueue};
use crate::sagas::SagaRuntime;
use crate::scheduler::Scheduler;
use crate::views::copies::ViewCopies;

/// The least time between two reads of the queues while nothing is due. Each new entry wakes the task, and every saga
/// adds an entry, so a busy node would otherwise read the queues all the time.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The longest sleep before the journal time is read again.
const SLEEP_MAX: Duration = Duration::from_hours(1);

/// The pause after a round, for each due entry that is left. The next round reads all of these entries again, and the
/// pause limits that work to 1% of a core.
const PAUSE_PER_ENTRY: Duration = Duration::from_millis(1);

/// The most due entries that wait for a copy of a view that backups share. With more entries, retention ignores the
/// copy, since [`PAUSE_PER_ENTRY`] would otherwise add up to hours.
const BLOCKED_BY_COPIES_MAX: u32 = 500_000;

/// The task that forgets events. It runs on every node.
pub(crate) struct Retention {
    pub(crate) scheduler: Arc<Scheduler>,
    /// A saga that waits for an event keeps the stream of that event from being forgotten.
    pub(crate) sagas: Arc<SagaRuntime>,
    pub(crate) readers: Readers,
    /// The copies of views for backups and for other members. A copy is usable only while all later events are kept.
    pub(crate) view_copies: Arc<ViewCopies>,
}

/// A summary of the entries that are due in one round. Each member checks its readers against this summary.
#[derive(Clone, Copy, Debug, Default)]
struct DueSummary {
    /// The journal time at which the entries were read.
    read_at_ms: u64,
    /// The number of entries.
    count: u32,
    /// The highest offset of any entry. A reader that has passed this offset blocks none of the entries.
    last_offset: Offset,
    /// The latest journal time at which one of the entries became due.
    last_due_ms: u64,
}

impl Retention {
    /// Runs until the node drains.
    pub(crate) async fn run(self) {
        let scheduler = &self.scheduler;
        // Entries become due by journal time, which not every journal implements.
        if scheduler.node.journal.time_ms().is_some() {
            unless(
                scheduler.draining(),
                scheduler.supervise(WorkKind::Task, "retention", || self.run_rounds()),
            )
            .await;
        }
    }

    /// Runs one round after the other. Returns only if the journal fails, or if the snapshot of an aggregate cannot be
    /// removed.
    async fn run_rounds(&self) -> Result<(), Fault> {
        let commands = &*self.scheduler.commands;
        let node = &commands.node;
        let host = &node.host;
        let entry_watch = node.journal.watch_records(QUEUES);
        let report_watch = node.journal.watch_records(REPORTS);
        let mut queues = RetentionQueues::new(&*node.journal);
        let interval = node.limits.forget_interval;

        // A former process may have left snapshots from before events that are forgotten.
        if let Some(snapshots) = commands.streams.snapshots.get() {
            snapshots.sweep(node).await?;
        }

        loop {
            let wait = queues.time_until_due(commands).await?;
            self.scheduler.waits_to_forget.store(wait.is_some(), Ordering::Relaxed);
            let is_any_due = wait == Some(Duration::ZERO);
            if !is_any_due {
                node.findings.clear(FindingCode::ForgettingOverdue);
                // A new entry ends the wait, since it may be due before all others.
                match wait {
                    Some(wait) => {
                        unless(entry_watch.changed(), host.sleep(wait.min(SLEEP_MAX))).await;
                    }
                    None => entry_watch.changed().await,
                }
                host.sleep(POLL_INTERVAL).await;
                continue;
            }

            let due = self.prepare_due_entries(&queues).await?;
            // Retention and backups take turns, so that no backup gets a copy of a view that is about to be outdated.
            let turn = self.view_copies.retention_turn().await;
            let mut progress = self.readers.progress(commands, due).await?;
            // A copy that backups share counts as one more reader, since a restore folds the later events into it.
            if let Some(copy) = turn.hold()
                && copy.after.0 < progress.upto
                && due.count <= BLOCKED_BY_COPIES_MAX
            {
                progress.upto = copy.after.0;
                progress.slowest = format!("the backups' copy of {}", copy.view);
            }
            turn.release(Offset(progress.upto));

            let entries_left = if node.runs_here() {
                let mut blocked = self.forget(&queues, &progress).await?;
                // The other members begin their rounds at the same time as the leader, so their reports may still be on
                // the way. For one interval, the leader tries the blocked entries again after each new report.
                let mut expects_reports = node.peers.is_some();
                let until = host.now().saturating_add(interval);
                while expects_reports && blocked > 0 {
                    expects_reports =
                        node.deadlines.by(until, report_watch.changed()).await.is_ok();
                    blocked = self.forget(&queues, &progress).await?;
                }
                blocked
            } else {
                // Only the leader knows which entries are blocked. This node may have the finding from when it led.
                node.findings.clear(FindingCode::ForgettingOverdue);
                progress.report(commands, due).await?;
                due.count
            };
            host.sleep(interval.max(PAUSE_PER_ENTRY * entries_left)).await;
        }
    }

    /// Reads the due entries, and returns their summary.
    ///
    /// This also prepares the node for the loss of their events. It tells the copies of views which events are due, and
    /// drops the cached states and snapshots of aggregates that are older than the first kept event.
    async fn prepare_due_entries(&self, queues: &RetentionQueues) -> Result<DueSummary, Fault> {
        let commands = &*self.scheduler.commands;
        let read_at_ms = commands.balancer.journal_time_ms();
        let mut due = DueSummary { read_at_ms, ..DueSummary::default() };

        let mut entries = queues.due(commands, read_at_ms);
        while let Some(entry) = entries.next().await? {
            due.count = due.count.saturating_add(1);
            due.last_offset = due.last_offset.max(entry.offset);
            due.last_due_ms = due.last_due_ms.max(entry.due_ms);

            self.view_copies.note_due(&entry.stream, entry.offset);
            if entry.queue == RetentionQueue::Streams {
                commands.streams.forget_states_before(&entry.stream, entry.version)?;
            }
        }
        Ok(due)
    }
}
