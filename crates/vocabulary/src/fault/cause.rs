//! Turns an error of any library into an `internal` fault, which keeps a fault that the error has wrapped.
//!
//! A caller sees only the `internal` fault, since the text of the error is private. Background work goes by the wrapped
//! fault, so that `.context("billing").map_err(Fault::from_error)` does not change how a step is retried.

use std::error::Error;

use super::ErrorChain;
use crate::{Fault, Outcome};

impl Fault {
    /// An [internal](Self::internal) fault with the text of any error and its causes: `.map_err(Fault::from_error)?`.
    ///
    /// A step, a send or a delivery that fails with it is retried. If one of the causes is a fault itself, that fault
    /// decides whether and when. A caller over HTTP does not get the message.
    ///
    /// Only the innermost cause counts: it must be a fault, or print one in its `Display`. Logs and dead letters show
    /// all causes, as in `cannot confirm the order: invalid-message: no such mailbox`. A caller gets only `internal`,
    /// and so does a job or a step whose handler is in another application. A `Subscriber` that you implement by hand
    /// uses `SubscriberError::from_error` in the same way.
    ///
    /// A string has no causes. A subscriber's string counts as a fault only if it begins with the code and a colon,
    /// such as `starting: `. A wait counts anywhere in it, also in the message of a fault that has no wait itself. So
    /// `Fault::internal(error.to_string())` makes a permanent fault an ordinary failure.
    #[cold]
    pub fn from_error<'e>(error: impl Into<Box<dyn Error + Send + Sync + 'e>>) -> Self {
        Self::from_chain(ErrorChain::of_error(&*error.into()))
    }

    /// As [`from_error`](Self::from_error), for an error that has been read.
    #[doc(hidden)]
    #[cold]
    pub fn from_chain(chain: ErrorChain) -> Self {
        let wrapped = chain.fault.map(|found| {
            let printed = found.to_string();
            let mut wrapped = found.unwrapped();
            // The fault prints its code and its wait around the message, so the message must not repeat them.
            wrapped.0.message = chain.text.replacen(&printed, wrapped.message(), 1);
            wrapped
        });
        let mut fault = Self::internal(chain.text);
        fault.0.wrapped = wrapped;
        fault
    }

    /// This fault as background work treats it. If [`from_error`](Self::from_error) has found a fault among the causes,
    /// the result is that fault, with the text of all causes as its message.
    #[doc(hidden)]
    #[must_use]
    pub fn unwrapped(mut self) -> Self {
        let Some(wrapped) = self.0.wrapped.take() else { return self };
        let mut wrapped = match self.outcome() {
            Outcome::Unknown => wrapped.with_outcome(Outcome::Unknown),
            Outcome::NotExecuted => wrapped,
        };
        // The program may have called `with_retry_after` after `from_error`.
        wrapped.0.retry_after = self.retry_after().or(wrapped.retry_after());
        wrapped
    }
}
