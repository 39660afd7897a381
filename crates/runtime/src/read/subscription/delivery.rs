use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, FaultKind, Offset, RecordedEvent, Source, SubscriberError, Tx, ViewSet};

use super::delivery_target::{DeliveryError, DeliveryTarget, SubscriptionTarget};
use super::outcome::{DeliveryOutcome, StopReason};
use super::ownership_epoch::OwnershipEpoch;
use super::progress::SubscriberProgress;
use crate::base::context::Feature;
use crate::base::supervisor::BACKOFF;
use crate::command::commit::{InternalEffect, not_ended};
use crate::command::people::keys::people_added;
use crate::command::sends::{Cause, SendOrigin};

/// How long all streams wait while one event is retried. So a short failure changes no order.
const IN_LINE: Duration = Duration::from_secs(3);

impl OwnershipEpoch<'_> {
    /// Delivers an event and adopts `next` as the progress. Makes up to `attempts_max` attempts, with backoff, while
    /// other streams [can wait](IN_LINE). `tried` is the number of attempts in earlier deliveries.
    pub(super) async fn deliver(
        &mut self,
        event: &RecordedEvent,
        tried: u32,
        next: &SubscriberProgress,
        attempts_max: u32,
    ) -> Result<DeliveryOutcome, StopReason> {
        let (subscription, committer) = (self.subscription, self.committer);
        let target = match &subscription.target {
            SubscriptionTarget::Subscriber(target) => &**target,
            SubscriptionTarget::Outbox(it) => {
                return Box::pin(self.publish_one(it, event, tried, next)).await;
            }
            SubscriptionTarget::Inbox(it) => {
                return Box::pin(self.retry_failed_message(it, event, tried, next)).await;
            }
        };
        if committer.supervisor.is_held() {
            self.unless_stopped(pending::<()>()).await?;
        }
        let (mut failed, until) = (0, committer.host.now().saturating_add(IN_LINE));
        loop {
            let attempt = tried.saturating_add(failed).saturating_add(1);
            let delivered = if target.records() {
                self.deliver_with_tx(target, event, attempt, next).await?
            } else {
                let delivery = target.deliver(event, attempt, None);
                let delivered =
                    subscription.attempt((committer, &self.work), (event, attempt), delivery).await;
                delivered.inspect(|()| self.advance(next.clone()))
            };
            let error = match delivered {
                Ok(()) => {
                    subscription.running();
                    self.work.advanced();
                    return Ok(DeliveryOutcome::Delivered);
                }
                Err(DeliveryError::Permanent(error)) => {
                    subscription.running();
                    let error = error.reason().to_owned();
                    return Ok(DeliveryOutcome::Permanent { attempts: attempt, error });
                }
                Err(DeliveryError::Unreadable(error)) => {
                    return Ok(DeliveryOutcome::Unreadable(error));
                }
                Err(DeliveryError::Postponed(error, wait)) => {
                    subscription.postponed(attempt, &error, wait);
                    self.unless_stopped(committer.host.sleep(wait)).await?;
                    continue;
                }
                Err(DeliveryError::Failed(error)) => error,
            };
            failed += 1;
            if failed >= attempts_max {
                subscription.running();
                let error = error.reason().to_owned();
                return Ok(DeliveryOutcome::Failed { attempts: attempt, error });
            }
            subscription.retrying(event, attempt, error.reason());
            let wait = BACKOFF.delay(failed - 1, committer.host.random());
            if committer.host.now().saturating_add(wait) > until {
                subscription.running();
                let (attempts_left, error) = (attempts_max - failed, error.reason().to_owned());
                return Ok(DeliveryOutcome::Deferred { attempts: attempt, attempts_left, error });
            }
            self.unless_stopped(committer.host.sleep(wait)).await?;
        }
    }

    /// Delivers with a [`Tx`] and commits its events together with the progress. Runs the subscriber
    /// again after a conflict.
    async fn deliver_with_tx(
        &mut self,
        target: &dyn DeliveryTarget,
        event: &RecordedEvent,
        attempt: u32,
        next: &SubscriberProgress,
    ) -> Result<Result<(), DeliveryError>, StopReason> {
        let (subscription, committer) = (self.subscription, self.committer);
        let (mut last_conflict, mut has_tags) = (None, false);
        for _ in 0..=committer.limits.reruns {
            let wanted = event.meta.position.offset.max(last_conflict.unwrap_or_default());
            if let Err(error) = self.catch_up(wanted, has_tags).await {
                return Ok(Err(failed(error)));
            }
            let guard = subscription.views.guarded.begin(committer.journal.applied().get());
            let source: Arc<dyn Source> = committer.clone();
            let mut tx = Tx::for_delivery(subscription.name, &event.meta, guard.offset, source);
            let delivery = target.deliver(event, attempt, Some(&mut tx));
            let delivery =
                subscription.attempt((committer, &self.work), (event, attempt), delivery);
            let (delivered, read) = ViewSet::read_by(delivery).await;
            if let Err(error) = delivered {
                return Ok(Err(error));
            }
            let mut staged = match tx.finish() {
                Ok(staged) => staged,
                Err(fault) => return Ok(Err(unrecorded(fault))),
            };
            has_tags =
                match subscription.views.guarded.finish((guard, read), &mut staged.conditions) {
                    Ok(has_tags) => has_tags,
                    Err(fault) => return Ok(Err(failed(fault))),
                };
            let (added, mut records) = people_added(&staged.people);
            let context = &event.meta.context();
            let (has_events, mut cause) = (!staged.events.is_empty(), None);
            if has_events || !staged.sends.is_empty() {
                match Cause::of_delivery(&*committer.journal, subscription.name, event).await {
                    Ok(found) => cause = Some(found),
                    Err(fault) => return Ok(Err(failed(fault))),
                }
            }
            if !staged.sends.is_empty() {
                // Wait instead of failing: a rolling upgrade must not cause dead letters.
                self.unless_stopped(committer.activated(Feature::Agenda)).await?;
                let meta = &event.meta;
                let origin =
                    format!("{}/{}/{}/{}", subscription.name, meta.stream, meta.version, meta.at);
                let cause = cause.as_ref();
                let sender =
                    SendOrigin { context, origin, id: meta.message_id, is_job: false, cause };
                match committer.send_writes(&staged.sends, &sender) {
                    Ok(writes) => records.extend(writes.records),
                    Err(fault) => return Ok(Err(unrecorded(fault))),
                }
            }
            if !staged.boundaries.is_empty() {
                self.unless_stopped(committer.activated(Feature::Forgetting)).await?;
                match committer.boundary_writes(&staged.boundaries) {
                    Ok(writes) => records.extend(writes.records),
                    Err(fault) => return Ok(Err(unrecorded(fault))),
                }
            }
            if last_conflict.is_some() {
                for event in &staged.events {
                    if let Err(fault) = committer.check_not_ended(&event.stream).await {
                        return Ok(Err(unrecorded(fault)));
                    }
                }
            }
            let appended = staged.appended_streams();
            staged.conditions.extend(appended.iter().map(not_ended));
            if staged.events.is_empty() && records.is_empty() && !has_tags {
                // Nothing is written, and no view that lags can be the reason.
                self.advance(next.clone());
                return Ok(Ok(()));
            }
            let limit = committer.limits.answer_bytes;
            let largest = staged.events.iter().map(|event| event.payload.len()).max();
            if let Some(bytes) = largest.filter(|bytes| *bytes > limit) {
                let why = format!(
                    "it emitted an event of {bytes} bytes; the limit is {limit} \
                     (`limits.answer_bytes`)"
                );
                return Ok(Err(permanent(why)));
            }
            let events = staged.events.into_iter().chain(added).collect();
            let effect = InternalEffect {
                // Never before its cause, whose node may have a faster clock.
                at: self.wall_time().max(event.meta.at),
                context,
                events,
                records,
                conditions: staged.conditions,
                directive: None,
                cause: cause.filter(|_| has_events),
            };
            let conflict = match self.commit(effect, next.clone()).await {
                Err(StopReason::Failed(fault)) if fault.kind() == FaultKind::TooLarge => {
                    return Ok(Err(permanent(fault)));
                }
                committed => committed?,
            };
            match conflict {
                None => return Ok(Ok(())),
                Some(at) if last_conflict == Some(at) && !has_tags => {
                    return Ok(Err(permanent(format!(
                        "it emits to a stream that exists since offset {at} without loading it; \
                         load it and decide, or use `append`"
                    ))));
                }
                Some(at) => last_conflict = Some(at),
            }
        }
        let runs = committer.limits.reruns + 1;
        Ok(Err(failed(format!("it conflicted with other commands {runs} times in a row"))))
    }

    /// Waits a bounded time until the views of the subscriber's service have folded `wanted`. After a conflict of a
    /// delivery that `has_tags`, it waits for all views that their conditions cover.
    async fn catch_up(&self, wanted: Offset, has_tags: bool) -> Result<(), String> {
        let committer = self.committer;
        let reached = async {
            committer.journal.applied().reach(wanted).await;
            self.subscription.views.reach(wanted).await;
            if has_tags {
                self.subscription.views.guarded.reach(wanted).await;
            }
        };
        let until = committer.host.now().saturating_add(committer.limits.visible_wait);
        committer
            .deadlines
            .by(until, reached)
            .await
            .map_err(|_| format!("the views of its service did not reach offset {wanted} in time"))
    }
}

/// The error of a transaction that cannot be recorded.
fn unrecorded(fault: Fault) -> DeliveryError {
    if fault.is_permanent() { permanent(fault) } else { failed(fault) }
}

fn permanent(why: impl std::fmt::Display) -> DeliveryError {
    DeliveryError::Permanent(SubscriberError::new(why))
}

fn failed(why: impl std::fmt::Display) -> DeliveryError {
    DeliveryError::Failed(SubscriberError::new(why))
}
