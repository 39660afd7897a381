//! The reasons for which a request gets a problem document.

use catga_vocabulary::{Failure, Fault};

use super::exchange::Exchange;
use crate::auth::access::AccessError;
use crate::base::invalid::Invalid;
use crate::request::body::BodyError;
use crate::request::call_headers::CallHeaders;
use crate::request::coding::CodingError;
use crate::request::preconditions::PreconditionFailed;
use crate::response::problem::Rejected;

/// Why a request gets a problem document in place of a reply.
pub(super) enum CallError {
    Access(AccessError),
    Invalid(Vec<Invalid>),
    Body(BodyError),
    Coding(CodingError),
    Precondition(PreconditionFailed),
    Domain(Rejected),
    Fault(Fault),
    AfterSideEffects(Box<Self>),
}

impl CallError {
    /// The error for the `failure` that `exchange` holds.
    pub(super) fn of_failure(
        failure: Failure<Rejected>,
        exchange: &dyn Exchange,
        headers: &CallHeaders,
    ) -> Self {
        match failure {
            Failure::Domain(error) if headers.is_conditional && exchange.is_changed() => {
                PreconditionFailed(error.text).into()
            }
            failure => failure.into(),
        }
    }
}

impl From<Failure<Rejected>> for CallError {
    fn from(failure: Failure<Rejected>) -> Self {
        match failure {
            Failure::Domain(error) => Self::Domain(error),
            Failure::Fault(fault) => Self::Fault(fault),
        }
    }
}

impl From<AccessError> for CallError {
    fn from(error: AccessError) -> Self {
        Self::Access(error)
    }
}

impl From<PreconditionFailed> for CallError {
    fn from(failed: PreconditionFailed) -> Self {
        Self::Precondition(failed)
    }
}
