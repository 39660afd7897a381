//! [`JobError`], the error of an attempt at a send, a saga's step or an inbox's message.
//!
//! It wraps a [`WorkError`], the error type of all background work, and adds two facts. [`JobErrorKind`] says whether
//! the attempt counts as a failure and may be repeated. [`OwnError`] marks certain errors that the runtime itself has
//! raised. The code that runs the job uses both to decide what to record.

use std::fmt;
use std::time::Duration;

use catga_vocabulary::ErrorChain;
use catga_vocabulary::saga::{AttemptError, FailedAttempt};

use super::error_texts::{ErrorTexts, ErrorWatch};
use super::retry_hints::RetryHints;
use super::supervisor::Interrupted;
use super::work_error::WorkError;

/// Why an attempt at a send, a step or a message has no result.
#[derive(Debug)]
pub(crate) struct JobError {
    pub(crate) kind: JobErrorKind,
    /// Set only for errors that the runtime raises. It is `None` for any error of the program, even one with the same
    /// text as a runtime error.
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

/// The errors of the runtime that need special handling, beyond scheduling the next attempt. For example, after
/// `Crashed`, a send's record notes that its attempts have crashed the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnError {
    /// The attempt has reached its time limit.
    TimedOut,
    /// The process has crashed during each of the last attempts.
    Crashed,
    /// The send would start a saga that an earlier send has already started.
    SagaExists,
    /// The send was given a saga key, but its command does not start a saga.
    NoSaga,
    /// The send was given a follow-up, but its command has become a saga.
    FollowsSaga,
    /// The send has expired, and the application that has its handler has withdrawn it.
    Expired,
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

    /// A runtime error with the text `why`. A later attempt, or a later release, may succeed.
    pub(crate) fn transient_because(why: String) -> Self {
        Self::new(JobErrorKind::Transient, WorkError::plain(why))
    }

    /// A runtime error with the text `why`. With this build, every attempt would fail the same way.
    pub(crate) fn permanent_because(why: String) -> Self {
        Self::new(JobErrorKind::Permanent, WorkError::plain(why))
    }

    pub(crate) fn with_own(self, own: OwnError) -> Self {
        Self { own: Some(own), ..self }
    }

    pub(crate) fn hints(&self) -> RetryHints {
        self.error.hints
    }

    /// Encrypts the text if the node has root keys (the master keys for personal data), so that the error may be stored
    /// and logged.
    pub(crate) fn cleaned(mut self, texts: &ErrorTexts, since: ErrorWatch) -> Self {
        // A timeout stays readable. Its text contains none of the program's data.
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

/// Converts the plain-text error that a test's [`SagaHook`](crate::SagaHook) returns.
impl From<AttemptError> for JobError {
    fn from(error: AttemptError) -> Self {
        FailedAttempt { error, fault: None }.into()
    }
}

/// Converts to the plain-text error that a test's [`SagaHook`](crate::SagaHook) receives.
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
