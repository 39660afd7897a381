//! Makes the remaining attempts at events in the queue, between the events of other streams.

use std::collections::BTreeMap;
use std::time::Duration;

use super::cursor::EventPosition;
use super::dead_letter_queue::FailedEvent;
use super::outcome::StopReason;
use super::ownership_epoch::OwnershipEpoch;
use crate::base::supervisor::BACKOFF;
use crate::command::commit::Committer;

/// When the next attempt at each event is due. The times are not recorded: a new owner makes each attempt at once.
#[derive(Debug, Default)]
pub(super) struct RetryTimes(BTreeMap<EventPosition, Duration>);

impl RetryTimes {
    /// Continues the backoff of an event that has just failed, if it has attempts left.
    pub(super) fn schedule(&mut self, event: &FailedEvent, committer: &Committer) {
        let now = committer.host.now();
        // An event without a time is due.
        self.0.retain(|position, at| *at > now && *position != event.position);
        if event.attempts_left > 0 {
            let made = committer.limits.delivery_attempts.saturating_sub(event.attempts_left);
            let wait = BACKOFF.delay(made.saturating_sub(1), committer.host.random());
            self.0.insert(event.position, now.saturating_add(wait));
        }
    }
}

impl OwnershipEpoch<'_> {
    /// The next attempt at an event in the queue, and when it is due.
    pub(super) fn next_retry(&self) -> Option<(Duration, EventPosition)> {
        let is_held = self.committer.supervisor.is_held();
        let retried = self.progress.queue().failed().filter(|it| it.attempts_left > 0 && !is_held);
        let due = |event: &FailedEvent| self.retry_times.0.get(&event.position).copied();
        retried.map(|event| (due(event).unwrap_or_default(), event.position)).min()
    }

    /// Makes one attempt that is due. Only one, so that attempts that time out alternate with new events.
    pub(super) async fn retry_if_due(&mut self) -> Result<(), StopReason> {
        if let Some((at, position)) = self.next_retry()
            && at <= self.committer.host.now()
        {
            Box::pin(self.retry(position, self.progress.clone(), 1)).await?;
        }
        Ok(())
    }
}
