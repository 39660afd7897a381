//! Decides whether an attempt at a job may be running, on this node or on another one.
//!
//! The journal does not record that an attempt has begun. So a job counts as running whenever it is due, unless it is
//! newer than its pause, has long been paused, or is *held*.
//!
//! A held job does not run until an operator allows it, as after a restore or a start with `CATGA_HOLD_JOBS`.
//! The node that runs a job also knows whether it is parked.

use std::time::Duration;

use catga_vocabulary::{Fault, Offset, StreamName};

use super::Sends;
use crate::base::supervisor::WorkKind;
use crate::command::balance::Workload;
use crate::jobs::JobRecord;
use crate::jobs::schedules::Occurrence;
use crate::jobs::stored::StoredJob;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::time::{Clock, Now, Time};

/// A job already counts as running this long before it is due. An operator's change takes time to commit, and the job
/// could start meanwhile.
pub(super) const RUNNING_MARGIN: Duration = Duration::from_secs(1);

impl Sends<'_> {
    /// True if an attempt may be running, or may begin `within` this time after `now`.
    pub(super) async fn may_run(
        self,
        job: &StoredJob,
        now: Now,
        within: Duration,
    ) -> Result<bool, Fault> {
        let downtimes = Downtimes::read(self.0.scheduler.journal()).await?;
        Ok(is_due_within(job.due(), now, within, &downtimes)
            && self.parked_place(job.next_pointer().as_ref()).is_none()
            && !self.is_held(&job.record, job.offset).await?)
    }

    /// The place of `pointer` in the [waiting room](crate::scheduler::waiting_room), if this node has parked it.
    pub(super) fn parked_place(self, pointer: Option<&StreamName>) -> Option<u64> {
        self.0.scheduler.parked_place(WorkKind::Send, pointer?)
    }

    /// True if no node attempts the job even when it is due, because it is held or paused. Its `record` was written at
    /// `offset`.
    pub(crate) async fn is_held(self, record: &JobRecord, offset: Offset) -> Result<bool, Fault> {
        let scheduler = &self.0.scheduler;
        let commands = &scheduler.commands;
        let limits = &scheduler.node.limits;
        let command = record.command.name.as_str();

        // Count a pause only once it is `settle_time` old. Its recorded time is from before its commit, and the node
        // that runs the job can begin an attempt until it has read the pause. So allow one deadline for the commit,
        // one for that read, and the time of a whole attempt.
        let settle_time = limits.attempt_timeout.saturating_add(limits.deadline.saturating_mul(2));
        let paused_since_ms = Occurrence::paused_since_ms(self.0, command, &record.id).await?;
        let is_long_paused = paused_since_ms
            .is_some_and(|ms| scheduler.now().since(Time::new(Clock::Wall, ms)) >= settle_time);
        // A job that is newer than its pause has never begun: a worker first reads the pauses up to its job.
        let sent_at = record.sent_at.map_or(offset, Offset);
        let is_paused_from_start =
            paused_since_ms.is_some() && commands.pauses.are_older_than(sent_at);

        // `CATGA_HOLD_JOBS` counts only if this node is the one that runs the job. A node cannot know whether another
        // node was started with that setting, and must assume that it was not.
        let is_held_here = commands.node.supervisor.is_in_safe_mode()
            && commands.balancer.owns(Workload::Sends(command));
        Ok(is_long_paused
            || is_paused_from_start
            || is_held_here
            || scheduler.holds(record.incarnation).await?)
    }
}

/// True if `due` is at most `within` after `now`. A timer is first brought forward by the `downtimes`, the periods in
/// which no node ran. `due` is `None` for a dead letter, which is never due.
pub(super) fn is_due_within(
    due: Option<Time>,
    now: Now,
    within: Duration,
    downtimes: &Downtimes,
) -> bool {
    due.is_some_and(|due| now.sleep_before(downtimes.apply(due)) <= within)
}
