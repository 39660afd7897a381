//! Tells the client of an invalid request that its key has run. The request may be a retry, which an earlier release
//! has accepted.

use catga_core::Fault;

use super::{CallError, Endpoint};
use crate::base::invalid::Invalid;
use crate::request::call_headers::CallHeaders;

const HAS_RUN: &str = "a command with this key has already run, perhaps in a release that accepts this request; \
                       check the state before you use a new key";

impl Endpoint {
    /// Gives the `error` of an invalid message the outcome `unknown` if the caller's key has run, or may have.
    /// The caller must have been admitted.
    pub(super) async fn with_earlier_run(
        &self,
        error: CallError,
        headers: &CallHeaders,
    ) -> CallError {
        let Some(keys) = self.keys.as_ref().filter(|_| headers.has_key()) else { return error };
        let mut errors = match &error {
            // No release accepts an invalid header, such as a key that another guest could guess.
            CallError::Invalid(errors) if errors.iter().all(|it| it.header.is_none()) => {
                errors.clone()
            }
            CallError::Fault(fault) if fault.text_for_callers().is_none() => errors_of(fault),
            _ => return error,
        };
        match keys.has_run(headers.context()).await {
            Ok(false) => error,
            Ok(true) => {
                errors.push(Invalid::body(HAS_RUN));
                CallError::AfterSideEffects(Box::new(CallError::Invalid(errors)))
            }
            Err(_) => CallError::AfterSideEffects(Box::new(error)),
        }
    }
}

/// What a layer has found invalid.
fn errors_of(fault: &Fault) -> Vec<Invalid> {
    if fault.fields().is_empty() {
        return vec![Invalid::body(fault.message())];
    }
    fault.fields().iter().map(|fault| Invalid::field(&fault.field, &fault.what)).collect()
}
