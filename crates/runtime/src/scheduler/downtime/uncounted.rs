//! Warns that timers fire late because a [downtime](super), a period in which no node ran, was not recorded. Only the
//! first leader after a downtime records it. That fails if the leader stops or is replaced too early, or if the members
//! do not confirm its wall clock.
//!
//! No other node may record the downtime instead. Such a node cannot tell a downtime from a wall clock that was set
//! forward while a leader was running, and a timer must never fire early.

use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;
use catga_vocabulary::{Fault, NO_CONTEXT};

use super::{DOWNTIMES, Downtimes, LastReading, Now, record_clocks};
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::supervisor::WorkKind::Task;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::scheduler::Scheduler;

/// A shorter downtime is not reported, since the clocks of two machines may differ so much.
const REPORTED_MIN_MS: u64 = 30_000;

/// How long a starting node waits before it warns, so that the first leader has time to record the downtime.
const FIRST_LEADER_WAIT: Duration = Duration::from_secs(15);

/// How long the warning stays at most.
const SHOWN_FOR: Duration = Duration::from_hours(24);

/// Warns that no downtime can be recorded, since the last recorded clock values could not be loaded. `fault` says why.
pub(super) fn report_unread(node: &NodeContext, fault: &Fault) {
    let message = format!("timers may be late by the time in which no node ran: {fault}");
    node.findings.warn(FindingCode::DowntimeNotCounted.finding(message));
}

/// Handles a downtime of `ms` that need not be recorded, since no timer was pending.
///
/// It only records the current values of the clocks. Otherwise a peer that starts later would find the values from
/// before the downtime, and could warn that the downtime was not recorded.
pub(super) async fn dismiss(commands: &Commands, ms: u64) -> Result<(), Fault> {
    if commands.node.peers.is_none() || ms < REPORTED_MIN_MS {
        return Ok(());
    }
    let mut writes = Writes::default();
    record_clocks(Now::of(commands), &mut writes);
    commands.committer.commit_writes(writes, &NO_CONTEXT).await.map(drop)
}

/// Raises a finding if the clocks show a downtime since `reading`, and no leader has recorded that downtime. `reading`
/// has the last clock values that the journal had when this node started.
///
/// The finding is cleared when the downtime is recorded, or after a day.
pub(crate) async fn report_if_uncounted(scheduler: Arc<Scheduler>, reading: LastReading) {
    let commands = &scheduler.commands;
    let node = &scheduler.node;
    let downtime_ms = || reading.downtime_ms(commands).filter(|ms| *ms >= REPORTED_MIN_MS);
    if !reading.had_timers || downtime_ms().is_none() {
        return;
    }

    node.host.sleep(FIRST_LEADER_WAIT).await;
    let watch = node.journal.watch_records(DOWNTIMES);
    let until_counted = || async {
        loop {
            let downtimes = Downtimes::read(&*node.journal).await?;
            let is_recorded =
                downtimes.all.last().is_some_and(|last| last.offset >= reading.offset.0);
            if is_recorded {
                return Ok(());
            }

            // Bring this node's journal time up to date by committing an empty effect and waiting until it is applied.
            // A follower learns the journal time only from log entries.
            commands.request_writes(Writes::default()).await?;
            node.journal.applied().reach(node.linearizable_head().await?.offset).await;
            let Some(seconds) = downtime_ms().map(|ms| ms / 1000) else {
                // With the current journal time, the clocks show no downtime worth reporting.
                return Ok(());
            };

            let message = format!(
                "timers from before this start fire {seconds} s late, unless this clock is ahead or was set: no \
                 leader has recorded that time as a downtime; compare the clocks, and see `sends list`"
            );
            node.findings.raise(FindingCode::DowntimeNotCounted.finding(message));
            watch.changed().await;
        }
    };

    let supervised = scheduler.supervise(Task, "check of the downtime", until_counted);
    let _ = timeout(&*node.host, SHOWN_FOR, supervised).await;
    node.findings.clear(FindingCode::DowntimeNotCounted);
}
