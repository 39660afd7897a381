//! Retention: forgets the old events of a stream, once nothing needs them any more.
//!
//! A program marks events as old in two ways. `end` closes a stream for good, as when an order is completed.
//! `begin_again` lets the stream go on from an event that replaces its past, such as an opening balance. In both cases,
//! the events before that point can be *forgotten*: reads no longer return them. They must first have been processed by
//! every *reader*: the views and subscribers of all members, and other applications that import events.
//!
//! If the aggregate declares a retention period, such as `ended = "90d"`, the effect that records the `end` or
//! `begin_again` also adds an *entry* (a record, unrelated to log entries) to a queue in the journal. Ended sagas have
//! a second queue. An entry becomes *due* when its period is over. Periods are measured in *journal time*, which the
//! leaders count on their monotonic clocks.
//!
//! Each node runs the task [`Retention`]. One *round* of the task goes through these phases:
//!
//! | phase | what the node does | next phase |
//! |---|---|---|
//! | wait | sleeps until the first entry is due | check |
//! | check | finds out how far its own views and subscribers have read | forget on the leader, otherwise report |
//! | report | records that progress in the journal, for the leader | pause |
//! | forget | forgets the due events that no reader on any member needs | pause |
//! | pause | sleeps for at least `limits.forget_interval` | wait |
//!
//! A blocked entry stays in its queue for the next round. If it is still blocked a week after it became due, the leader
//! raises the finding `forgetting-overdue`.
//!
//! The task keeps no entries in memory, and writes nothing until an entry is due. The guide for users is
//! `docs/guide/retention.md`.
//!
//! Some data stays for ever. The history keeps the id and time of each effect, and the positions, versions, tags and
//! last event of each stream. The index keeps the end of each stream and saga, so that none begins again.
//! `cargo xtask test maintenance live_data --long --show-output` prints how much that is.
//!
//! - [`queue`]: reads the due entries.
//! - [`readers`]: checks how far the readers of this node have read.
//! - [`importers`]: records how far each importing application has copied this journal's events.
//! - [`progress`]: the report in which a follower tells the leader how far its readers have read.
//! - [`blockers`]: the reasons why a due entry may be *blocked*, which means that its events must be kept for now.
//! - [`batch`]: the effect that forgets the events of many entries.
//! - [`compaction`]: a separate task, which frees the disk space of forgotten events.

mod batch;
mod blockers;
pub(crate) mod compaction;
#[cfg(test)]
mod fuzz;
pub(crate) mod importers;
mod progress;
mod queue;
mod readers;

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_journal::KeptFrom;
use catga_vocabulary::{Fault, Offset};

use self::batch::ForgetBatch;
use self::blockers::{Blockers, blocked_by_database, blocked_by_saga};
pub(crate) use self::progress::withdraw_report;
use self::progress::{REPORTS, ReaderProgress};
use self::queue::RetentionQueues;
pub(crate) use self::readers::Readers;
use crate::FindingCode;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::streams::retention_queue::{QUEUES, RetentionQueue};
use crate::read_models::copies::ViewCopies;
use crate::sagas::SagaRuntime;
use crate::scheduler::Scheduler;

/// The minimum time between two reads of the queues while nothing is due. Every saga that ends adds an entry, and every
/// new entry wakes the task. Without this pause, a busy node would read the queues all the time.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// While the task waits for an entry to become due, it checks the journal time at least this often.
const SLEEP_MAX: Duration = Duration::from_hours(1);

/// After a round, the task pauses up to this long per due entry that is still queued: 100 s for 100,000 entries.
/// Every round reads all due entries again, and the pause limits that work to 1% of a core.
const PAUSE_PER_ENTRY: Duration = Duration::from_millis(1);

/// Retention delays forgetting so that backups can reuse a [view copy](Retention::view_copies), but only while at most
/// this many entries are due. Otherwise the backlog could grow until [`PAUSE_PER_ENTRY`] adds up to hours.
const BLOCKED_BY_COPIES_MAX: u32 = 500_000;

/// How long a due entry may be blocked before the leader raises a finding.
const WARN_AFTER: Duration = Duration::from_hours(7 * 24);

/// The task that forgets events. It runs on every node.
pub(crate) struct Retention {
    pub(crate) scheduler: Arc<Scheduler>,
    /// Used to find the sagas that wait for an event. An event that such a saga may still need is not forgotten.
    pub(crate) sagas: Arc<SagaRuntime>,
    pub(crate) readers: Readers,
    /// The *view copies*: the files of a view as they were at some offset, made for a backup or for another member.
    /// Whoever installs a copy must fold the events after that offset, so forgetting one of them makes the copy
    /// useless.
    pub(crate) view_copies: Arc<ViewCopies>,
}

/// A summary of the entries that are due in one round. It tells a member how far its readers must have read.
#[derive(Clone, Copy, Debug, Default)]
struct DueSummary {
    /// The journal time at which the entries were read.
    read_at_ms: u64,
    /// The number of entries.
    count: u32,
    /// The highest offset of any entry. A reader that has reached this offset needs none of the due events.
    last_offset: Offset,
    /// When the most recently due entry became due, in journal time.
    last_due_ms: u64,
}

impl Retention {
    /// Runs until the node begins to shut down.
    pub(crate) async fn run(self) {
        let scheduler = &self.scheduler;
        // Do nothing if this `Journal` implementation has no journal time, since no entry could ever become due.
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
        let mark_watch = node.journal.watch_records(KeptFrom::PREFIX);
        let mut queues = RetentionQueues::new(&*node.journal);
        let interval = node.limits.forget_interval;

        // Delete the aggregate snapshots that are older than the first kept event of their stream. An earlier process
        // may have left some behind.
        if let Some(snapshots) = commands.streams.snapshots.get() {
            snapshots.sweep(node).await?;
        }

        let mut advanced_at = host.now();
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
                advanced_at = host.now();
                continue;
            }

            let due = self.prepare_due_entries(&queues).await?;
            // `turn.release` below allows the events up to an offset to be forgotten, which could make a running
            // backup's view copy useless. So if a view has newly due events, wait for the running backups, and keep new
            // ones out until that call.
            let turn = self.view_copies.retention_turn().await;
            let mut progress = self.readers.progress(commands, due).await?;
            // Successive backups reuse one view copy for a while. Treat that copy as one more reader, which has read up
            // to `copy.after`: a restore must fold the events after that offset into the copy.
            if let Some(copy) = turn.pin()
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
                // Only the leader knows which entries are blocked, so a follower clears the finding that it may have
                // raised while it was the leader.
                node.findings.clear(FindingCode::ForgettingOverdue);
                progress.report(commands, due).await?;
                due.count
            };

            // The long pause is for a queue that is stuck, so it is at most as long as nothing has been forgotten.
            // Otherwise, with more than 1,000 new entries a second, each pause would collect enough for a longer one.
            // Any new mark counts: events with a long period are forgotten after later ones with a short period.
            if mark_watch.take_lowest().is_some() {
                advanced_at = host.now();
            }
            let stuck_for = host.now().saturating_sub(advanced_at);
            host.sleep(interval.max(stuck_for.min(PAUSE_PER_ENTRY * entries_left))).await;
        }
    }

    /// Reads the due entries, and returns their summary.
    ///
    /// This also prepares the node for the loss of their events. It tells `view_copies` which events are due. It also
    /// drops an aggregate's cached state and snapshot if they are older than the first event that its stream will keep.
    async fn prepare_due_entries(&self, queues: &RetentionQueues) -> Result<DueSummary, Fault> {
        let commands = &*self.scheduler.commands;
        let read_at_ms = commands.balancer.journal_time_ms();
        let mut due = DueSummary { read_at_ms, ..DueSummary::default() };

        let mut entries = queues.due(&commands.node, read_at_ms);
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

    /// Forgets the events of all due entries that are not blocked, and returns the number of blocked entries.
    ///
    /// `own_progress` says how far the readers of this node have read. The progress of the other members is read from
    /// their reports.
    async fn forget(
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

        let mut entries = queues.due(&commands.node, checked_at_ms);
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
