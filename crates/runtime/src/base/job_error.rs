//! The error of a send or a step, from its attempt to its record: a [`WorkError`], and whether the attempt counts.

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
    /// None for each error of the program, whatever its text says.
    pub(crate) own: Option<OwnError>,
    /// Boxed, so that the result of an attempt is no larger for its error.
    error: Box<WorkError>,
}

/// The variants of [`AttemptError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobErrorKind {
    /// Another attempt may succeed.
    Transient,
    /// The attempt does not count, and is repeated after this time.
    Postponed(Duration),
    /// Every attempt of this build would end in the same way.
    Permanent,
}

/// The errors of the runtime itself that change more of a job's record than its next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnError {
    /// The attempt has reached its time limit.
    TimedOut,
    /// The last attempts have ended the process.
    Crashed,
    /// An earlier send has begun the saga of this send.
    SagaExists,
    /// The send has the key of a saga, and its command is no saga.
    NoSaga,
}

impl JobError {
    #[cold]
    pub(crate) fn new(kind: JobErrorKind, error: WorkError) -> Self {
        Self { kind, own: None, error: Box::new(error) }
    }

    /// The failure of an attempt with a fault, or with a rejection that is not recorded.
    pub(crate) fn transient(error: impl Into<WorkError>) -> Self {
        Self::new(JobErrorKind::Transient, error.into())
    }

    /// A failure in the runtime's own words that another attempt, or another release, may not have.
    pub(crate) fn transient_because(why: String) -> Self {
        Self::new(JobErrorKind::Transient, WorkError::plain(why))
    }

    /// A failure in the runtime's own words that no attempt of this build can change.
    pub(crate) fn permanent_because(why: String) -> Self {
        Self::new(JobErrorKind::Permanent, WorkError::plain(why))
    }

    pub(crate) fn with_own(self, own: OwnError) -> Self {
        Self { own: Some(own), ..self }
    }

    pub(crate) fn hints(&self) -> RetryHints {
        self.error.hints
    }

    /// The error as it may be stored and logged.
    pub(crate) fn cleaned(mut self, texts: &ErrorTexts, since: ErrorWatch) -> Self {
        // A timeout quotes nothing of the program, and an earlier build finds it in the record only by its text.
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
        Self::new(kind, ErrorChain { text, fault: failed.fault }.into())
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

/// The [hook](crate::SagaHook) of a test returns errors that are only a text.
impl From<AttemptError> for JobError {
    fn from(error: AttemptError) -> Self {
        FailedAttempt { error, fault: None }.into()
    }
}

/// The hook of a test gets errors that are only a text.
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
