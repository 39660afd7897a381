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

use super::outcome::{DeliveryOutcome, StopReason};
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::target::DeliveryError;
use crate::Pausable;
use crate::base::attempt_failure::FailureKind;
use crate::base::retry_hints::RetryHints;
use crate::retry::{Next, OUTAGE_WAIT, Policy, Tally, decide};
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::dead_letters::queue::FailedEvent;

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
        let (kind, error) = match self.attempt(&event, attempt, &if_delivered).await? {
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
            DeliveryOutcome::Failed(DeliveryError::Failed(error)) => {
                (FailureKind::Transient, error)
            }
            DeliveryOutcome::Failed(
                DeliveryError::Permanent(error) | DeliveryError::Unreadable(error),
            ) => (FailureKind::Permanent, error),
        };

        let (policy, mut tally) = retries_of(&before, owner);
        let now = Duration::from_millis(owner.host().wall_ms());
        let is_overdue = tally.since.is_some_and(|since| policy.is_overdue(since, now));
        let next = decide(&policy, &mut tally, kind, error.hints, now, owner.host().random());
        if let Next::Postponed(wait) = next {
            self.retries.last_probe = Some(position);
            tracing::debug!(subscriber = owner.subscription.name, %error, "delivery postponed");
            self.retries
                .postpone(position, owner.host().now().saturating_add(wait.max(OUTAGE_WAIT)));
            return Ok(());
        }

        let is_transient = kind == FailureKind::Transient;
        let mut failed = FailedEvent::new(&event, attempt, &error, owner.wall_time());
        if is_transient {
            // A *doubtful* event may have failed only because a called system is down. If that outage has already made
            // enough dead letters to alert operators, keep the event deferred even after its last attempt.
            let stays_deferred =
                before.is_doubtful && if_delivered.queue().withholds_dead_letters() && !is_overdue;
            failed.attempts_left = before.attempts_left.saturating_sub(1);
            failed.is_deferred = before.is_deferred && (next != Next::DeadLetter || stays_deferred);
            failed.is_doubtful = before.is_doubtful;
        }
        self.retries.schedule(&failed, owner);

        // An event with no attempts left is attempted only to see whether an outage is over. Do not record such a
        // failure, or a long outage would keep adding to the journal. The exception is a failure that turns a deferred
        // event into a dead letter.
        let was_outage_probe = is_transient && before.attempts_left == 0;
        if was_outage_probe && failed.is_deferred == before.is_deferred {
            return Ok(());
        }
        let next = self.recorder.progress.clone();
        self.set_aside(&event, failed, next).await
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

/// The policy and the tally of `event`, on the wall clock. Its period begins at its last recorded failure.
fn retries_of(event: &FailedEvent, owner: &Owner) -> (Policy, Tally) {
    let Owner { subscription, commands, .. } = owner;
    let now_ms = owner.host().wall_ms();
    let unpaused_for =
        commands.pauses.unpaused_for(Pausable::Subscriber, subscription.name, now_ms);
    let mut policy = subscription.retry_policy(&commands.node).after_pause(unpaused_for);
    // The event keeps its attempts left, even if this release allows fewer.
    policy.attempts_max = policy.attempts_max.max(event.attempts_left);
    let attempts = policy.attempts_max - event.attempts_left;
    (policy, Tally { attempts, since: Some(Duration::from_millis(event.at.as_millis())) })
}
