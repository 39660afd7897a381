//! Tells the faults of the nodes from those of the harness.

use anyhow::Error;
use catga_fleet::ServerError;

/// The error of a step in which the nodes did wrong.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Violation(String);

/// Returns a [`Violation`].
pub fn violation(what: impl Into<String>) -> Error {
    Violation(what.into()).into()
}

/// Returns true if `error` is a fault of the nodes, and false if the harness has failed.
pub fn is_verdict(error: &Error) -> bool {
    match error.downcast_ref::<ServerError>() {
        Some(ServerError::Io { .. }) => false,
        Some(error) => !error.is_port_taken(),
        None => error.is::<Violation>(),
    }
}
