use std::fmt;

use catga_core::{Failure, Fault, Outcome};

/// Why a [call](crate::Outside::call) of another system has no result.
///
/// In a handler, `?` converts it into a fault. Match [`Failed`](Self::Failed) first for errors that are rejections.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OutsideError<E> {
    /// The last attempt returned this error.
    Failed(E),
    /// The last attempt had no result in time. It may have had an effect.
    TimedOut(Fault),
    /// No attempt was made: the circuit breaker is open, a limit is reached, or the handler has a `Tx`.
    NotCalled(Fault),
}

impl<E: fmt::Display> fmt::Display for OutsideError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(error) => error.fmt(f),
            Self::TimedOut(fault) | Self::NotCalled(fault) => f.write_str(fault.message()),
        }
    }
}

impl<E: std::error::Error> std::error::Error for OutsideError<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        // `Display` shows the error itself, so the source is the next one.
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
                Self::internal(format!("a call of another system failed: {error}"))
                    .with_outcome(Outcome::Unknown)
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
