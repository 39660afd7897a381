use std::fmt;

use catga_runtime::{StartError, StateError};

/// A result for `main`.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a program could not start, or stopped serving.
pub struct Error(Kind);

enum Kind {
    Start(StartError),
    #[cfg(feature = "http")]
    Serve(catga_http::ServeError),
    #[cfg(feature = "http")]
    Routes(catga_http::RoutesError),
    #[cfg(feature = "http")]
    ApiKeys(catga_http::ApiKeysError),
    #[cfg(feature = "cluster")]
    Environment(crate::EnvironmentError),
    #[cfg(feature = "config")]
    Config(catga_config::ConfigError),
    Variable(catga_host::VariableError),
    #[cfg(feature = "personal")]
    RootKeys(crate::RootKeysError),
    Fault(catga_core::Fault),
    State(StateError),
    Io(std::io::Error),
}

impl Error {
    /// Returns the I/O error, if it is one.
    pub fn io(&self) -> Option<&std::io::Error> {
        match &self.0 {
            Kind::Io(error) => Some(error),
            _ => None,
        }
    }

    fn inner(&self) -> &(dyn std::error::Error + 'static) {
        match &self.0 {
            Kind::Start(error) => error,
            #[cfg(feature = "http")]
            Kind::Serve(error) => error,
            #[cfg(feature = "http")]
            Kind::Routes(error) => error,
            #[cfg(feature = "http")]
            Kind::ApiKeys(error) => error,
            #[cfg(feature = "cluster")]
            Kind::Environment(error) => error,
            #[cfg(feature = "config")]
            Kind::Config(error) => error,
            Kind::Variable(error) => error,
            #[cfg(feature = "personal")]
            Kind::RootKeys(error) => error,
            Kind::Fault(error) => error,
            Kind::State(error) => error,
            Kind::Io(error) => error,
        }
    }
}

#[cfg(feature = "personal")]
impl From<crate::RootKeysError> for Error {
    fn from(error: crate::RootKeysError) -> Self {
        Self(Kind::RootKeys(error))
    }
}

#[cfg(feature = "config")]
impl From<catga_config::ConfigError> for Error {
    fn from(error: catga_config::ConfigError) -> Self {
        Self(Kind::Config(error))
    }
}

impl From<StartError> for Error {
    fn from(error: StartError) -> Self {
        Self(Kind::Start(error))
    }
}

#[cfg(feature = "http")]
impl From<catga_http::ServeError> for Error {
    fn from(error: catga_http::ServeError) -> Self {
        Self(Kind::Serve(error))
    }
}

#[cfg(feature = "http")]
impl From<catga_http::RoutesError> for Error {
    fn from(error: catga_http::RoutesError) -> Self {
        Self(Kind::Routes(error))
    }
}

#[cfg(feature = "http")]
impl From<catga_http::ApiKeysError> for Error {
    fn from(error: catga_http::ApiKeysError) -> Self {
        Self(Kind::ApiKeys(error))
    }
}

#[cfg(feature = "cluster")]
impl From<crate::EnvironmentError> for Error {
    fn from(error: crate::EnvironmentError) -> Self {
        Self(Kind::Environment(error))
    }
}

impl From<catga_host::VariableError> for Error {
    fn from(error: catga_host::VariableError) -> Self {
        Self(Kind::Variable(error))
    }
}

impl From<catga_core::Fault> for Error {
    fn from(fault: catga_core::Fault) -> Self {
        Self(Kind::Fault(fault))
    }
}

impl From<StateError> for Error {
    fn from(error: StateError) -> Self {
        Self(Kind::State(error))
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self(Kind::Io(error))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.inner(), f)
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
        self.inner().source()
    }
}
