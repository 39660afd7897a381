use axum::http::StatusCode;
use catga_vocabulary::{Fault, FaultCode, RejectionKind};

pub(crate) fn of_fault(fault: &Fault) -> StatusCode {
    of_number(fault.status())
}

/// The status of a fault with the usual outcome of its code.
pub(crate) fn of_code(code: FaultCode) -> StatusCode {
    of_number(code.status())
}

pub(crate) fn of_domain_error(kind: RejectionKind) -> StatusCode {
    of_number(kind.status())
}

pub(crate) fn of_number(status: u16) -> StatusCode {
    StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::Outcome;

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
            let retryable =
                if Fault::new(*code, "").is_retryable() { "retryable" } else { "not retryable" };
            let heading = format!(
                "\n### {}\n\n*{}, {outcome}, {retryable}.* ",
                code.as_str(),
                status.as_u16()
            );
            assert!(docs.contains(&heading), "docs/reference/faults.md lacks:{heading}");
        }
    }
}
