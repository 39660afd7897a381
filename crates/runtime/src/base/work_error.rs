//! The error of an attempt of any background work, on its way from the attempt to its record.

use std::fmt;

use catga_core::{ErrorChain, Failure, Fault};

use super::error_texts::{ErrorTexts, ErrorWatch};
use super::retry_hints::{Reason, RetryHints};
use super::supervisor::Interrupted;

/// Why an attempt at a delivery, a message, a send or a step has failed.
#[derive(Clone, Debug)]
pub(crate) struct WorkError {
    /// The error and its causes. This is only shown, and may be encrypted or shortened.
    pub(crate) text: String,
    pub(crate) hints: RetryHints,
}

impl WorkError {
    /// An ordinary failure in the runtime's own words.
    pub(crate) fn plain(text: impl Into<String>) -> Self {
        Self { text: text.into(), hints: RetryHints::default() }
    }

    /// An error of the program that is only a string. It may be a printed fault.
    pub(crate) fn from_text(text: String) -> Self {
        Self { hints: RetryHints::from_text(&text), text }
    }

    /// The error as it may be stored and logged.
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
                // Only the error's own message can begin with the code of a fault. With its cause appended, the harmless
                // `.context("starting")` reads like the fault `starting: …`, which would be retried for ever.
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
