//! A dead letter (an event that was set aside because it could not be processed) as operators see it, and their
//! requests to retry or discard one.
//!
//! Subscribers and tables each store their dead letters in their own way. Both show them to operators as
//! [`DeadLetter`]s. Both also check an operator's request against an [`ExpectedDeadLetter`] before they record the
//! request as an event. `own_event` creates that event.

use bytes::Bytes;
use catga_core::{Fault, FaultCode, NewEvent, Position, StreamName, Timestamp};

use super::error_cause::cause;

/// The maximum number of times that one request's precondition is checked. The check is repeated whenever another
/// request for the same subscriber or table is recorded first.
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
    /// The last error, shortened to about 500 characters.
    pub error: String,
    /// The wall time of the last attempt.
    pub at: Timestamp,
    /// The number of later events of the stream that wait behind this one.
    pub parked: usize,
    /// True if an attempt may be running. Either a requested retry has not ended, or the subscriber is retrying this
    /// event on its own, to find out whether an outage is over.
    pub is_retried: bool,
    /// An operator's request that the subscriber or table has not finished carrying out.
    pub(crate) request: Option<DeadLetterRequest>,
}

impl DeadLetter {
    /// True from the request for a retry until that retry has used all its attempts. The attempts that a subscriber
    /// makes by itself during an outage do not count.
    pub fn has_attempts_left(&self) -> bool {
        self.request == Some(DeadLetterRequest::Retry)
    }

    /// The error without its numbers, ids and quoted parts, so that dead letters with the same cause can be counted and
    /// retried together.
    ///
    /// `connection refused (os error 111)` becomes `connection refused (os error #)`.
    pub fn cause(&self) -> String {
        cause(&self.error)
    }
}

/// What an operator wants done with a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeadLetterRequest {
    /// Give the event a full set of attempts again.
    Retry,
    /// Remove the event from the queue without delivering it.
    Discard,
}

/// The precondition of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ExpectedDeadLetter {
    /// The dead letter is not being retried, and has not changed since the operator looked at it.
    Idle {
        /// The number of attempts that the operator has seen.
        attempts: u32,
    },
    /// No retry of the dead letter is unfinished. The attempts of an outage do not count: a program that discards each
    /// failed mail would otherwise be refused for as long as the mail server is down.
    WithoutRetry,
}

impl ExpectedDeadLetter {
    /// Checks that `request` may be recorded for `letter`, which is `None` if the event is not among the dead letters.
    pub(crate) fn check(
        self,
        letter: Option<&DeadLetter>,
        request: DeadLetterRequest,
    ) -> Result<(), Fault> {
        let attempts = match self {
            Self::Idle { attempts } => Some(attempts),
            Self::WithoutRetry if request == DeadLetterRequest::Retry => None,
            Self::WithoutRetry if letter.is_some_and(DeadLetter::has_attempts_left) => {
                // A retryable fault, so that a subscriber which asks for the discard asks again.
                let why = "the dead letter is being retried; discard it when that has ended";
                return Err(Fault::new(FaultCode::Contention, why).of_call());
            }
            Self::WithoutRetry => return Ok(()),
        };
        match Self::obstacle(attempts, letter, request) {
            None => Ok(()),
            Some(why) => Err(Fault::new(FaultCode::WrongState, why).of_call()),
        }
    }

    /// Why `request` must be rejected, if it must. The operator has seen the dead letter with these `attempts`.
    fn obstacle(
        attempts: Option<u32>,
        letter: Option<&DeadLetter>,
        request: DeadLetterRequest,
    ) -> Option<&'static str> {
        // If the dead letter is missing or discarded, reject the request only if it names a number of attempts. That
        // number shows that the operator expects the dead letter to be still there.
        let was_seen = attempts.is_some();
        let Some(letter) = letter else {
            let why = "the event is no longer a dead letter: it was delivered or discarded";
            return was_seen.then_some(why);
        };
        if letter.request == Some(DeadLetterRequest::Discard) {
            let is_refused = was_seen || request == DeadLetterRequest::Retry;
            return is_refused.then_some("a discard of the dead letter is recorded already");
        }

        if letter.is_retried && request == DeadLetterRequest::Discard {
            Some(
                "the dead letter is being retried, so an attempt may be running. Wait until the retry has ended, or \
                 use `letters discard --force`, after which the attempt may still complete",
            )
        } else if letter.request.is_some() {
            Some("the dead letter is being retried already")
        } else if attempts.is_some_and(|seen| seen != letter.attempts) {
            Some(
                "the dead letter has another number of attempts: it was retried, and has failed again",
            )
        } else {
            None
        }
    }
}

/// Creates an event that Catga itself records, with schema version 1 and no tags.
pub(crate) fn own_event(stream: StreamName, name: &'static str, payload: Bytes) -> NewEvent {
    NewEvent { stream, name: name.into(), schema: 1, tags: Vec::new(), payload }
}
