//! Requests to retry or discard dead letters. Any node records them as events; the owner of the
//! subscriber handles them in order, so that they survive the failure of any node.

use catga_core::{NewEvent, Offset, OnFailure, RecordedEvent, StreamName};
use catga_journal::Filter;

use super::PAGE;
use super::cursor::EventPosition;
use super::outcome::{DeliveryOutcome, StopReason};
use super::ownership_epoch::OwnershipEpoch;
use super::progress::SubscriberProgress;
use super::records::{CATEGORY, decode_position, encode_position};
use crate::base::error_texts::shortened;

const RETRY: &str = "catga.dead-letter.retry-requested";
const DISCARD: &str = "catga.dead-letter.discard-requested";

const REQUESTS: Filter = Filter::Names(&[RETRY, DISCARD]);

#[derive(Clone, Copy, Debug)]
pub(crate) enum DeadLetterRequest {
    Retry,
    Discard,
}

impl DeadLetterRequest {
    /// The event that records the request.
    pub(super) fn event(self, subscriber: &str, position: EventPosition) -> NewEvent {
        let name = match self {
            Self::Retry => RETRY,
            Self::Discard => DISCARD,
        };
        NewEvent {
            stream: StreamName::new(CATEGORY, subscriber),
            name: name.into(),
            schema: 1,
            tags: Vec::new(),
            payload: encode_position(position),
        }
    }
}

impl OwnershipEpoch<'_> {
    /// Handles the new requests, as long as there are dead letters.
    pub(super) async fn handle_requests(&mut self) -> Result<(), StopReason> {
        let journal = &self.committer.journal;
        let stream = StreamName::new(CATEGORY, self.subscription.name);
        while self.progress.queue().failed().next().is_some()
            && self.progress.requests_upto < journal.applied().get()
        {
            let page = journal.page(self.progress.requests_upto, &REQUESTS, PAGE).await;
            let page = page.map_err(StopReason::Failed)?;
            for request in page.events.iter().filter(|request| request.meta.stream == stream) {
                self.check_active()?;
                self.handle_request(request).await?;
            }
            self.progress.requests_upto = page.upto;
        }
        Ok(())
    }

    async fn handle_request(&mut self, request: &RecordedEvent) -> Result<(), StopReason> {
        let position = decode_position(&request.payload);
        let Some(failed) = position.and_then(|at| self.progress.queue().get(at)) else {
            // An earlier request has removed the dead letter.
            return Ok(());
        };
        let position = failed.position;
        let mut next = self.progress.clone();
        next.requests_upto = request.meta.position.offset;
        if *request.name == *DISCARD {
            next.queue_mut().remove(position);
            self.progress = next;
            return self.record().await;
        }
        self.retry(position, next, self.committer.limits.delivery_attempts).await.map(drop)
    }

    /// Delivers a dead letter again, in at most `attempts_max` attempts, and records `next` with the result. True if
    /// the dead letter is gone.
    pub(super) async fn retry(
        &mut self,
        position: EventPosition,
        mut next: SubscriberProgress,
        attempts_max: u32,
    ) -> Result<bool, StopReason> {
        let failed = next.queue().get(position);
        let (tried, left) = failed.map_or((0, 0), |failed| (failed.attempts, failed.attempts_left));
        let mut removed = next.clone();
        removed.queue_mut().remove(position);
        let event = self.event_at(position).await?;
        let (attempts, left, error) = match &event {
            None => (tried, 0, "the event is not in the journal".to_owned()),
            Some(event) => match self.deliver(event, tried, &removed, attempts_max).await? {
                DeliveryOutcome::Delivered => {
                    if self.unrecorded > 0 {
                        // Record immediately, so that the dead letter is no longer listed.
                        self.record().await?;
                    }
                    return Ok(true);
                }
                DeliveryOutcome::Failed { attempts, error } => {
                    (attempts, left.saturating_sub(attempts_max), error)
                }
                DeliveryOutcome::Deferred { attempts, attempts_left, error } => {
                    (attempts, attempts_left, error)
                }
                DeliveryOutcome::Permanent { attempts, error } => (attempts, 0, error),
                DeliveryOutcome::Unreadable(error) => (tried.saturating_add(1), 0, error),
            },
        };
        if let Some(failed) = next.queue_mut().get_mut(position) {
            (failed.attempts, failed.last_error) = (attempts, shortened(&error));
            (failed.at, failed.attempts_left) = (self.wall_time(), left);
            self.retry_times.schedule(failed, self.committer);
            if failed.is_deferred && left == 0 {
                event.inspect(|event| self.log_dead_letter(event, attempts, &error));
                next.queue_mut().give_up(position, self.subscription.on_failure == OnFailure::Park);
            }
        }
        self.progress = next;
        self.record().await.map(|()| false)
    }

    /// Delivers the events that were parked behind removed dead letters, in order.
    pub(super) async fn deliver_released(&mut self) -> Result<(), StopReason> {
        while let Some((stream, position)) = self.progress.queue().next_released() {
            self.check_active()?;
            let mut next = self.progress.clone();
            next.queue_mut().pop_released(&stream);
            let Some(event) = self.event_at(position).await? else {
                self.advance(next);
                continue;
            };
            let (attempts, error) = match self
                .deliver(&event, 0, &next, self.committer.limits.delivery_attempts)
                .await?
            {
                DeliveryOutcome::Delivered => {
                    self.record_if_due().await?;
                    continue;
                }
                DeliveryOutcome::Failed { attempts, error }
                | DeliveryOutcome::Permanent { attempts, error } => ((attempts, 0), error),
                DeliveryOutcome::Deferred { attempts, attempts_left, error } => {
                    ((attempts, attempts_left), error)
                }
                // Make it a dead letter: a pause would block the other streams.
                DeliveryOutcome::Unreadable(error) => ((1, 0), error),
            };
            self.set_aside(&event, attempts, &error, next).await?;
        }
        Ok(())
    }

    async fn event_at(&self, position: EventPosition) -> Result<Option<RecordedEvent>, StopReason> {
        let before = Offset(position.offset.0.saturating_sub(1));
        let page = self.committer.journal.page(before, &Filter::All, 1).await;
        let page = page.map_err(StopReason::Failed)?;
        Ok(page.events.into_iter().find(|event| EventPosition::of(event) == position))
    }
}
