//! What can go wrong. A call ends in a [`Failure`](crate::Failure), which is a rejection of the program or a
//! [`Fault`](crate::Fault) of the framework. A start ends in a [`StartError`]. [`Error`] is for `main`.
//!
//! ```
//! use catga::Fault;
//! use catga::errors::Outcome;
//!
//! /// Only a command that has not run may be sent again under a new idempotency key.
//! fn has_not_run(fault: &Fault) -> bool {
//!     fault.outcome() == Outcome::NotExecuted
//! }
//! ```

use std::fmt;

use catga_runtime::StateError;
pub use catga_runtime::{StartError, StartFault};
pub use catga_vocabulary::{FaultCode, FaultKind, FieldFault, Outcome, RejectionKind};

/// A result for `main`.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a program could not start, or stopped serving.
pub struct Error(Box<dyn std::error::Error + Send + Sync>);

impl Error {
    /// Returns the I/O error, if it is one.
    pub fn io(&self) -> Option<&std::io::Error> {
        self.0.downcast_ref()
    }

    #[cfg(feature = "cluster")]
    pub(crate) fn from_text(text: String) -> Self {
        Self(text.into())
    }
}

macro_rules! from_each {
    ($($(#[$condition:meta])? $cause:ty,)*) => {$(
        $(#[$condition])?
        impl From<$cause> for Error {
            fn from(error: $cause) -> Self {
                Self(Box::new(error))
            }
        }
    )*};
}

from_each! {
    StartError,
    StateError,
    catga_vocabulary::Fault,
    catga_host::VariableError,
    std::io::Error,
    #[cfg(feature = "http")]
    catga_http::ServeError,
    #[cfg(feature = "http")]
    catga_http::RoutesError,
    #[cfg(feature = "http")]
    catga_http::ApiKeysError,
    #[cfg(feature = "config")]
    catga_config::ConfigError,
    #[cfg(feature = "personal")]
    crate::personal::RootKeysError,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// Like `Display`, since Rust prints an error of `main` by `Debug`.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        // `Display` shows the inner error itself, so the chain continues with its source.
        self.0.source()
    }
}
