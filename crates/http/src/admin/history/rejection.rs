//! The errors of the routes for operators, and their problem documents.

use axum::http::StatusCode;
use catga_runtime::StateError;
use catga_vocabulary::{Fault, FaultCode};

use crate::base::invalid::Invalid;
use crate::response::problem::Problem;

/// Why the request of an operator failed.
#[derive(Debug)]
pub(in crate::admin) enum Rejection {
    Invalid(Vec<Invalid>),
    /// The requested resource does not exist.
    Missing(String),
    Fault(Fault),
}

impl Rejection {
    pub(in crate::admin) fn invalid(parameter: &str, why: impl Into<String>) -> Self {
        Self::Invalid(vec![Invalid::field(parameter, why)])
    }

    pub(in crate::admin) fn problem(self, trace: u128) -> Problem {
        match self {
            Self::Invalid(invalid) => Problem::invalid(invalid, trace),
            Self::Missing(what) => {
                let code = FaultCode::InvalidMessage.as_str();
                Problem::new(StatusCode::NOT_FOUND, code, &what, trace)
            }
            // A read has no effect to repeat.
            Self::Fault(fault) => Problem::fault(&fault, true, trace),
        }
    }
}

impl From<Fault> for Rejection {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<StateError> for Rejection {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Fault(fault) => Self::Fault(fault),
            forgotten @ StateError::Forgotten { .. } => {
                Self::Fault(Fault::new(FaultCode::Forgotten, forgotten.to_string()))
            }
            missing => Self::Missing(missing.to_string()),
        }
    }
}
