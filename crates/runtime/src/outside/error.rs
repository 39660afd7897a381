//! The error of a guarded call to an external system, and its conversion into a fault, which lets a handler use `?`.

use std::fmt;

use catga_core::{ErrorChain, Failure, Fault, Outcome};

/// Why a [call](crate::Outside::call) to an external system has failed.
///
/// In a handler, `?` converts this error into a fault. If some errors of the other system should become rejections,
/// such as a declined card, match them in [`Failed`](Self::Failed) first.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OutsideError<E> {
    /// The last attempt returned this error.
    Failed(E),
    /// The last attempt timed out. It may have had an effect.
    TimedOut(Fault),
    /// No attempt was made: the circuit breaker is open, a limit is reached, or the handler has a `Tx`.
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
