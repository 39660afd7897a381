//! Requests to retry or discard dead letters. Any node records them as events; the owner of the
//! subscriber handles them in order, so that they survive the failure of any node.

use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, NewEvent, Offset, RecordedEvent, StreamName};
use catga_journal::{Filter, Journal};

use super::queue::FailedEvent;
use crate::command::commit::Writes;
use crate::subscribers::PAGE;
use crate::subscribers::bridges::inbox::subscriber::discard_failed_message;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::records::{CATEGORY, decode_position, encode_position};
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::ownership_epoch::OwnershipEpoch;
use crate::subscribers::delivery::target::SubscriptionTarget;

const RETRY: &str = "catga.dead-letter.retry-requested";
const DISCARD: &str = "catga.dead-letter.discard-requested";

const REQUESTS: Filter = Filter::Names(&[RETRY, DISCARD]);

/// The most requests that are read for an operator.
const LISTED_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeadLetterRequest {
    Retry,
    Discard,
}

impl DeadLetterRequest {
    /// The event that records the request.
    pub(crate) fn event(self, subscriber: &str, position: EventPosition) -> NewEvent {
        let name = match self {
            Self::Retry => RETRY,
            Self::Discard => DISCARD,
        };
        own_event(StreamName::new(CATEGORY, subscriber), name, encode_position(position))
    }

    fn decode(event: &RecordedEvent) -> Option<(Self, EventPosition)> {
        let request = match &*event.name {
            RETRY => Self::Retry,
            DISCARD => Self::Discard,
            _ => return None,
        };
        Some((request, decode_position(&event.payload)?))
    }
}

/// An event of Catga itself, in its first schema.
pub(crate) fn own_event(stream: StreamName, name: &'static str, payload: Bytes) -> NewEvent {
    NewEvent { stream, name: name.into(), schema: 1, tags: Vec::new(), payload }
}

/// The requests for `subscriber` after the offset `after`, oldest first.
pub(super) async fn requests_after(
    journal: &dyn Journal,
    subscriber: &str,
    after: Offset,
) -> Result<Vec<(DeadLetterRequest, EventPosition)>, Fault> {
    let stream = StreamName::new(CATEGORY, subscriber);
    let page = journal.stream_page(&stream, after, LISTED_MAX).await?;
    Ok(page.events.iter().filter_map(DeadLetterRequest::decode).collect())
}

/// The events whose discard is among the latest requests for `subscriber`.
pub(crate) async fn latest_discards(
    journal: &dyn Journal,
    subscriber: &str,
) -> Result<Vec<EventPosition>, Fault> {
    let stream = StreamName::new(CATEGORY, subscriber);
    let page = journal.stream_page_before(&stream, Offset(u64::MAX), LISTED_MAX).await?;
    let requests = page.events.iter().filter_map(DeadLetterRequest::decode);
    Ok(requests.filter(|it| it.0 == DeadLetterRequest::Discard).map(|it| it.1).collect())
}

impl OwnershipEpoch<'_> {
    /// Handles the new requests, as long as there are dead letters.
    pub(crate) async fn handle_requests(&mut self) -> Result<(), StopReason> {
        let journal = self.owner.journal();
        let name = self.owner.subscription.name;
        while self.recorder.progress.queue().failed().next().is_some()
            && self.recorder.progress.requests_upto < journal.applied().get()
        {
            let stream = StreamName::new(CATEGORY, name);
            let page = journal.page(self.recorder.progress.requests_upto, &REQUESTS, PAGE).await?;
            for request in page.events.iter().filter(|request| request.meta.stream == stream) {
                self.owner.check_active()?;
                Box::pin(self.handle_request(request)).await?;
            }
            self.recorder.progress.requests_upto = page.upto;
        }
        Ok(())
    }

    async fn handle_request(&mut self, request: &RecordedEvent) -> Result<(), StopReason> {
        let progress = &mut self.recorder.progress;
        let failed = decode_position(&request.payload).and_then(|at| progress.queue().get(at));
        // An earlier request may have removed the dead letter.
        let Some(failed) = failed.cloned() else { return Ok(()) };
        let position = failed.position;
        progress.requests_upto = request.meta.position.offset;
        if *request.name == *RETRY {
            let attempts_left = self.owner.commands.node.limits.delivery_attempts;
            progress.update(FailedEvent { attempts_left, ..failed });
            self.retries.postpone(position, Duration::ZERO);
            return self.recorder.record().await;
        }
        self.retries.forget(position);
        let mut next = progress.without(position);
        // This may end an outage. Its attempts that still run must stay marked, so that they are not taken for idle.
        for event in progress.queue().failed().filter(|it| self.retries.runs(it.position)) {
            if event.attempts_left == 0 && !next.queue().is_outage() {
                next.update(FailedEvent { attempts_left: 1, ..event.clone() });
            }
        }
        match self.owner.subscription.target {
            SubscriptionTarget::Inbox(_) => {
                discard_failed_message(&mut self.recorder, position, next).await
            }
            _ => self.recorder.record_with(Writes::default(), next).await,
        }
    }
}
