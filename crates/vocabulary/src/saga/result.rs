//! The result of a step, and why an attempt at a step or a job has none.

use std::time::Duration;

use bytes::Bytes;

use crate::{
    Answer, CallSite, DomainError, EncodedRejection, ErrorChain, Event, Failure, Fault, Format,
    ReadBackError, RecordedEvent, Wire, read_back,
};

/// The encoded result of a step, or the encoded answer of a saga.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepResult {
    /// A reply; empty for a timer.
    Reply(Bytes),
    /// An error of the domain.
    Rejection(EncodedRejection),
    /// A fault that is final, such as a timeout.
    Fault(Fault),
    /// The awaited event.
    Event(Box<RecordedEvent>),
}

/// Why an attempt has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttemptError {
    /// Another attempt may succeed.
    Transient(String),
    /// Another system cannot be called now. The attempt does not count.
    Postponed {
        /// The error of the attempt.
        error: String,
        /// The time until the next attempt.
        wait: Duration,
    },
    /// Every attempt of this build would end in the same way.
    Permanent(String),
}

/// An [`AttemptError`] with the fault that it comes from. The runtime plans the next attempt by that fault.
#[derive(Clone, Debug)]
pub struct FailedAttempt {
    /// The kind and the text of the error.
    pub error: AttemptError,
    /// None if the error is only a text.
    pub fault: Option<Fault>,
}

impl FailedAttempt {
    fn transient(error: &dyn std::error::Error) -> Self {
        let ErrorChain { text, fault, .. } = ErrorChain::of_error(error);
        Self { error: AttemptError::Transient(text), fault }
    }

    /// Makes a transient error a postponed one.
    fn postponed(self, wait: Duration) -> Self {
        let error = match self.error {
            AttemptError::Transient(error) => AttemptError::Postponed { error, wait },
            other => other,
        };
        Self { error, fault: self.fault }
    }
}

impl StepResult {
    /// Encodes an answer in the format `F`.
    ///
    /// # Errors
    /// When it would not be decoded as the same value.
    pub fn of<F: Format, T: Wire, E: DomainError>(answer: Answer<T, E>) -> Result<Self, String> {
        let encoded = match answer {
            Ok(reply) => read_back::<F, T>(&reply).map(|read| Self::Reply(read.bytes)),
            Err(Failure::Domain(error)) => {
                let code = Some(error.code().into());
                read_back::<F, E>(&error)
                    .map(|read| Self::Rejection(EncodedRejection { payload: read.bytes, code }))
            }
            Err(Failure::Fault(fault)) => Ok(Self::Fault(fault)),
        };
        let why = |error: ReadBackError| error.fault(format_args!("the answer"));
        encoded.map_err(|error| why(error).message().to_owned())
    }

    /// Runs one attempt at a job or a step, and encodes its answer.
    ///
    /// # Errors
    /// For a fault that is not [permanent](Fault::is_permanent), a transient rejection, an answer that cannot be
    /// recorded, and an attempt that is postponed.
    #[doc(hidden)]
    pub async fn attempt<F: Format, T: Wire, E: DomainError>(
        answer: impl Future<Output = Answer<T, E>>,
    ) -> Result<Self, FailedAttempt> {
        let (answer, postponed) = CallSite::Attempt.scope(answer).await;
        match (Self::of_attempt::<F, T, E>(answer), postponed) {
            (Err(failed), Some(wait)) => Err(failed.postponed(wait)),
            (result, _) => result,
        }
    }

    fn of_attempt<F: Format, T: Wire, E: DomainError>(
        answer: Answer<T, E>,
    ) -> Result<Self, FailedAttempt> {
        match answer {
            Err(Failure::Fault(fault)) => Self::of_failed_attempt(fault),
            Err(Failure::Domain(rejection)) if rejection.is_transient() => {
                Err(FailedAttempt::transient(&rejection))
            }
            answer => Self::of::<F, T, E>(answer)
                .map_err(|why| FailedAttempt { error: AttemptError::Permanent(why), fault: None }),
        }
    }

    /// A permanent fault is the result of its step. Any other fault is retried.
    #[cold]
    fn of_failed_attempt(fault: Fault) -> Result<Self, FailedAttempt> {
        let fault = fault.unwrapped();
        if fault.is_permanent() {
            return Ok(Self::Fault(fault));
        }
        Err(FailedAttempt::transient(&fault))
    }

    /// Decodes an answer from the format `F`.
    ///
    /// # Errors
    /// When it has another type.
    pub fn answer<F: Format, T: Wire, E: DomainError>(self) -> Result<Answer<T, E>, String> {
        let decoded = match self {
            Self::Reply(reply) => F::decode_stored(&reply).map(Ok),
            Self::Rejection(error) => {
                error.decode::<F, E>().map(|error| Err(Failure::Domain(error)))
            }
            Self::Fault(fault) => Ok(Err(Failure::Fault(fault))),
            Self::Event(event) => {
                return Err(format!(
                    "the recorded result is the event `{}`, not an answer",
                    event.name
                ));
            }
        };
        decoded.map_err(|error| error.to_string())
    }

    pub(super) fn event<E: Event>(self) -> Result<Result<E, Fault>, String> {
        match self {
            Self::Event(event) if event.has_name_of::<E>() => {
                event.decode().map(Ok).map_err(|error| error.to_string())
            }
            Self::Fault(fault) => Ok(Err(fault)),
            _ => Err(format!("the recorded result is not the event `{}`", E::NAME)),
        }
    }

    pub(super) fn is_success(&self) -> bool {
        matches!(self, Self::Reply(_) | Self::Event(_))
    }
}
