//! Which texts of faults a caller may read.

use catga_core::{Fault, FaultCode, FaultKind, Outcome};

/// The `detail` that a caller gets in place of the text of `fault`; none if that text is about the caller's request.
///
/// Any other text may quote a statement, the error of a database or of a step, or the key of another caller's stream.
/// So a new code is private until it is listed here. The fault of a nested call is about a message of the program.
pub(super) fn replacement(fault: &Fault) -> Option<String> {
    let what = match (fault.code(), fault.kind()) {
        (
            FaultCode::InvalidMessage
            | FaultCode::NoHandler
            | FaultCode::Denied
            | FaultCode::PayloadMismatch
            | FaultCode::PositionUnknown
            | FaultCode::CommandTooLarge
            | FaultCode::NotFound
            | FaultCode::WrongState
            | FaultCode::SagaRunning
            // It has the reason only if that was written for the caller.
            | FaultCode::SagaCancelled,
            _,
        ) if fault.ended_calls() <= 1 => return None,
        (FaultCode::PersonErased, _) => "the person was erased",
        (FaultCode::StreamExists, _) => "the stream exists already",
        (FaultCode::StreamEnded, _) => "the stream has ended",
        (FaultCode::Forgotten, _) => "the events that the request needs are forgotten",
        (FaultCode::ProjectionQuarantined, _) => "a view that the request needs has stopped",
        (FaultCode::DependencyUnavailable, _) => "a system that the request needs is unavailable",
        (_, FaultKind::Overloaded) => "the service is overloaded",
        (_, FaultKind::Unavailable | FaultKind::Storage) => "the service is unavailable",
        (_, FaultKind::Deadline) => "the request was not completed in time",
        (_, FaultKind::TooLarge) => "the answer is too large",
        _ => "the request was not completed",
    };
    let advice = match (fault.outcome(), fault.is_retryable()) {
        (Outcome::NotExecuted, true) => "; try again later",
        (Outcome::Unknown, true) => "; it may have had its effect",
        (_, false) => "",
    };
    Some(format!("{what}{advice}"))
}
