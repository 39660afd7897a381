use axum::http::StatusCode;
use catga_core::{Fault, FaultCode, Outcome, RejectionKind};

/// `docs/reference/faults.md` lists the same statuses.
pub(crate) fn of_fault(fault: &Fault) -> StatusCode {
    let status = of_code(fault.code());
    // The final answer of a saga, which a client must not take for a timeout.
    if matches!(fault.code(), FaultCode::SagaCancelled | FaultCode::SagaFailed) {
        return status;
    }
    // Only 503 promises that nothing ran, and a failure of the node itself stays 500.
    if fault.outcome() == Outcome::Unknown && status != StatusCode::INTERNAL_SERVER_ERROR {
        return StatusCode::GATEWAY_TIMEOUT;
    }
    status
}

/// The status of a fault with the usual outcome of its code.
pub(crate) fn of_code(code: FaultCode) -> StatusCode {
    match code {
        FaultCode::InvalidMessage => StatusCode::BAD_REQUEST,
        FaultCode::NoHandler => StatusCode::NOT_IMPLEMENTED,
        FaultCode::Denied => StatusCode::FORBIDDEN,
        FaultCode::PayloadMismatch | FaultCode::PositionUnknown => StatusCode::UNPROCESSABLE_ENTITY,
        FaultCode::CommandTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        FaultCode::KeysExhausted => StatusCode::TOO_MANY_REQUESTS,
        FaultCode::StreamExists
        | FaultCode::StreamEnded
        | FaultCode::SagaCancelled
        | FaultCode::SagaFailed
        | FaultCode::WrongState => StatusCode::CONFLICT,
        FaultCode::NotFound | FaultCode::Forgotten => StatusCode::NOT_FOUND,
        // Applies only to the saga's own route. If a handler propagates this fault, its outcome is unknown: 504.
        FaultCode::SagaRunning => StatusCode::ACCEPTED,
        FaultCode::PersonErased => StatusCode::GONE,
        FaultCode::Overloaded
        | FaultCode::Starting
        | FaultCode::ShuttingDown
        | FaultCode::PositionNotReached
        | FaultCode::Contention
        | FaultCode::ProjectionQuarantined
        | FaultCode::HistoryDamaged
        | FaultCode::NotLeader
        | FaultCode::UpgradePending
        | FaultCode::LogUnavailable
        | FaultCode::DependencyUnavailable
        | FaultCode::DeadlineBeforeStart => StatusCode::SERVICE_UNAVAILABLE,
        FaultCode::DeadlineInDoubt
        | FaultCode::Expired
        | FaultCode::InDoubt
        | FaultCode::StepTimedOut => StatusCode::GATEWAY_TIMEOUT,
        FaultCode::StorageFull => StatusCode::INSUFFICIENT_STORAGE,
        // BackupFailed, Panicked, Unreadable, Internal, AnswerTooLarge, and codes that this build does not
        // know.
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

pub(crate) fn of_domain_error(kind: RejectionKind) -> StatusCode {
    match kind {
        RejectionKind::NotFound => StatusCode::NOT_FOUND,
        RejectionKind::Invalid => StatusCode::BAD_REQUEST,
        RejectionKind::Forbidden => StatusCode::FORBIDDEN,
        RejectionKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::CONFLICT,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_of_unknown_outcome_is_500_or_504_unless_it_is_the_answer_of_a_saga() {
        for code in FaultCode::ALL {
            let status = of_fault(&Fault::new(*code, "").with_outcome(Outcome::Unknown));
            match code {
                FaultCode::SagaCancelled | FaultCode::SagaFailed => assert_eq!(status, 409),
                _ => assert!(status == 504 || status == 500, "{code:?}: {status}"),
            }
        }
    }

    #[test]
    fn docs_list_every_code_with_its_status_and_outcome() {
        let docs = include_str!("../../../../../docs/reference/faults.md");
        for code in FaultCode::ALL {
            let status = of_code(*code);
            let outcome = match code.outcome() {
                Outcome::NotExecuted => "not-executed",
                Outcome::Unknown => "unknown",
            };
            let retryable = match Fault::new(*code, "").is_retryable() {
                true => "retryable",
                false => "not retryable",
            };
            let heading = format!(
                "\n### {}\n\n*{}, {outcome}, {retryable}.* ",
                code.as_str(),
                status.as_u16()
            );
            assert!(docs.contains(&heading), "docs/reference/faults.md lacks:{heading}");
        }
    }
}
