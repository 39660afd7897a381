use std::time::Duration;

use catga_core::{Answer, DomainError, Failure, FaultCode, Report, Request};

use crate::command::commit::is_of_backlog;

pub(crate) fn log<M: Request>(
    answer: &Answer<M::Reply, M::Error>,
    report: Option<&Report>,
    took: Duration,
) {
    let id = report.map(|report| tracing::field::display(report.message_id));
    let duration_ms = took.as_secs_f64() * 1e3;
    match answer {
        Ok(_) => tracing::debug!(command = M::NAME, id, duration_ms, "done"),
        Err(Failure::Domain(error)) => {
            tracing::debug!(command = M::NAME, id, duration_ms, code = error.code(), "rejected");
        }
        Err(Failure::Fault(fault)) if fault.code() == FaultCode::SagaRunning => {
            tracing::debug!(command = M::NAME, id, duration_ms, "running");
        }
        // A warning per command would add to the overload, which is logged separately.
        Err(Failure::Fault(fault)) if is_of_backlog(fault) => {
            tracing::debug!(command = M::NAME, id, duration_ms, %fault, "failed");
        }
        Err(Failure::Fault(fault)) => {
            tracing::warn!(command = M::NAME, id, duration_ms, %fault, "failed");
        }
    }
}
