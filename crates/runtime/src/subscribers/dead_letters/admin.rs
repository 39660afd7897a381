use catga_core::{Fault, FaultCode, Offset, Position, StreamName, Timestamp};
use catga_host::BoxFuture;

use super::requests::{DeadLetterRequest, latest_discards, requests_after};
use crate::base::context::{check_incarnation, unchanged};
use crate::base::error_cause::cause;
use crate::command::Commands;
use crate::subscribers::Subscriptions;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::read_progress;

/// How often a request is checked anew, if requests for other dead letters of the subscriber are recorded first.
pub(crate) const CHECKS_MAX: usize = 100;

/// An event that a subscriber with `each = "cluster"` failed to process in all attempts, or that a table could not
/// store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The event's name.
    pub event: String,
    /// The position of its effect.
    pub position: Position,
    /// Its index within the effect, from 0.
    pub index: u32,
    /// Its stream.
    pub stream: StreamName,
    /// The number of attempts.
    pub attempts: u32,
    /// The first 500 characters of the last error.
    pub error: String,
    /// The wall time of the last attempt.
    pub at: Timestamp,
    /// The number of later events of its stream that wait behind it.
    pub parked: usize,
    /// True if an attempt may be running: a retry has not ended, or the subscriber probes an outage with this event.
    pub is_retried: bool,
    /// The request that the owner has not finished.
    pub(crate) request: Option<DeadLetterRequest>,
}

impl DeadLetter {
    /// True until a retry has used all its attempts. The attempts of an outage do not count.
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

/// What must hold of a dead letter for a request, besides that it is idle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expected {
    pub(crate) attempts: Option<u32>,
}

impl Expected {
    /// Checks the `letter` that `request` names; none if it is not listed.
    pub(crate) fn check(
        self,
        letter: Option<&DeadLetter>,
        request: DeadLetterRequest,
    ) -> Result<(), Fault> {
        let is_seen = self.attempts.is_some();
        let why = match letter {
            None if is_seen => {
                "the event is no longer a dead letter: it was delivered or discarded"
            }
            None => return Ok(()),
            Some(it) if it.request == Some(DeadLetterRequest::Discard) => match is_seen {
                true => "a discard of the dead letter is recorded already",
                false => return Ok(()),
            },
            Some(it) if it.is_retried && request == DeadLetterRequest::Discard => {
                "the dead letter is being retried, so an attempt may be running. Wait until the retry has ended, or \
                 use `letters NAME discard --force`, after which the attempt may still complete"
            }
            Some(it) if it.request.is_some() => "the dead letter is being retried already",
            Some(it) if self.attempts.is_some_and(|seen| seen != it.attempts) => {
                "the dead letter has another number of attempts: it was retried, and has failed again"
            }
            Some(_) => return Ok(()),
        };
        Err(Fault::new(FaultCode::WrongState, why).of_call())
    }
}

/// Carries out the requests of operators that concern subscribers, on any node.
pub(crate) struct SubscriberAdmin<'a> {
    pub(crate) commands: &'a Commands,
    pub(crate) subscriptions: &'a Subscriptions,
}

impl SubscriberAdmin<'_> {
    pub(crate) fn dead_letters<'a>(
        &'a self,
        subscriber: &'a str,
    ) -> BoxFuture<'a, Result<Vec<DeadLetter>, Fault>> {
        Box::pin(async move {
            self.commands.node.confirmed_head(self.commands.node.limits.deadline).await?;
            let journal = &*self.commands.node.journal;
            let progress = read_progress(journal, subscriber).await?;
            if !self.subscriptions.has_cluster_wide(subscriber) && progress.is_none() {
                let message =
                    format!("no subscriber with `each = \"cluster\"` is called `{subscriber}`");
                return Err(Fault::new(FaultCode::InvalidMessage, message));
            }
            let Some((_, progress)) = progress.filter(|(_, it)| !it.queue().is_empty()) else {
                return Ok(Vec::new());
            };
            let is_run = self.subscriptions.is_run(subscriber, self.commands);
            let queue = progress.queue();
            let is_outage = progress.queue().is_outage();
            let unhandled = requests_after(journal, subscriber, progress.requests_upto).await?;
            let dead_letters = queue.entries.iter().filter_map(|entry| {
                let failed = entry.dead_letter.as_ref().filter(|it| !(it.is_deferred && is_run))?;
                let is_requested = |request| unhandled.contains(&(request, failed.position));
                let is_retried = failed.attempts_left > 0 || is_requested(DeadLetterRequest::Retry);
                Some(DeadLetter {
                    event: failed.event_name.clone(),
                    position: self.commands.node.position(failed.position.offset),
                    index: failed.position.index,
                    stream: entry.stream.clone(),
                    attempts: failed.attempts,
                    error: failed.last_error.clone(),
                    at: failed.at,
                    parked: entry.parked.count(),
                    is_retried: is_run && (is_retried || (failed.is_doubtful && is_outage)),
                    request: match is_requested(DeadLetterRequest::Discard) {
                        true => Some(DeadLetterRequest::Discard),
                        false => (is_run && is_retried).then_some(DeadLetterRequest::Retry),
                    },
                })
            });
            Ok(dead_letters.collect())
        })
    }

    /// The events whose discard is among the latest requests.
    pub(crate) async fn discarded(&self, subscriber: &str) -> Result<Vec<(Offset, u32)>, Fault> {
        let journal = self.commands.node.current_journal().await?;
        let events = latest_discards(journal, subscriber).await?;
        Ok(events.iter().map(|it| (it.offset, it.index)).collect())
    }

    /// Records `request`. With `expected`, the dead letter must be so, and no other request may have come between.
    pub(crate) async fn request(
        &self,
        subscriber: &str,
        (position, index): (Position, u32),
        request: DeadLetterRequest,
        expected: Option<Expected>,
    ) -> Result<(), Fault> {
        let node = &self.commands.node;
        let place = EventPosition { offset: position.offset, index };
        let event = request.event(subscriber, place);
        for checks in 1.. {
            let Some(expected) = expected else { break };
            check_incarnation(&*node.journal, position)?;
            let unchanged = unchanged(node.current_journal().await?, event.stream.clone()).await?;
            let letters = self.dead_letters(subscriber).await?;
            let letter = letters.iter().find(|it| it.position == position && it.index == index);
            expected.check(letter, request)?;
            if letter.is_none() || !self.subscriptions.is_run(subscriber, self.commands) {
                break;
            }
            match self.commands.append_on(event.clone(), Vec::new(), vec![unchanged]).await {
                Err(fault) if fault.code() == FaultCode::Contention && checks < CHECKS_MAX => {}
                appended => return appended,
            }
        }
        // This also says why there is no such dead letter.
        node.lifecycle.check()?;
        check_incarnation(&*node.journal, position)?;
        // The owner need not read the whole queue for each request.
        let is_known = (self.subscriptions.get(subscriber))
            .and_then(|it| it.queue.lock().upgrade())
            .is_some_and(|queue| queue.get(place).is_some_and(|it| !it.is_deferred));
        let is_it = |it: &DeadLetter| it.position == position && it.index == index;
        let exists = is_known || self.dead_letters(subscriber).await?.iter().any(is_it);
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
}
