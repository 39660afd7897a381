//! What the features that store dead letters share. [`Letters`](crate::Letters) is the interface to all of them.
//!
//! - [`letter`] has the one type by which each feature describes a dead letter.
//! - [`id`] reads and writes ids.
//!
//! Subscribers and tables check an operator's request against an [`ExpectedDeadLetter`] before they record the request
//! as an event. `own_event` creates that event.

pub(crate) mod id;
pub(crate) mod letter;

use bytes::Bytes;
use catga_vocabulary::{Fault, FaultCode, NewEvent, StreamName};

use self::letter::Letter;

/// The maximum number of times that one request's precondition is checked. The check is repeated whenever another
/// request for the same subscriber or table is recorded first.
pub(crate) const CHECKS_MAX: usize = 100;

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
        letter: Option<&Letter>,
        request: DeadLetterRequest,
    ) -> Result<(), Fault> {
        let attempts = match self {
            Self::Idle { attempts } => Some(attempts),
            Self::WithoutRetry if request == DeadLetterRequest::Retry => None,
            Self::WithoutRetry if letter.is_some_and(|letter| letter.retrying) => {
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
        letter: Option<&Letter>,
        request: DeadLetterRequest,
    ) -> Option<&'static str> {
        // If the dead letter is missing or discarded, reject the request only if it names a number of attempts. That
        // number shows that the operator expects the dead letter to be still there.
        let was_seen = attempts.is_some();
        let Some(letter) = letter else {
            let why = "the event is no longer a dead letter: it was delivered or discarded";
            return was_seen.then_some(why);
        };
        if letter.discarding {
            let is_refused = was_seen || request == DeadLetterRequest::Retry;
            return is_refused.then_some("a discard of the dead letter is recorded already");
        }

        if letter.running && request == DeadLetterRequest::Discard {
            Some(
                "the dead letter is being retried, so an attempt may be running. Wait until the retry has ended, or \
                 use `letters discard --force`, after which the attempt may still complete",
            )
        } else if letter.retrying {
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
