//! Times, counts and logs each call of a command.

use std::time::Duration;

use catga_core::{
    Answer, DomainError, Envelope, Failure, Fault, FaultCode, Outcome, Report, Request,
};
use catga_host::Host;

use crate::base::metrics::HandlerMetrics;
use crate::base::telemetry::{CommandOrigin, CommandResult, Stopwatch};
use crate::command::admission::is_of_backlog;

/// A call that is under way. Commands, sagas and the commands of other nodes all end through it.
pub(crate) struct ObservedCall {
    /// None without telemetry.
    pub(crate) stopwatch: Option<Box<Stopwatch>>,
    started: Duration,
}

impl ObservedCall {
    #[inline]
    pub(crate) fn begin(
        metrics: &HandlerMetrics,
        host: &dyn Host,
        envelope: &mut Option<Box<Envelope>>,
    ) -> Self {
        let stopwatch = metrics
            .stopwatch(CommandOrigin::Local, || &mut envelope.get_or_insert_default().context);
        Self { stopwatch, started: host.now() }
    }

    /// Counts and logs the call, and gives its caller the `report`, which an admitted call has.
    #[inline]
    pub(crate) fn finish<M: Request>(
        &self,
        (metrics, host): (&HandlerMetrics, &dyn Host),
        answer: &Answer<M::Reply, M::Error>,
        report: Option<Report>,
        envelope: Option<&Envelope>,
    ) {
        let took = host.now().saturating_sub(self.started);
        metrics.record(CommandResult::of(answer), took);
        log::<M>(metrics, answer, report.as_ref(), took);
        if let Some(stopwatch) = &self.stopwatch {
            stopwatch.finish(answer, report.map(|report| report.message_id));
        }
        if let Some((report, cell)) = report.zip(envelope.and_then(|it| it.report.as_ref())) {
            // Never set before: a call is dispatched once.
            let _ = cell.set(report);
        }
    }
}

/// The answer of a call whose layer has panicked. Only an admitted command may have been recorded.
#[cold]
pub(crate) fn layer_panicked<M: Request>(
    panic: &str,
    is_admitted: bool,
) -> Answer<M::Reply, M::Error> {
    let fault =
        Fault::new(FaultCode::Panicked, format!("a layer of `{}` panicked: {panic}", M::NAME));
    let outcome = if is_admitted { Outcome::Unknown } else { Outcome::NotExecuted };
    Err(fault.with_outcome(outcome).into())
}

fn log<M: Request>(
    metrics: &HandlerMetrics,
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
            let fault = metrics.texts.logged(fault);
            tracing::warn!(command = M::NAME, id, duration_ms, %fault, "failed");
        }
    }
}
