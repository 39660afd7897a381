//! The error of a send or a step, from its attempt to its record.

use std::fmt;
use std::time::Duration;

use catga_core::saga::AttemptError;

use super::error_marks::{self, Marks};
use super::error_texts::{ErrorTexts, ErrorWatch};

/// Why an attempt has no result. Its text can only be shown or encrypted.
#[derive(Debug)]
pub(crate) struct JobError {
    pub(crate) kind: JobErrorKind,
    /// Read before the text is encrypted, so that root keys change no decision.
    pub(crate) marks: Marks,
    text: String,
}

/// The variants of [`AttemptError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobErrorKind {
    Transient,
    Postponed(Duration),
    Permanent,
}

impl JobError {
    #[cold]
    pub(crate) fn new(kind: JobErrorKind, text: String) -> Self {
        Self { kind, marks: Marks::of(&text), text }
    }

    /// The error as it may be stored and logged.
    pub(crate) fn cleaned(mut self, texts: &ErrorTexts, since: ErrorWatch) -> Self {
        // The census reads that mark from the record.
        if !error_marks::is_own_timeout(&self.text) {
            self.text = texts.clean(since, &self.text);
        }
        self
    }
}

impl From<AttemptError> for JobError {
    fn from(error: AttemptError) -> Self {
        match error {
            AttemptError::Transient(text) => Self::new(JobErrorKind::Transient, text),
            AttemptError::Postponed { error, wait } => {
                Self::new(JobErrorKind::Postponed(wait), error)
            }
            AttemptError::Permanent(text) => Self::new(JobErrorKind::Permanent, text),
        }
    }
}

impl fmt::Display for JobError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
