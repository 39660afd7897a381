//! Retries an event from the subscriber's queue of failed events. That is either a *deferred* event, which is retried
//! automatically, or a *dead letter*, which normally waits for an operator.
//!
//! [`Retries`](crate::subscribers::dead_letters::retries::Retries) says when an event is due. This file makes the
//! attempt and records its result:
//!
//! | result of the attempt                   | what becomes of the event                                |
//! |-----------------------------------------|----------------------------------------------------------|
//! | success                                 | it leaves the queue, which releases the events behind it |
//! | none yet: the attempt goes on in a task | nothing, until the task has ended                        |
//! | postponed, or an outage of the node     | it waits, and the attempt does not count                 |
//! | a transient error                       | it uses up an attempt; the last one makes a dead letter  |
//! | any other error                         | it is a dead letter at once                              |

use std::time::Duration;

use catga_core::Timestamp;

use super::outcome::{DeliveryOutcome, LastFailure, StopReason};
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::target::DeliveryError;
use crate::Pausable;
use crate::base::retry_hints::{Outage, RetryHints};
use crate::base::work_error::WorkError;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::dead_letters::queue::FailedEvent;

/// The delay between the attempts at a deferred event during an outage of the node's own parts, such as the journal or
/// a view.
const OUTAGE_INTERVAL: Duration = Duration::from_secs(5);

impl OwnershipEpoch<'_> {
    /// Makes one attempt at the failed event at `position`. If an attempt has been running in a task, takes its result
    /// instead.
    pub(super) async fn retry(&mut self, position: EventPosition) -> Result<(), StopReason> {
        let owner = self.owner;
        let Some(before) = self.recorder.progress.queue().get(position).cloned() else {
            return Ok(());
        };
        let if_delivered = self.recorder.progress.without(position);
        let Some(event) = position.read(owner.journal()).await? else {
            self.recorder.progress.update(give_up_forgotten(before));
            return self.recorder.record().await;
        };

        let attempt = before.attempts.saturating_add(1);
        let failure = match self.attempt(&event, attempt, &if_delivered).await? {
            DeliveryOutcome::Delivered => {
                self.retries.forget(position);
                // The success is recorded at once, so that operators no longer see the dead letter.
                return self.recorder.flush().await;
            }
            DeliveryOutcome::Running => return Ok(()),
            DeliveryOutcome::Failed(DeliveryError::Postponed { wait, has_called, .. }) => {
                if has_called {
                    self.retries.last_probe = Some(position);
                }
                self.retries.postpone(position, owner.host().now().saturating_add(wait));
                return Ok(());
            }
            DeliveryOutcome::Failed(DeliveryError::Failed(error))
                if waits_for_outage(owner, &error, before.at) =>
            {
                self.retries.last_probe = Some(position);
                tracing::debug!(subscriber = owner.subscription.name, %error, "delivery postponed");
                let wait = OUTAGE_INTERVAL.max(error.hints.wait());
                self.retries.postpone(position, owner.host().now().saturating_add(wait));
                return Ok(());
            }
            DeliveryOutcome::Failed(DeliveryError::Failed(error)) => LastFailure::transient(error),
            DeliveryOutcome::Failed(
                DeliveryError::Permanent(error) | DeliveryError::Unreadable(error),
            ) => LastFailure::permanent(error),
        };

        let mut failed = FailedEvent::new(&event, attempt, &failure.error, owner.wall_time());
        if failure.is_transient {
            // A *doubtful* event may have failed only because a called system is down. If that outage has already made
            // enough dead letters to alert operators, keep the event deferred even after its last attempt.
            let stays_deferred = before.is_doubtful
                && if_delivered.queue().withholds_dead_letters()
                && is_within_retry_period(owner, before.at);
            failed.attempts_left = before.attempts_left.saturating_sub(1);
            failed.is_deferred = before.is_deferred && (failed.attempts_left > 0 || stays_deferred);
            failed.is_doubtful = before.is_doubtful;
        }
        self.retries.schedule(&failed, owner);

        // An event with no attempts left is attempted only to see whether an outage is over. Do not record such a
        // failure, or a long outage would keep adding to the journal. The exception is a failure that turns a deferred
        // event into a dead letter.
        let was_outage_probe = failure.is_transient && before.attempts_left == 0;
        if was_outage_probe && failed.is_deferred == before.is_deferred {
            return Ok(());
        }
        self.recorder.set_aside(&event, failed, self.recorder.progress.clone()).await
    }
}

/// Turns a failed event that the journal no longer has into a dead letter without further attempts.
fn give_up_forgotten(before: FailedEvent) -> FailedEvent {
    FailedEvent {
        attempts: before.attempts + 1,
        last_error: "the event is not in the journal".to_owned(),
        hints: RetryHints::default(),
        attempts_left: 0,
        is_deferred: false,
        is_doubtful: false,
        ..before
    }
}

/// True if `error` reports an outage of the node itself, and the event should wait it out without using up an attempt.
fn waits_for_outage(owner: &Owner, error: &WorkError, failed_at: Timestamp) -> bool {
    match owner.subscription.outage(error.hints) {
        None => false,
        Some(Outage::Unavailable) => true,
        // The event itself may cause an overload, so this wait has a limit.
        Some(Outage::Overload) => is_within_retry_period(owner, failed_at),
    }
}

/// True if `limits.retry_period` has not passed since the failure that was recorded at `failed_at`. The period begins
/// anew when an operator ends a pause of the subscriber.
fn is_within_retry_period(owner: &Owner, failed_at: Timestamp) -> bool {
    let Owner { subscription, commands, .. } = owner;
    let now_ms = owner.host().wall_ms();
    let since_pause = commands.pauses.unpaused_for(Pausable::Subscriber, subscription.name, now_ms);
    let since_failure = Duration::from_millis(now_ms.saturating_sub(failed_at.as_millis()));
    since_failure.min(since_pause) < commands.node.limits.retry_period
}
