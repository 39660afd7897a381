//! Lists the dead letters of a subscriber for operators, and records their requests to retry or discard one.
//!
//! Any node can do both, since it only reads the subscriber's records and appends an event. The owner of the subscriber
//! carries the [request](super::requests) out later.

use catga_core::{Fault, FaultCode, Offset, Position, StreamName, Timestamp};
use catga_host::BoxFuture;

use super::queue::DeadLetterQueue;
use super::requests::{DeadLetterRequest, RecordedRequest, latest_discards, requests_after};
use crate::base::context::{check_incarnation, unchanged};
use crate::base::error_cause::cause;
use crate::command::Commands;
use crate::subscribers::Subscriptions;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::read_progress;

/// The most times that a dead letter is checked for one request. The check is repeated whenever another request for the
/// same subscriber is recorded between the check and the append.
pub(crate) const CHECKS_MAX: usize = 100;

/// An event that a subscriber with `each = "cluster"` failed to process in all attempts, or that a table could not
/// store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The name of the event.
    pub event: String,
    /// The position of the event's effect.
    pub position: Position,
    /// The index of the event within that effect, from 0.
    pub index: u32,
    /// The stream of the event.
    pub stream: StreamName,
    /// The number of attempts.
    pub attempts: u32,
    /// The first 500 characters of the last error.
    pub error: String,
    /// The wall time of the last attempt.
    pub at: Timestamp,
    /// The number of later events of the stream that wait behind this one.
    pub parked: usize,
    /// True if an attempt may be running. Either a requested retry has not ended, or the subscriber attempts this event
    /// to find out whether an outage is over.
    pub is_retried: bool,
    /// The request of an operator that the owner has not finished yet.
    pub(crate) request: Option<DeadLetterRequest>,
}

impl DeadLetter {
    /// True from the request for a retry until that retry has used all its attempts. The attempts that a subscriber
    /// makes by itself during an outage do not count.
    pub fn has_attempts_left(&self) -> bool {
        self.request == Some(DeadLetterRequest::Retry)
    }

    /// The error without its numbers, ids and quoted parts, so that dead letters of one cause can be counted and
    /// retried together.
    ///
    /// `connection refused (os error 111)` becomes `connection refused (os error #)`.
    pub fn cause(&self) -> String {
        cause(&self.error)
    }
}

/// The precondition of a request: the dead letter is idle, and is still as the operator has seen it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expected {
    /// The number of attempts that the operator has seen. With none, the dead letter only has to be idle.
    pub(crate) attempts: Option<u32>,
}

impl Expected {
    /// Checks that `request` may be recorded for `letter`, which is none if the event is not listed as a dead letter.
    pub(crate) fn check(
        self,
        letter: Option<&DeadLetter>,
        request: DeadLetterRequest,
    ) -> Result<(), Fault> {
        match self.obstacle(letter, request) {
            None => Ok(()),
            Some(why) => Err(Fault::new(FaultCode::WrongState, why).of_call()),
        }
    }

    /// Why `request` must be rejected, if it must.
    fn obstacle(
        self,
        letter: Option<&DeadLetter>,
        request: DeadLetterRequest,
    ) -> Option<&'static str> {
        // A missing or discarded dead letter is an obstacle only if the operator has seen it in another state.
        let was_seen = self.attempts.is_some();
        let Some(letter) = letter else {
            let why = "the event is no longer a dead letter: it was delivered or discarded";
            return was_seen.then_some(why);
        };
        if letter.request == Some(DeadLetterRequest::Discard) {
            return was_seen.then_some("a discard of the dead letter is recorded already");
        }

        if letter.is_retried && request == DeadLetterRequest::Discard {
            Some(
                "the dead letter is being retried, so an attempt may be running. Wait until the retry has ended, or \
                 use `letters NAME discard --force`, after which the attempt may still complete",
            )
        } else if letter.request.is_some() {
            Some("the dead letter is being retried already")
        } else if self.attempts.is_some_and(|seen| seen != letter.attempts) {
            Some(
                "the dead letter has another number of attempts: it was retried, and has failed again",
            )
        } else {
            None
        }
    }
}

/// Serves the requests of operators that concern subscribers, on any node.
pub(crate) struct SubscriberAdmin<'a> {
    pub(crate) commands: &'a Commands,
    pub(crate) subscriptions: &'a Subscriptions,
}

impl SubscriberAdmin<'_> {
    /// Lists the dead letters of `subscriber`, in the order in which they failed.
    pub(crate) fn dead_letters<'a>(
        &'a self,
        subscriber: &'a str,
    ) -> BoxFuture<'a, Result<Vec<DeadLetter>, Fault>> {
        Box::pin(async move {
            // A follower first catches up, so that the list shows everything that was acknowledged.
            self.commands.node.confirmed_head(self.commands.node.limits.deadline).await?;
            let journal = &*self.commands.node.journal;

            let Some((_, progress)) = read_progress(journal, subscriber).await? else {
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

            let is_run = self.subscriptions.is_run(subscriber, self.commands);
            let unhandled = requests_after(journal, subscriber, progress.requests_upto).await?;
            Ok(self.list(progress.queue(), &unhandled, is_run))
        })
    }

    /// Describes the dead letters in `queue`. `unhandled` has the requests that the owner has not handled yet, and
    /// `is_run` is true if some node runs the subscriber.
    fn list(
        &self,
        queue: &DeadLetterQueue,
        unhandled: &[RecordedRequest],
        is_run: bool,
    ) -> Vec<DeadLetter> {
        let is_outage = queue.is_outage();
        let mut letters = Vec::new();
        for entry in &queue.entries {
            let Some(failed) = &entry.dead_letter else { continue };
            // A deferred event needs an operator only if no node runs the subscriber, so that nothing retries it.
            if failed.is_deferred && is_run {
                continue;
            }

            let is_requested = |request| {
                unhandled.contains(&RecordedRequest { request, dead_letter: failed.position })
            };
            let has_retry =
                is_run && (failed.attempts_left > 0 || is_requested(DeadLetterRequest::Retry));
            let is_outage_probe = is_run && failed.is_doubtful && is_outage;
            let request = if is_requested(DeadLetterRequest::Discard) {
                Some(DeadLetterRequest::Discard)
            } else {
                has_retry.then_some(DeadLetterRequest::Retry)
            };

            letters.push(DeadLetter {
                event: failed.event_name.clone(),
                position: self.commands.node.position(failed.position.offset),
                index: failed.position.index,
                stream: entry.stream.clone(),
                attempts: failed.attempts,
                error: failed.last_error.clone(),
                at: failed.at,
                parked: entry.parked.count(),
                is_retried: has_retry || is_outage_probe,
                request,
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
    /// With `expected`, the dead letter is checked first. The request is then recorded only if no other request for the
    /// subscriber has been recorded since that check.
    pub(crate) async fn request(
        &self,
        subscriber: &str,
        (position, index): (Position, u32),
        request: DeadLetterRequest,
        expected: Option<Expected>,
    ) -> Result<(), Fault> {
        let node = &self.commands.node;
        let event_position = EventPosition { offset: position.offset, index };
        let event = request.event(subscriber, event_position);
        let is_meant = |letter: &DeadLetter| letter.position == position && letter.index == index;

        if let Some(expected) = expected {
            for checks in 1.. {
                check_incarnation(&*node.journal, position)?;
                // The condition is taken before the list is read, so that it covers every request that the list lacks.
                let no_other_request =
                    unchanged(node.current_journal().await?, event.stream.clone()).await?;
                let letters = self.dead_letters(subscriber).await?;
                let letter = letters.iter().find(|letter| is_meant(letter));
                expected.check(letter, request)?;
                if letter.is_none() || !self.subscriptions.is_run(subscriber, self.commands) {
                    // The checks below find the same, and return the fault that explains it.
                    break;
                }

                let conditions = vec![no_other_request];
                match self.commands.append_on(event.clone(), Vec::new(), conditions).await {
                    // Another request came first, and may concern the same dead letter.
                    Err(fault) if fault.code() == FaultCode::Contention && checks < CHECKS_MAX => {}
                    appended => return appended,
                }
            }
        }

        node.lifecycle.check()?;
        check_incarnation(&*node.journal, position)?;
        let exists = self.has_dead_letter_in_memory(subscriber, event_position)
            || self.dead_letters(subscriber).await?.iter().any(is_meant);
        if !self.subscriptions.is_run(subscriber, self.commands) {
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

    /// True if this node owns `subscriber`, and its queue has a dead letter at `position`. This spares the owner from
    /// reading the whole queue from the journal for each request.
    fn has_dead_letter_in_memory(&self, subscriber: &str, position: EventPosition) -> bool {
        let Some(subscription) = self.subscriptions.get(subscriber) else { return false };
        let queue = subscription.queue.lock().upgrade();
        queue.is_some_and(|queue| queue.get(position).is_some_and(|failed| !failed.is_deferred))
    }
}
