//! Decides whether an attempt at a send may be running, on this node or on another one.
//!
//! The journal does not record that an attempt has begun. So a send counts as running whenever it is due, unless it is
//! held or has long been paused.

use std::time::Duration;

use catga_core::Fault;

use super::Sends;
use crate::command::balance::Workload;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::time::{Clock, Now, Time};
use crate::sends::SendRecord;
use crate::sends::schedules::Occurrence;
use crate::sends::stored::StoredSend;

/// A send counts as running this long before it is due, since a change of the send takes time to commit.
pub(super) const RUNNING_MARGIN: Duration = Duration::from_secs(1);

impl Sends<'_> {
    /// True if an attempt may be running, or may begin `within` this time after `now`.
    pub(super) async fn may_run(
        self,
        send: &StoredSend,
        now: Now,
        within: Duration,
    ) -> Result<bool, Fault> {
        let downtimes = Downtimes::read(self.0.scheduler.journal()).await?;
        let SendRecord { id, command, incarnation, .. } = &send.record;
        Ok(is_due_within(send.due(), now, within, &downtimes)
            && !self.is_held(id, &command.name, *incarnation).await?)
    }

    /// True if no node attempts the send `id` even when it is due, because the send is held or has long been paused.
    pub(super) async fn is_held(
        self,
        id: &str,
        command: &str,
        incarnation: u64,
    ) -> Result<bool, Fault> {
        let scheduler = &self.0.scheduler;
        let commands = &scheduler.commands;
        let limits = &scheduler.node.limits;

        // A pause has the time from before its commit, and an attempt can begin until the send's owner has read the
        // pause. So the pause counts only once there was time for the commit, for that read, and for a whole attempt.
        let settle_time = limits.attempt_timeout.saturating_add(limits.deadline.saturating_mul(2));
        let paused_since_ms = Occurrence::paused_since_ms(self.0, command, id).await?;
        let is_long_paused = paused_since_ms
            .is_some_and(|ms| scheduler.now().since(Time::new(Clock::Wall, ms)) >= settle_time);

        // Only the owner of the send knows whether it was started with its jobs held. Any other node must assume that
        // the owner runs the send.
        let is_held_here =
            commands.node.supervisor.is_held() && commands.balancer.owns(Workload::Sends(command));
        Ok(is_long_paused || is_held_here || scheduler.holds(incarnation).await?)
    }
}

/// True if the time `due`, brought forward by the `downtimes`, is at most `within` after `now`. A dead letter has no
/// such time, and is never due.
pub(super) fn is_due_within(
    due: Option<Time>,
    now: Now,
    within: Duration,
    downtimes: &Downtimes,
) -> bool {
    due.is_some_and(|due| now.sleep_before(downtimes.apply(due)) <= within)
}
