//! Counts the open work items on the leader, and reports those with a problem as findings.
//!
//! Each kind of work reads its own records in [`ScheduledWork::count`](super::scheduled_work::ScheduledWork::count).
//! This file decides when to count, and turns all items with the same [`Problem`] into one finding, such as "stuck
//! sagas: 3, such as …". After each count, it also records in the journal whether items are held for an operator.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, Timestamp};

use super::Scheduler;
use super::held_time::HeldTime;
use super::restore::{HANDED_OVER, RESUMED};
use super::runner::Runner;
use crate::{Finding, FindingCode};

/// The name of this check in the store of findings.
const CHECK: &str = "census";

/// The shortest pause between two counts.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The pause per counted record, so that counting takes a few percent of a core at most.
const PAUSE_PER_RECORD: Duration = Duration::from_micros(50);

/// The problem of a work item that must not run until an operator resumes it: see [`restore`](super::restore).
const HELD: Problem = Problem {
    code: FindingCode::RestoredJobsHeld,
    items: "sends, schedules and sagas of a restored backup, or of an interrupted hand-over that must be \
           repeated, which are held until `resume`",
};

/// Something that can be wrong with a work item.
#[derive(Clone, Copy)]
pub(crate) struct Problem {
    pub(crate) code: FindingCode,
    /// What the finding calls the work items that have this problem.
    pub(crate) items: &'static str,
}

/// One count of the work items of all kinds.
pub(crate) struct WorkCounts {
    /// True for the first count since the ownership of scheduled work has changed, and for the first count after a
    /// fault.
    pub(crate) is_first: bool,
    /// The journal's incarnation: a number that changes with each restore of a backup.
    incarnation: u64,
    /// True if an operator has resumed the work items that come from a restored backup.
    is_resumed: bool,
    /// True if the whole journal is held, which has a finding of its own.
    is_journal_held: bool,
    /// The number of work items that were counted. It determines the pause before the next count.
    records: u32,
    problems: BTreeMap<FindingCode, Affected>,
    /// The findings that are about a single work item.
    findings: Vec<Finding>,
    /// The work items are counted again when one of these futures is ready, even if no record has changed.
    triggers: Vec<BoxFuture<'static, ()>>,
}

/// The work items that have one problem.
struct Affected {
    problem: Problem,
    count: usize,
    /// The first of these work items, as an example.
    first: String,
    /// When the problem began for the oldest of these work items.
    since: Option<Timestamp>,
}

/// Counts the work items, and counts them again after each change of their records. Runs until a read or a commit
/// fails.
pub(super) async fn run(scheduler: &Scheduler, runners: &[Arc<Runner>]) -> Result<(), Fault> {
    let commands = &scheduler.commands;
    let host = &scheduler.node.host;
    let journal = scheduler.journal();
    // Count the kinds in reverse order of their registration. The finding about held work items gives the first item
    // counted as its example, so the example comes from the kind that was registered last, if possible.
    let runners = || runners.iter().rev();

    let mut watches = Vec::new();
    for prefix in runners().flat_map(|runner| runner.queue.records) {
        watches.push(journal.watch_records(prefix));
    }
    let resumed = journal.watch_records(RESUMED);
    commands.pauses.notify_on_change(&resumed);
    watches.push(resumed);

    let mut is_first = true;
    loop {
        let mut counts = WorkCounts::begin(scheduler, is_first).await?;
        is_first = false;
        for runner in runners() {
            runner.scheduled.count(&mut counts).await?;
        }
        counts.publish(scheduler);
        let is_held = scheduler.node.supervisor.is_in_safe_mode() || counts.has_held_work();
        HeldTime::record(commands, is_held).await?;

        // Wait for a change, and then for the rest of the pause.
        let pause_end = host.now() + PAUSE_MIN.max(PAUSE_PER_RECORD * counts.records);
        let mut changes = Vec::<BoxFuture<'_, ()>>::new();
        for watch in &watches {
            changes.push(Box::pin(watch.changed()));
        }
        for trigger in counts.triggers {
            changes.push(trigger);
        }
        first_of(changes).await;
        host.sleep(pause_end.saturating_sub(host.now())).await;
    }
}

/// Clears the findings, and the supervisor's counts of failures in a row. It is called when the ownership of scheduled
/// work changes, since another node may run the work items next.
pub(super) fn clear(scheduler: &Scheduler) {
    scheduler.holds_no_work.store(false, Ordering::Release);
    scheduler.node.findings.replace(CHECK, Vec::new());
    scheduler.node.supervisor.streaks.clear();
}

impl WorkCounts {
    /// Begins a count with no work items.
    async fn begin(scheduler: &Scheduler, is_first: bool) -> Result<Self, Fault> {
        let is_resumed = scheduler.is_resumed().await?;
        Ok(Self {
            is_first,
            incarnation: scheduler.journal().incarnation(),
            is_resumed,
            is_journal_held: scheduler.is_journal_held().await?,
            records: 0,
            problems: BTreeMap::new(),
            findings: Vec::new(),
            triggers: Vec::new(),
        })
    }

    /// Counts a work item that was created in `incarnation`, and notes whether it is [held](super::restore).
    pub(crate) fn add_item(&mut self, name: &str, incarnation: u64) {
        self.records = self.records.saturating_add(1);
        let awaits_resume =
            !self.is_journal_held && !self.is_resumed && incarnation != self.incarnation;
        if incarnation == HANDED_OVER || awaits_resume {
            self.note(HELD, name, "");
        }
    }

    /// Notes that `name` has `problem`. The finding shows the `detail` of the first such work item.
    pub(crate) fn note(&mut self, problem: Problem, name: &str, detail: &str) {
        self.note_since(problem, name, detail, 0);
    }

    /// As [`note`](Self::note), with the wall time at which the problem began, or zero if that is unknown.
    pub(crate) fn note_since(&mut self, problem: Problem, name: &str, detail: &str, since_ms: u64) {
        let affected = self.problems.entry(problem.code).or_insert_with(|| {
            let first =
                if detail.is_empty() { name.to_owned() } else { format!("{name}: {detail}") };
            Affected { problem, count: 0, first, since: None }
        });
        affected.count += 1;
        if since_ms > 0 && affected.since.is_none_or(|oldest| since_ms < oldest.as_millis()) {
            affected.since = Some(Timestamp::from_millis(since_ms));
        }
    }

    /// Adds a finding about a single work item, which lasts until the next count.
    pub(crate) fn add_finding(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    /// Causes the next count once `trigger` is ready, even if no record has changed.
    pub(crate) fn count_again_after(&mut self, trigger: BoxFuture<'static, ()>) {
        self.triggers.push(trigger);
    }

    fn has_held_work(&self) -> bool {
        self.is_journal_held || self.problems.contains_key(&HELD.code)
    }

    /// Replaces the findings of the previous count with those of this one.
    fn publish(&mut self, scheduler: &Scheduler) {
        let mut findings = Vec::new();
        for Affected { problem, count, first, since } in self.problems.values() {
            findings.push(problem.code.counted(problem.items, count, first).dated(*since));
        }
        findings.append(&mut self.findings);
        scheduler.node.findings.replace(CHECK, findings);
        scheduler.holds_no_work.store(!self.has_held_work(), Ordering::Release);
    }
}

/// Ready once one of `futures` is. They are polled in their order, so that a simulation is deterministic.
async fn first_of(mut futures: Vec<BoxFuture<'_, ()>>) {
    let poll = poll_fn(|cx| {
        let is_ready = futures.iter_mut().any(|future| future.as_mut().poll(cx).is_ready());
        if is_ready { Poll::Ready(()) } else { Poll::Pending }
    });
    poll.await;
}
