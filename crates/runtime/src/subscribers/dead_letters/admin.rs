//! Lists the dead letters of a subscriber for operators, and records their requests to retry or discard one.
//! Also skips the event at which a subscriber is paused on this node.
//!
//! Any node can list and record, since it only reads the subscriber's records and appends an event. The subscriber's
//! owner carries out the [request](super::requests) later.

use std::ops::RangeInclusive;

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode, Offset, Position};

use super::overflow::read_with_overflow;
use super::queue::DeadLetterQueue;
use super::requests::{RecordedRequest, latest_discards, requests_after};
use crate::HistoryCursor;
use crate::base::context::{check_incarnation, unchanged};
use crate::base::dead_letter::id::{EventId, LetterId};
use crate::base::dead_letter::letter::Letter;
use crate::base::dead_letter::{CHECKS_MAX, DeadLetterRequest, ExpectedDeadLetter};
use crate::command::Commands;
use crate::subscribers::Subscriptions;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::RecordedProgress;
use crate::subscribers::delivery::pause::Skip;

/// Serves the requests of operators that concern subscribers, on any node.
pub(crate) struct SubscriberAdmin<'a> {
    pub(crate) commands: &'a Commands,
    pub(crate) subscriptions: &'a Subscriptions,
}

impl SubscriberAdmin<'_> {
    /// Lists at least the first `limit` dead letters of `subscriber` at `positions`. The result may have others, and is
    /// not sorted. The caller has confirmed the head of the journal.
    pub(crate) fn applied_dead_letters_in<'a>(
        &'a self,
        subscriber: &'a str,
        positions: RangeInclusive<EventPosition>,
        limit: usize,
    ) -> BoxFuture<'a, Result<Vec<Letter>, Fault>> {
        Box::pin(async move {
            let journal = &*self.commands.node.journal;

            let Some(RecordedProgress { progress, .. }) =
                read_with_overflow(journal, subscriber, positions, limit).await?
            else {
                if self.subscriptions.has_cluster_wide(subscriber) {
                    return Ok(Vec::new());
                }
                let message =
                    format!("no subscriber with `each = \"cluster\"` is called `{subscriber}`");
                return Err(Fault::new(FaultCode::InvalidMessage, message));
            };
            if progress.queue().is_empty() {
                return Ok(Vec::new());
            }

            let runs_on_any_node = self.subscriptions.runs_on_any_node(subscriber, self.commands);
            let unhandled = requests_after(journal, subscriber, progress.requests_upto).await?;
            Ok(self.list(subscriber, progress.queue(), &unhandled, runs_on_any_node))
        })
    }

    /// Describes the dead letters in `queue`. `unhandled` has the requests that the owner has not handled yet, and
    /// `runs_on_any_node` is true if some node runs the subscriber.
    fn list(
        &self,
        subscriber: &str,
        queue: &DeadLetterQueue,
        unhandled: &[RecordedRequest],
        runs_on_any_node: bool,
    ) -> Vec<Letter> {
        let is_outage = queue.is_outage();
        let mut letters = Vec::new();
        for entry in &queue.entries {
            let Some(failed) = &entry.dead_letter else { continue };
            // Leave out a deferred event, since it is still retried automatically. But list it if no node runs the
            // subscriber: nothing retries it then, so it needs an operator.
            if failed.is_deferred && runs_on_any_node {
                continue;
            }

            let is_requested = |request| {
                unhandled.contains(&RecordedRequest { request, dead_letter: failed.position })
            };
            let has_retry = runs_on_any_node
                && (failed.attempts_left > 0 || is_requested(DeadLetterRequest::Retry));
            let is_outage_probe = runs_on_any_node && failed.is_doubtful && is_outage;
            let discarding = is_requested(DeadLetterRequest::Discard);

            let position = self.commands.node.position(failed.position.offset);
            let event = EventId { source: subscriber, position, index: failed.position.index };
            letters.push(Letter {
                message: failed.event_name.clone(),
                stream: Some(entry.stream.clone()),
                attempts: failed.attempts,
                error: failed.last_error.clone(),
                at: Some(failed.at),
                waiting: entry.parked.count(),
                version: failed.attempts.into(),
                running: has_retry || is_outage_probe,
                retrying: has_retry && !discarding,
                discarding,
                ..Letter::new(LetterId::Subscriber(event))
            });
        }
        letters
    }

    /// The offset and the index of each dead letter that the latest requests for `subscriber` have asked to discard.
    pub(crate) async fn discarded(&self, subscriber: &str) -> Result<Vec<(Offset, u32)>, Fault> {
        let journal = self.commands.node.current_journal().await?;
        let positions = latest_discards(journal, subscriber).await?;
        Ok(positions.iter().map(|position| (position.offset, position.index)).collect())
    }

    /// Records `request` for the dead letter at `position` and `index`.
    ///
    /// With `expected`, this first checks that the dead letter is not being retried, and is still as the operator has
    /// seen it. The request is then recorded only if no other request for the subscriber has been recorded since that
    /// check.
    pub(crate) async fn request(
        &self,
        subscriber: &str,
        position: Position,
        index: u32,
        request: DeadLetterRequest,
        expected: Option<ExpectedDeadLetter>,
    ) -> Result<(), Fault> {
        let node = &self.commands.node;
        let event_position = EventPosition { offset: position.offset, index };
        let event = request.event(subscriber, event_position);
        let is_meant = |letter: &Letter| letter.is_at(position, index);

        if let Some(expected) = expected {
            for checks in 1.. {
                check_incarnation(&*node.journal, position)?;
                // Build the condition before reading the list. Any request that the list does not reflect then makes
                // the append fail.
                let no_other_request =
                    unchanged(node.current_journal().await?, event.stream.clone()).await?;
                let letters = self.dead_letters_near(subscriber, event_position).await?;
                let letter = letters.iter().find(|letter| is_meant(letter));
                expected.check(letter, request)?;
                if letter.is_none()
                    || !self.subscriptions.runs_on_any_node(subscriber, self.commands)
                {
                    // The dead letter is missing, or no node runs the subscriber. The checks after the loop detect that
                    // too, and return the right fault.
                    break;
                }

                let conditions = vec![no_other_request];
                match self.commands.append_if(event.clone(), Vec::new(), conditions).await {
                    // Another request came first, and may concern the same dead letter.
                    Err(fault) if fault.code() == FaultCode::Contention && checks < CHECKS_MAX => {}
                    appended => return appended,
                }
            }
        }

        node.lifecycle.check()?;
        check_incarnation(&*node.journal, position)?;
        let exists = self.has_dead_letter_in_memory(subscriber, event_position)
            || self.dead_letters_near(subscriber, event_position).await?.iter().any(is_meant);
        if !self.subscriptions.runs_on_any_node(subscriber, self.commands) {
            let message = format!(
                "this node does not have the subscriber `{subscriber}`; ask a node that has it, or hand it over"
            );
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        if !exists {
            let message =
                format!("`{subscriber}` has no dead letter at position {position}, index {index}");
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        self.commands.append_with_records(event, Vec::new()).await
    }

    /// A short list that has the dead letter at `position`, if that exists.
    pub(crate) async fn dead_letters_near(
        &self,
        subscriber: &str,
        position: EventPosition,
    ) -> Result<Vec<Letter>, Fault> {
        self.commands.node.confirmed_head(self.commands.node.limits.deadline).await?;
        self.applied_dead_letters_in(subscriber, position..=position, 1).await
    }

    /// True if this node owns `subscriber`, and its queue has a dead letter at `position`. This spares the owner from
    /// reading the whole queue from the journal for each request.
    fn has_dead_letter_in_memory(&self, subscriber: &str, position: EventPosition) -> bool {
        let Some(subscription) = self.subscriptions.get(subscriber) else { return false };
        let queue = subscription.queue.lock().upgrade();
        queue.is_some_and(|queue| queue.get(position).is_some_and(|failed| !failed.is_deferred))
    }

    /// Skips the event at which `subscriber` is paused, or whose attempt is postponed. False if there is no such event.
    pub(crate) fn skip_event(&self, subscriber: &str) -> bool {
        let Some(subscription) = self.subscriptions.get(subscriber) else { return false };

        // An outbox or an inbox retries failures in its own loop. Unless it is paused, pass the skip on to its monitor,
        // which tracks the items that are being retried.
        if let Some(monitor) = subscription.target.monitor()
            && !subscription.is_paused()
        {
            return monitor.skip_retried();
        }

        let mut skip = subscription.skip.lock();
        let is_possible = *skip != Skip::Impossible;
        if is_possible {
            *skip = Skip::Requested;
            subscription.resumed.notify_one();
        }
        is_possible
    }

    /// Skips `event`. False unless `subscriber` is paused at exactly that event.
    pub(crate) fn skip_event_at(&self, subscriber: &str, event: HistoryCursor) -> bool {
        let Some(subscription) = self.subscriptions.get(subscriber) else { return false };
        subscription.end_pause(event, Skip::Requested)
    }

    /// Resumes `subscriber`, which then attempts `event` again. False unless it is paused at exactly that event.
    pub(crate) fn resume_at(&self, subscriber: &str, event: HistoryCursor) -> bool {
        let Some(subscription) = self.subscriptions.get(subscriber) else { return false };
        subscription.end_pause(event, Skip::Impossible)
    }
}
