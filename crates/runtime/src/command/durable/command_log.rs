//! Times, counts and logs each call of a command.

use std::time::Duration;

use catga_core::{
    Answer, DomainError, Envelope, Failure, Fault, FaultCode, NO_CONTEXT, Outcome, Report, Request,
};

use crate::base::context::NodeContext;
use crate::base::error_texts::ErrorWatch;
use crate::base::metrics::HandlerMetrics;
use crate::base::telemetry::{
    AnsweredCommand, CommandOrigin, CommandResult, SlowCommands, Stopwatch,
};
use crate::command::admission::is_of_backlog;

/// A call that is under way. Commands, sagas and the commands of other nodes all end through it.
pub(crate) struct ObservedCall {
    /// None without telemetry.
    pub(crate) stopwatch: Option<Box<Stopwatch>>,
    started: Duration,
    watch: ErrorWatch,
}

impl ObservedCall {
    #[inline]
    pub(crate) fn begin(
        metrics: &HandlerMetrics,
        node: &NodeContext,
        envelope: &mut Option<Box<Envelope>>,
    ) -> Self {
        let stopwatch = metrics
            .stopwatch(CommandOrigin::Local, || &mut envelope.get_or_insert_default().context);
        Self { stopwatch, started: node.host.now(), watch: node.error_texts.watch() }
    }

    /// Counts and logs the call, and gives its caller the `report`, which an admitted call has.
    #[inline]
    pub(crate) fn finish<M: Request>(
        &self,
        (metrics, node): (&HandlerMetrics, &NodeContext),
        answer: &Answer<M::Reply, M::Error>,
        report: Option<Report>,
        envelope: Option<&Envelope>,
    ) {
        let took = node.host.now().saturating_sub(self.started);
        let (result, is_slow) = (CommandResult::of(answer), took >= metrics.slow_threshold);
        metrics.record(result, took);
        if is_slow || matches!(result, CommandResult::Failed(_)) {
            let command = AnsweredCommand {
                message: M::NAME,
                result,
                took,
                is_slow,
                id: report.map(|report| report.message_id),
                position: report.and_then(|report| report.position),
                context: envelope.map_or(&NO_CONTEXT, |envelope| &envelope.context),
                watch: self.watch,
                stopwatch: self.stopwatch.as_deref(),
            };
            SlowCommands::note(node, &command);
        }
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
