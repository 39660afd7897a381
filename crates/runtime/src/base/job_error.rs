//! [`JobError`], the error of an attempt at a send or at a saga's step.
//!
//! It adds two facts to the [`WorkError`] that all background work has: whether the attempt counts as a failure and may
//! be repeated, and whether the runtime itself has raised the error. The owner of the job decides from these what it
//! records.

use std::fmt;
use std::time::Duration;

use catga_core::ErrorChain;
use catga_core::saga::{AttemptError, FailedAttempt};

use super::error_texts::{ErrorTexts, ErrorWatch};
use super::retry_hints::RetryHints;
use super::supervisor::Interrupted;
use super::work_error::WorkError;

/// Why an attempt at a send or a step has no result.
#[derive(Debug)]
pub(crate) struct JobError {
    pub(crate) kind: JobErrorKind,
    /// Set only by the runtime. An error of the program never has it, even if its text reads like one of the runtime.
    pub(crate) own: Option<OwnError>,
    /// Boxed, so that an error does not make the `Result` of every attempt larger.
    error: Box<WorkError>,
}

/// Whether and when the attempt is repeated. These are the variants of [`AttemptError`], without their texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobErrorKind {
    /// Another attempt may succeed.
    Transient,
    /// The attempt does not count as a failure, and is repeated after this time.
    Postponed(Duration),
    /// Every attempt of this build would end in the same way.
    Permanent,
}

/// The errors of the runtime that need special handling, beyond scheduling the next attempt. For example, the record of
/// a send notes that the send has failed by crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnError {
    /// The attempt has reached its time limit.
    TimedOut,
    /// The process has crashed during each of the last attempts.
    Crashed,
    /// The send would start a saga that an earlier send has already started.
    SagaExists,
    /// The send has a key for the saga that it starts, but its command is not a saga.
    NoSaga,
}

impl JobError {
    #[cold]
    pub(crate) fn new(kind: JobErrorKind, error: WorkError) -> Self {
        Self { kind, own: None, error: Box::new(error) }
    }

    /// An error after which the attempt is repeated, such as a fault, or a rejection that is not recorded.
    pub(crate) fn transient(error: impl Into<WorkError>) -> Self {
        Self::new(JobErrorKind::Transient, error.into())
    }

    /// An error that the runtime describes as `why`, and that a later attempt or a later release may not have.
    pub(crate) fn transient_because(why: String) -> Self {
        Self::new(JobErrorKind::Transient, WorkError::plain(why))
    }

    /// An error that the runtime describes as `why`, and that every attempt of this build would have.
    pub(crate) fn permanent_because(why: String) -> Self {
        Self::new(JobErrorKind::Permanent, WorkError::plain(why))
    }

    pub(crate) fn with_own(self, own: OwnError) -> Self {
        Self { own: Some(own), ..self }
    }

    pub(crate) fn hints(&self) -> RetryHints {
        self.error.hints
    }

    /// Encrypts the text if the node has root keys, so that the error may be stored and logged.
    pub(crate) fn cleaned(mut self, texts: &ErrorTexts, since: ErrorWatch) -> Self {
        // A timeout stays readable. Its text has no data of the program, and an earlier build recognizes a timeout in a
        // record only by that text.
        if self.own != Some(OwnError::TimedOut) {
            *self.error = self.error.cleaned(texts, since);
        }
        self
    }
}

impl From<FailedAttempt> for JobError {
    #[cold]
    fn from(failed: FailedAttempt) -> Self {
        let (kind, text) = match failed.error {
            AttemptError::Transient(text) => (JobErrorKind::Transient, text),
            AttemptError::Postponed { error, wait } => (JobErrorKind::Postponed(wait), error),
            AttemptError::Permanent(text) => (JobErrorKind::Permanent, text),
        };
        let chain = ErrorChain { message_bytes: text.len(), text, fault: failed.fault };
        Self::new(kind, chain.into())
    }
}

impl From<Interrupted> for JobError {
    fn from(why: Interrupted) -> Self {
        match why {
            Interrupted::TimedOut(_) => Self::transient(why).with_own(OwnError::TimedOut),
            Interrupted::Panicked(_) => Self::transient(why),
            Interrupted::Crashed(_) => {
                Self::new(JobErrorKind::Permanent, why.into()).with_own(OwnError::Crashed)
            }
        }
    }
}

/// For the [hook](crate::SagaHook) of a test, which returns errors as plain texts.
impl From<AttemptError> for JobError {
    fn from(error: AttemptError) -> Self {
        FailedAttempt { error, fault: None }.into()
    }
}

/// For the [hook](crate::SagaHook) of a test, which receives errors as plain texts.
impl From<JobError> for AttemptError {
    fn from(failed: JobError) -> Self {
        let error = failed.error.text;
        match failed.kind {
            JobErrorKind::Transient => Self::Transient(error),
            JobErrorKind::Postponed(wait) => Self::Postponed { error, wait },
            JobErrorKind::Permanent => Self::Permanent(error),
        }
    }
}

impl fmt::Display for JobError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}
