//! Forgets the events before the end or the restart of a stream.
//!
//! The effect that ends or restarts the stream adds an entry to a [queue] in the journal. Once entries are due, each
//! member checks the progress of its [readers], and followers [report](progress) it to the leader. The leader
//! [forgets](forgetting) the events that no reader needs. No entry is kept in memory, and nothing is written until an
//! entry is due.

pub(crate) mod compaction;
mod forgetting;
#[cfg(test)]
mod fuzz;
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

/// The pause after a check that found nothing due. It limits the rate of checks, since every saga adds an entry.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The longest sleep before the journal time is read again.
const SLEEP_MAX: Duration = Duration::from_hours(1);

/// The pause per blocked entry. It limits rereading them to 1% of a core.
const PAUSE_PER_ENTRY: Duration = Duration::from_millis(1);

/// With more due entries, no copy of a view holds them. Their pause would otherwise grow to hours.
const HELD_FOR_COPIES_MAX: u32 = 500_000;

/// The task that forgets events. It runs on every node.
pub(crate) struct Retention {
    pub(crate) scheduler: Arc<Scheduler>,
    /// A saga that waits for an event keeps its stream from being forgotten.
    pub(crate) sagas: Arc<SagaRuntime>,
    pub(crate) readers: Readers,
    pub(crate) view_copies: Arc<ViewCopies>,
}

/// A summary of the due entries, against which each member checks its readers.
#[derive(Clone, Copy, Debug, Default)]
struct Demand {
    /// The journal time at which they were read.
    at_ms: u64,
    entries: u32,
    /// The highest offset of their events.
    offset: Offset,
    /// The journal time at which the last one was due.
    due_ms: u64,
}

impl Retention {
    /// Runs until the node drains.
    pub(crate) async fn run(self) {
        let scheduler = &self.scheduler;
        if scheduler.node.journal.time_ms().is_some() {
            let task = (WorkKind::Task, "retention");
            unless(scheduler.draining(), scheduler.supervise(task, || self.run_rounds())).await;
        }
    }

    /// Runs until the journal fails, or a snapshot cannot be removed.
    async fn run_rounds(&self) -> Result<(), Fault> {
        let commands = &*self.scheduler.commands;
        let host = &commands.node.host;
        let journal = &commands.node.journal;
        let entries = journal.watch_records(QUEUES);
        let reports = journal.watch_records(REPORTS);
        let mut queues = RetentionQueues::new(&**journal);
        let interval = commands.node.limits.forget_interval;
        if let Some(snapshots) = commands.streams.snapshots.get() {
            snapshots.sweep(&commands.node).await?;
        }
        loop {
            let wait = queues.next_due(commands).await?;
            self.scheduler.waits_to_forget.store(wait.is_some(), Ordering::Relaxed);
            if wait != Some(Duration::ZERO) {
                commands.node.findings.clear(FindingCode::ForgettingOverdue);
                match wait {
                    Some(wait) => {
                        _ = unless(entries.changed(), host.sleep(wait.min(SLEEP_MAX))).await
                    }
                    None => _ = entries.changed().await,
                }
                host.sleep(POLL_INTERVAL).await;
                continue;
            }
            let demand = self.demand(&queues).await?;
            let turn = self.view_copies.retention_turn().await;
            let mut progress = self.readers.progress(commands, demand).await?;
            if let Some(hold) = turn.hold()
                && hold.after.0 < progress.upto
                && demand.entries <= HELD_FOR_COPIES_MAX
            {
                progress.upto = hold.after.0;
                progress.slowest = format!("the backups' copy of {}", hold.view);
            }
            turn.release(Offset(progress.upto));
            let held = if commands.node.runs_here() {
                let mut held = self.forget(&queues, &progress).await?;
                // The other members begin their rounds at the same time.
                let mut has_time = commands.node.peers.is_some();
                let until = host.now().saturating_add(interval);
                while has_time && held > 0 {
                    has_time = commands.node.deadlines.by(until, reports.changed()).await.is_ok();
                    held = self.forget(&queues, &progress).await?;
                }
                held
            } else {
                commands.node.findings.clear(FindingCode::ForgettingOverdue);
                progress.report(commands, demand).await?;
                demand.entries
            };
            host.sleep(interval.max(PAUSE_PER_ENTRY * held)).await;
        }
    }

    /// Reads the due entries, and evicts the cached states of their streams.
    async fn demand(&self, queues: &RetentionQueues) -> Result<Demand, Fault> {
        let commands = &*self.scheduler.commands;
        let mut demand = Demand { at_ms: commands.balancer.journal_time_ms(), ..Demand::default() };
        let mut entries = queues.due(commands, demand.at_ms);
        while let Some(entry) = entries.next().await? {
            demand.entries = demand.entries.saturating_add(1);
            demand.offset = demand.offset.max(entry.offset);
            demand.due_ms = demand.due_ms.max(entry.due_ms);
            self.view_copies.note_due(&entry.stream, entry.offset);
            if entry.queue == RetentionQueue::Streams {
                commands.streams.forget_states_before(&entry.stream, entry.version)?;
            }
        }
        Ok(demand)
    }
}
