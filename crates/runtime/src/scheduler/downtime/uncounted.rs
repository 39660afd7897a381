//! Reports a downtime that nobody has recorded, since the first leader ended too early or its clock was not confirmed.
//!
//! No other node may record it. It cannot tell a downtime from a clock that was set forward under a running leader, and
//! a timer must never fire early.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, NO_CONTEXT};
use catga_host::timeout;

use super::{DOWNTIMES, Downtimes, LastReading, Now, record_clocks};
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::supervisor::WorkKind::Task;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::scheduler::Scheduler;

/// A shorter downtime is not reported, since the clocks of two machines may differ so much.
const REPORTED_MIN_MS: u64 = 30_000;

/// The time that the first leader gets.
const PATIENCE: Duration = Duration::from_secs(15);

const SHOWN_FOR: Duration = Duration::from_hours(24);

pub(super) fn report_unread(node: &NodeContext, fault: &Fault) {
    let message = format!("timers may be late by the time in which no node ran: {fault}");
    node.findings.warn(FindingCode::DowntimeNotCounted.finding(message));
}

/// Replaces the reading before a downtime of `ms` that has delayed nothing, so that no peer reports it later.
pub(super) async fn dismiss(commands: &Commands, ms: u64) -> Result<(), Fault> {
    if commands.node.peers.is_none() || ms < REPORTED_MIN_MS {
        return Ok(());
    }
    let mut writes = Writes::default();
    record_clocks(Now::of(commands), &mut writes);
    commands.committer.commit_writes(writes, &NO_CONTEXT).await.map(drop)
}

/// Shows a finding until the downtime since `reading` is recorded, for a day at most.
pub(crate) async fn report_if_uncounted(scheduler: Arc<Scheduler>, reading: LastReading) {
    let commands = &scheduler.commands;
    let node = &scheduler.node;
    let downtime_ms = || reading.downtime_ms(commands).filter(|ms| *ms >= REPORTED_MIN_MS);
    if !reading.had_timers || downtime_ms().is_none() {
        return;
    }
    node.host.sleep(PATIENCE).await;
    let watch = node.journal.watch_records(DOWNTIMES);
    let until_counted = || async {
        loop {
            let downtimes = Downtimes::read(&*node.journal).await?;
            if downtimes.all.last().is_some_and(|last| last.offset >= reading.offset.0) {
                return Ok(());
            }
            // A follower knows the journal time only from entries.
            commands.request_writes(Writes::default()).await?;
            node.journal.applied().reach(node.linearizable_head().await?.offset).await;
            let Some(seconds) = downtime_ms().map(|ms| ms / 1000) else { return Ok(()) };
            let message = format!(
                "timers from before this start fire {seconds} s late, unless this clock is ahead or was set: no \
                 leader has recorded that time as a downtime; compare the clocks, and see `sends list`"
            );
            node.findings.raise(FindingCode::DowntimeNotCounted.finding(message));
            watch.changed().await;
        }
    };
    let supervised = scheduler.supervise((Task, "check of the downtime"), until_counted);
    let _ = timeout(&*node.host, SHOWN_FOR, supervised).await;
    node.findings.clear(FindingCode::DowntimeNotCounted);
}
