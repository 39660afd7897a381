//! The requests of operators to retry or discard a dead letter, and how the owner of the subscriber carries them out.
//!
//! An operator may ask any node, but only the owner (the node that delivers the subscriber's events) can change the
//! queue of failed events. So the asked node records the request as an event, in a stream that belongs to the
//! subscriber. The owner handles these events in order. A recorded request thus survives the failure of any node.

use std::time::Duration;

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, NewEvent, Offset, RecordedEvent, StreamName};

use super::overflow::moves::recall;
use super::queue::FailedEvent;
use crate::base::dead_letter::{DeadLetterRequest, own_event};
use crate::command::commit::Writes;
use crate::subscribers::PAGE;
use crate::subscribers::bridges::inbox::subscriber::discard_failed_message;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::records::{CATEGORY, decode_position, encode_position};
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::ownership_epoch::OwnershipEpoch;
use crate::subscribers::delivery::target::SubscriptionTarget;

/// The name of the event that requests a retry.
const RETRY: &str = "catga.dead-letter.retry-requested";

/// The name of the event that requests a discard.
const DISCARD: &str = "catga.dead-letter.discard-requested";

/// Selects the requests for all subscribers.
const REQUESTS: Filter = Filter::Names(&[RETRY, DISCARD]);

/// At most this many requests are read for one operator query, such as a listing of dead letters.
const LISTED_MAX: usize = 1000;

/// Requests wait while this many dead letters are being retried, if they concern the overflow. Otherwise a retry of all
/// dead letters would bring all of them into the queue.
const RETRIED_MAX: usize = 64;

/// A request as it is read from the journal.
#[derive(PartialEq)]
pub(super) struct RecordedRequest {
    pub(super) request: DeadLetterRequest,
    /// The position of the failed event that the request concerns.
    pub(super) dead_letter: EventPosition,
}

impl DeadLetterRequest {
    /// The event that records this request for the dead letter at `position`.
    pub(crate) fn event(self, subscriber: &str, position: EventPosition) -> NewEvent {
        let name = match self {
            Self::Retry => RETRY,
            Self::Discard => DISCARD,
        };
        own_event(StreamName::new(CATEGORY, subscriber), name, encode_position(position))
    }
}

impl RecordedRequest {
    /// `None` if `event` is not a request, or its payload cannot be decoded.
    fn decode(event: &RecordedEvent) -> Option<Self> {
        let request = match &*event.name {
            RETRY => DeadLetterRequest::Retry,
            DISCARD => DeadLetterRequest::Discard,
            _ => return None,
        };
        Some(Self { request, dead_letter: decode_position(&event.payload)? })
    }
}

/// The requests for `subscriber` after the offset `after`, oldest first, up to [`LISTED_MAX`].
pub(super) async fn requests_after(
    journal: &dyn Journal,
    subscriber: &str,
    after: Offset,
) -> Result<Vec<RecordedRequest>, Fault> {
    let stream = StreamName::new(CATEGORY, subscriber);
    let events = journal.first_events(&stream, after, LISTED_MAX).await?;
    Ok(events.iter().filter_map(RecordedRequest::decode).collect())
}

/// The dead letters that the latest [`LISTED_MAX`] requests for `subscriber` have asked to discard.
pub(crate) async fn latest_discards(
    journal: &dyn Journal,
    subscriber: &str,
) -> Result<Vec<EventPosition>, Fault> {
    let stream = StreamName::new(CATEGORY, subscriber);
    let page = journal.stream_page_before(&stream, Offset(u64::MAX), LISTED_MAX).await?;
    let requests = page.events.iter().filter_map(RecordedRequest::decode);
    let discards = requests.filter(|recorded| recorded.request == DeadLetterRequest::Discard);
    Ok(discards.map(|recorded| recorded.dead_letter).collect())
}

impl OwnershipEpoch<'_> {
    /// Handles the requests that were recorded since the last call. Reads none while the queue has no failed event.
    pub(crate) async fn handle_requests(&mut self) -> Result<(), StopReason> {
        let journal = self.owner.journal();
        let name = self.owner.subscription.name;
        while self.recorder.progress.queue().has_failed_events()
            && self.recorder.progress.requests_upto < journal.applied().get()
        {
            let stream = StreamName::new(CATEGORY, name);
            let page = journal.page(self.recorder.progress.requests_upto, &REQUESTS, PAGE).await?;
            for request in page.events.iter().filter(|request| request.meta.stream == stream) {
                self.owner.check_active()?;
                if !Box::pin(self.bring_into_queue(request)).await? {
                    return Ok(());
                }
                Box::pin(self.handle_request(request)).await?;
            }
            self.recorder.progress.requests_upto = page.upto;
        }
        Ok(())
    }

    /// Recalls the dead letter of `request` from the overflow, if it is there. Returns false if the request must wait.
    async fn bring_into_queue(&mut self, request: &RecordedEvent) -> Result<bool, StopReason> {
        let Some(position) = decode_position(&request.payload) else { return Ok(true) };
        let queue = self.recorder.progress.queue();
        if queue.overflows.is_empty() || queue.get(position).is_some() {
            return Ok(true);
        }
        let retried =
            queue.failed().filter(|event| !event.is_deferred && event.attempts_left > 0).count();
        if *request.name == *RETRY && retried >= RETRIED_MAX {
            return Ok(false);
        }
        recall(&mut self.recorder, position).await.map(|()| true)
    }

    /// Carries out one request. The same effect records that it is handled, so no later owner repeats it.
    async fn handle_request(&mut self, request: &RecordedEvent) -> Result<(), StopReason> {
        let progress = &mut self.recorder.progress;
        let Some(position) = decode_position(&request.payload) else { return Ok(()) };
        // An earlier request may have removed the dead letter.
        let Some(failed) = progress.queue().get(position).cloned() else { return Ok(()) };
        progress.requests_upto = request.meta.position.offset;

        if *request.name == *RETRY {
            // The main loop makes the attempts, and the first one is due at once.
            let attempts_left = self.owner.subscription.attempts_max(&self.owner.commands.node);
            progress.update(FailedEvent { attempts_left, ..failed });
            self.retries.postpone(position, Duration::ZERO);
            return self.recorder.record().await;
        }

        self.retries.forget(position);
        let next = self.progress_after_discard(position);
        match self.owner.subscription.target {
            SubscriptionTarget::Inbox(_) => {
                discard_failed_message(&mut self.recorder, position, next).await
            }
            _ => self.recorder.record_with(Writes::default(), next).await,
        }
    }

    /// The progress once the dead letter at `position` is discarded.
    fn progress_after_discard(&self, position: EventPosition) -> SubscriberProgress {
        let progress = &self.recorder.progress;
        let mut next = progress.without(position);

        // Failures in several streams count as an outage, during which dead letters are retried even with no attempts
        // left. After this discard, too few failures may remain for an outage. If such a retry is still running then,
        // give its event one attempt. Otherwise operators would see the event as idle.
        for event in progress.queue().failed() {
            let is_outage_probe = self.retries.has_task(event.position) && event.attempts_left == 0;
            if is_outage_probe && !next.queue().is_outage() {
                next.update(FailedEvent { attempts_left: 1, ..event.clone() });
            }
        }
        next
    }
}
