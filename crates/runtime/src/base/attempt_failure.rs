//! [`AttemptFailure`], the error of an attempt at a job, a saga's step or an inbox's message.
//!
//! It wraps a [`WorkError`], the error type of all background work, and adds two facts. [`FailureKind`] says whether
//! the attempt counts as a failure and may be repeated. [`OwnError`] marks certain errors that the runtime itself has
//! raised. The code that runs the work item uses both to decide what to record.

use std::fmt;
use std::time::Duration;

use catga_vocabulary::ErrorChain;
use catga_vocabulary::saga::{AttemptError, FailedAttempt};

use super::error_texts::{ErrorTexts, ErrorWatch};
use super::retry_hints::RetryHints;
use super::supervisor::Interrupted;
use super::work_error::WorkError;

/// Why an attempt at a job, a step or a message has no result.
#[derive(Debug)]
pub(crate) struct AttemptFailure {
    pub(crate) kind: FailureKind,
    /// Set only for errors that the runtime raises. It is `None` for any error of the program, even one with the same
    /// text as a runtime error.
    pub(crate) own: Option<OwnError>,
    /// Boxed, so that an error does not make the `Result` of every attempt larger.
    error: Box<WorkError>,
}

/// Whether and when the attempt is repeated. These are the variants of [`AttemptError`], without their texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// Another attempt may succeed.
    Transient,
    /// The attempt does not count as a failure, and is repeated after this time.
    Postponed(Duration),
    /// Every attempt of this build would end in the same way.
    Permanent,
}

/// The errors of the runtime that need special handling, beyond scheduling the next attempt. For example, after
/// `Crashed`, a job's record notes that its attempts have crashed the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnError {
    /// The attempt has reached its time limit.
    TimedOut,
    /// The process has crashed during each of the last attempts.
    Crashed,
    /// The job would start a saga that an earlier job has already started.
    SagaExists,
    /// The job was given a saga key, but its command does not start a saga.
    NoSaga,
    /// The job was given a follow-up, but its command has become a saga.
    FollowsSaga,
    /// The job has expired, and the application that has its handler has withdrawn it.
    Expired,
}

impl AttemptFailure {
    #[cold]
    pub(crate) fn new(kind: FailureKind, error: WorkError) -> Self {
        Self { kind, own: None, error: Box::new(error) }
    }

    /// An error after which the attempt is repeated, such as a fault, or a rejection that is not recorded.
    pub(crate) fn transient(error: impl Into<WorkError>) -> Self {
        Self::new(FailureKind::Transient, error.into())
    }

    /// A runtime error with the text `why`. A later attempt, or a later release, may succeed.
    pub(crate) fn transient_because(why: String) -> Self {
        Self::new(FailureKind::Transient, WorkError::plain(why))
    }

    /// A runtime error with the text `why`. With this build, every attempt would fail the same way.
    pub(crate) fn permanent_because(why: String) -> Self {
        Self::new(FailureKind::Permanent, WorkError::plain(why))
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

impl From<FailedAttempt> for AttemptFailure {
    #[cold]
    fn from(failed: FailedAttempt) -> Self {
        let (kind, text) = match failed.error {
            AttemptError::Transient(text) => (FailureKind::Transient, text),
            AttemptError::Postponed { error, wait } => (FailureKind::Postponed(wait), error),
            AttemptError::Permanent(text) => (FailureKind::Permanent, text),
        };
        let chain = ErrorChain { message_bytes: text.len(), text, fault: failed.fault };
        Self::new(kind, chain.into())
    }
}

impl From<Interrupted> for AttemptFailure {
    fn from(why: Interrupted) -> Self {
        match why {
            Interrupted::TimedOut(_) => Self::transient(why).with_own(OwnError::TimedOut),
            Interrupted::Panicked(_) => Self::transient(why),
            Interrupted::Crashed(_) => {
                Self::new(FailureKind::Permanent, why.into()).with_own(OwnError::Crashed)
            }
        }
    }
}

/// Converts the plain-text error that a test's [`SagaHook`](crate::SagaHook) returns.
impl From<AttemptError> for AttemptFailure {
    fn from(error: AttemptError) -> Self {
        FailedAttempt { error, fault: None }.into()
    }
}

/// Converts to the plain-text error that a test's [`SagaHook`](crate::SagaHook) receives.
impl From<AttemptFailure> for AttemptError {
    fn from(failed: AttemptFailure) -> Self {
        let error = failed.error.text;
        match failed.kind {
            FailureKind::Transient => Self::Transient(error),
            FailureKind::Postponed(wait) => Self::Postponed { error, wait },
            FailureKind::Permanent => Self::Permanent(error),
        }
    }
}

impl fmt::Display for AttemptFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}
