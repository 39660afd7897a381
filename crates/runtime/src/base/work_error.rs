//! [`WorkError`], which carries the error of a failed background attempt to the code that retries or records it.

use std::fmt;

use catga_vocabulary::{ErrorChain, Failure, Fault};

use super::error_texts::{ErrorTexts, ErrorWatch};
use super::retry_hints::{Reason, RetryHints};
use super::supervisor::Interrupted;

/// Why an attempt has failed, whether at an event's delivery, an inbox's message, a job or a saga's step.
#[derive(Clone, Debug)]
pub(crate) struct WorkError {
    /// The error and its causes. The text is only for display, and may be encrypted or shortened. Retry decisions use
    /// `hints`.
    pub(crate) text: String,
    pub(crate) hints: RetryHints,
}

impl WorkError {
    /// An error with a text that the runtime has written, and with no retry hints.
    pub(crate) fn plain(text: impl Into<String>) -> Self {
        Self { text: text.into(), hints: RetryHints::default() }
    }

    /// An error that the program has returned as a plain string. The string may be a formatted [`Fault`], so the retry
    /// hints are parsed from it.
    pub(crate) fn from_text(text: String) -> Self {
        Self { hints: RetryHints::from_text(&text), text }
    }

    /// Encrypts the text if the node encrypts personal data, so that the error may be stored and logged. `since` is the
    /// applied offset when the attempt began. If a person is erased after that offset, the text is hidden from
    /// operators.
    pub(crate) fn cleaned(self, texts: &ErrorTexts, since: ErrorWatch) -> Self {
        Self { text: texts.clean(since, &self.text), hints: self.hints }
    }
}

impl From<ErrorChain> for WorkError {
    #[cold]
    fn from(chain: ErrorChain) -> Self {
        match chain.fault {
            Some(fault) => {
                Self { text: chain.text, hints: RetryHints::of_fault(&fault.unwrapped()) }
            }
            None => {
                // Look for a fault code only in the error's own message, without its causes. With a cause appended, the
                // harmless `.context("starting")` reads like the fault `starting: …`, which would be retried forever.
                let message = chain.text.get(..chain.message_bytes).unwrap_or(&chain.text);
                let mut hints = RetryHints::from_text(&chain.text);
                hints.code = RetryHints::from_text(message).code;
                Self { text: chain.text, hints }
            }
        }
    }
}

impl From<Fault> for WorkError {
    #[cold]
    fn from(fault: Fault) -> Self {
        Self { text: fault.to_string(), hints: RetryHints::of_fault(&fault) }
    }
}

/// The failure of a handler with a `Tx`: a fault, or the text of a rejection that is not recorded.
impl From<Failure<String>> for WorkError {
    fn from(failure: Failure<String>) -> Self {
        match failure {
            Failure::Fault(fault) => fault.into(),
            Failure::Domain(rejection) => Self::from_text(rejection),
        }
    }
}

impl From<Interrupted> for WorkError {
    #[cold]
    fn from(why: Interrupted) -> Self {
        let hints = match why {
            Interrupted::TimedOut(_) => RetryHints::of_reason(Reason::TimedOut),
            Interrupted::Panicked(_) | Interrupted::Crashed(_) => RetryHints::default(),
        };
        Self { text: why.to_string(), hints }
    }
}

impl fmt::Display for WorkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
