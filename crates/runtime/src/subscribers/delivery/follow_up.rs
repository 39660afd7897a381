//! Gives up an event whose method has the option `or_else`: enqueues the follow-up in place of a dead letter.
//!
//! The job and the subscriber's progress are one effect, so the job is enqueued exactly once.
//!
//! | the follow-up                                                | what becomes of the event            |
//! |--------------------------------------------------------------|--------------------------------------|
//! | is enqueued                                                  | it is done, and releases its stream  |
//! | must wait, such as for room in `limits.sends`                | it is deferred, and attempted again  |
//! | panics, or is refused, such as for its size or its handler   | it is a dead letter with both errors |

use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::{Context, Delivery, Event, RecordedEvent, SubscriberError, Tx};

use super::outcome::StopReason;
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::run::{Rerun, Staged, handle_with_tx, permanent};
use super::target::{DeliveryError, DeliveryTarget};
use crate::base::error_texts::shortened;
use crate::base::work_error::WorkError;
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::dead_letters::queue::{FailedEvent, QueueChange};

/// The delay before the next attempt at an event whose follow-up must wait.
const WAIT: Duration = Duration::from_secs(30);

/// The option `or_else` of one method. It runs as a subscriber with a `Tx` does, and so passes the same checks.
pub(super) struct FollowUp<E> {
    pub(super) subscriber: &'static str,
    pub(super) send: fn(&E, &mut Tx),
}

impl<E: Event> DeliveryTarget for FollowUp<E> {
    fn records(&self) -> bool {
        true
    }

    fn is_follow_up(&self) -> bool {
        true
    }

    fn name(&self) -> &'static str {
        self.subscriber
    }

    fn takes(&self, event: &RecordedEvent) -> bool {
        event.is::<E>()
    }

    fn call<'a>(
        &'a self,
        event: &RecordedEvent,
        _delivery: &'a Delivery,
        _context: &'a Context,
        tx: Option<&'a mut Tx>,
    ) -> Result<BoxFuture<'a, Result<(), SubscriberError>>, DeliveryError> {
        let event = event
            .decode::<E>()
            .map_err(|error| DeliveryError::Unreadable(WorkError::plain(error.to_string())))?;
        if let Some(tx) = tx {
            (self.send)(&event, tx);
        }
        Ok(Box::pin(async { Ok(()) }))
    }
}

impl OwnershipEpoch<'_> {
    /// Records that `event` has failed, together with the progress `next`. If that was its last attempt and its method
    /// has a follow-up, the event leaves no dead letter.
    pub(super) async fn set_aside(
        &mut self,
        event: &RecordedEvent,
        mut failed: FailedEvent,
        next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let owner = self.owner;
        // An event that is a dead letter already belongs to the operators.
        if next.queue().makes_dead_letter(&failed)
            && let Some(follow_up) = owner.subscription.follow_up_of(event)
        {
            let (error, must_wait) = match Box::pin(stage(owner, follow_up, event, &failed)).await {
                Ok(staged) => return Box::pin(self.follow_up(event, &failed, staged, next)).await,
                Err(DeliveryError::Postponed { error, .. }) => (error, true),
                Err(DeliveryError::Failed(error)) => {
                    let is_outage = error.hints.outage().is_some();
                    (error, is_outage)
                }
                Err(DeliveryError::Permanent(error) | DeliveryError::Unreadable(error)) => {
                    (error, false)
                }
            };
            owner.check_not_draining()?;

            let texts = &owner.commands.node.error_texts;
            let both = format!("{}; its `or_else` has failed too: {error}", failed.last_error);
            let watch = texts.watch_since(event.meta.position.offset);
            failed.last_error = shortened(&texts.clean(watch, both));
            if must_wait {
                failed.is_deferred = true;
                self.retries.postpone(failed.position, owner.host().now().saturating_add(WAIT));
            }
        }
        self.recorder.set_aside(event, failed, next).await
    }

    /// Commits the `staged` follow-up of `event`, and takes the event out of the queue.
    async fn follow_up(
        &mut self,
        event: &RecordedEvent,
        failed: &FailedEvent,
        Staged { writes, tenant, cause, .. }: Staged,
        mut next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let owner = self.owner;
        if next.queue().get(failed.position).is_some() {
            next.change(QueueChange::Removed(failed.position));
        }
        let mut context = event.meta.context();
        context.tenant = tenant;
        let at = owner.wall_time().max(event.meta.at);
        if self.recorder.commit(writes, at, &context, cause, next).await?.is_some() {
            return Err(StopReason::Fenced);
        }
        self.retries.forget(failed.position);
        owner.work.advanced();

        let subscriber = owner.subscription.name;
        let position = event.meta.position;
        let attempts = failed.attempts;
        let error = &*failed.last_error;
        let correlation_id = event.meta.correlation.as_deref();
        tracing::warn!(subscriber, %position, attempts, error, correlation_id, "delivery gave up: its follow-up is enqueued");
        Ok(())
    }
}

/// Makes the follow-up of `event`, and returns the writes that enqueue it.
async fn stage(
    owner: &Owner,
    follow_up: &dyn DeliveryTarget,
    event: &RecordedEvent,
    failed: &FailedEvent,
) -> Result<Staged, DeliveryError> {
    let event = owner.commands.streams.tenants.with_owner(event).await?;
    let staged =
        handle_with_tx(owner, follow_up, &event, failed.attempts, Rerun::default()).await?;
    staged.ok_or_else(|| permanent("it has sent no command"))
}
