//! The error of a guarded call to an external system, and its conversion into a fault, which lets a handler use `?`.

use std::fmt;

use catga_vocabulary::{ErrorChain, Failure, Fault, Outcome};

/// Why a [call](crate::Outside::call) to an external system has failed.
///
/// In a handler, `?` converts this error into a fault. If some errors of the other system should become rejections,
/// such as a declined card, match them in [`Failed`](Self::Failed) first.
///
/// Each attempt is a side effect, so a command that fails after one has the outcome `unknown`, and its retry repeats
/// the calls. A transient rejection invites such a retry, so return one only if the calls before it can be repeated.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Debug, thiserror::Error)]
/// # enum BankError { #[error("the card was declined")] Declined }
/// # async fn charge(cents: u64) -> Result<(), BankError> { Err(BankError::Declined) }
/// async fn is_paid(bank: &Outside<BankError>, cents: u64) -> Answer<bool> {
///     match bank.call(|| charge(cents)).await {
///         Ok(()) => Ok(true),
///         Err(OutsideError::Failed(BankError::Declined)) => Ok(false),
///         Err(error) => Err(error.into()),
///     }
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OutsideError<E> {
    /// The last attempt returned this error. `?` makes it the fault `internal`, which has only what the error prints.
    /// So let the error print its cause: `#[error("cannot reach the bank: {0}")]`.
    ///
    /// If the error is a fault or wraps one, that fault decides how a delivery, a job or a step is retried. Where `?`
    /// converts the error into a `Fault`, it finds only a fault that the error prints, as anyhow does. For a fault that
    /// is only a `source()`, use `.map_err(Fault::from_error)?`.
    Failed(E),
    /// The last attempt timed out. It may have had an effect. The fault is `deadline-in-doubt`.
    TimedOut(Fault),
    /// No attempt was made: the circuit breaker is open, a limit is reached, or the handler has a `Tx`. In the first
    /// two cases, the fault is `dependency-unavailable`.
    NotCalled(Fault),
}

impl<E: fmt::Display> fmt::Display for OutsideError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(error) => error.fmt(f),
            Self::TimedOut(fault) | Self::NotCalled(fault) => {
                // Only the fault's message is printed. If an `ErrorChain` is reading this error, hand it the whole
                // fault too, so that the fault's code is not lost.
                fault.report_to_chain();
                f.write_str(fault.message())
            }
        }
    }
}

impl<E: std::error::Error> std::error::Error for OutsideError<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        // `Display` already prints the wrapped error. Returning that error here would print it twice in a chain.
        match self {
            Self::Failed(error) => error.source(),
            Self::TimedOut(_) | Self::NotCalled(_) => None,
        }
    }
}

impl<E: fmt::Display> From<OutsideError<E>> for Fault {
    fn from(error: OutsideError<E>) -> Self {
        match error {
            OutsideError::Failed(error) => {
                let chain = ErrorChain::of_display(&format_args!(
                    "a call of another system failed: {error:#}"
                ));
                // The other system was called, so the call may have had an effect.
                Self::from_chain(chain).with_outcome(Outcome::Unknown)
            }
            OutsideError::TimedOut(fault) | OutsideError::NotCalled(fault) => fault,
        }
    }
}

impl<E: fmt::Display, R> From<OutsideError<E>> for Failure<R> {
    fn from(error: OutsideError<E>) -> Self {
        Self::Fault(error.into())
    }
}
