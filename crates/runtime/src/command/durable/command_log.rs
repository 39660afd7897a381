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

const LOG_TARGET: &str = "catga_runtime::command::durable::command_log";

/// A call that is under way. Commands, sagas and the commands of other nodes all end through it.
pub(crate) struct ObservedCall {
    /// None without telemetry.
    pub(crate) stopwatch: Option<Box<Stopwatch>>,
    started: Duration,
    watch: ErrorWatch,
}

/// An answer without its types.
struct Ended<'a> {
    command: &'static str,
    result: CommandResult<'a>,
    /// Also that of a saga which goes on, and which counts as done.
    fault: Option<&'a Fault>,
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
        let fault = if let Err(Failure::Fault(fault)) = answer { Some(fault) } else { None };
        let ended =
            Ended { command: M::NAME, result: CommandResult::of(answer, DomainError::code), fault };
        self.record(metrics, node, &ended, report, envelope);
    }

    fn record(
        &self,
        metrics: &HandlerMetrics,
        node: &NodeContext,
        ended: &Ended<'_>,
        report: Option<Report>,
        envelope: Option<&Envelope>,
    ) {
        let took = node.host.now().saturating_sub(self.started);
        let result = ended.result;
        let is_slow = took >= metrics.slow_threshold;
        metrics.record(result, took);
        if is_slow || matches!(result, CommandResult::Failed(_)) {
            let command = AnsweredCommand {
                message: ended.command,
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
        log(metrics, ended, report.as_ref(), envelope, took);
        if let Some(stopwatch) = &self.stopwatch {
            stopwatch.finish(result, report.map(|report| report.message_id));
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
    Err(Failure::Fault(panic_of_layer(M::NAME, panic, is_admitted)))
}

fn panic_of_layer(command: &str, panic: &str, is_admitted: bool) -> Fault {
    let fault =
        Fault::new(FaultCode::Panicked, format!("a layer of `{command}` panicked: {panic}"));
    fault.with_outcome(if is_admitted { Outcome::Unknown } else { Outcome::NotExecuted })
}

fn log(
    metrics: &HandlerMetrics,
    ended: &Ended<'_>,
    report: Option<&Report>,
    envelope: Option<&Envelope>,
    took: Duration,
) {
    let correlation_id = envelope.and_then(|envelope| envelope.context.correlation.as_deref());
    let id = report.map(|report| tracing::field::display(report.message_id));
    let command = ended.command;
    let duration_ms = took.as_secs_f64() * 1e3;
    match (ended.result, ended.fault) {
        (CommandResult::Rejected(code), _) => {
            tracing::debug!(target: LOG_TARGET, command, id, correlation_id, duration_ms, code, "rejected");
        }
        (_, None) => {
            tracing::debug!(target: LOG_TARGET, command, id, correlation_id, duration_ms, "done")
        }
        (CommandResult::Done, Some(_)) => {
            tracing::debug!(target: LOG_TARGET, command, id, correlation_id, duration_ms, "running")
        }
        // A warning per command would add to the overload, which is logged separately.
        (_, Some(fault)) if is_of_backlog(fault) => {
            tracing::debug!(target: LOG_TARGET, command, id, correlation_id, duration_ms, %fault, "failed");
        }
        (_, Some(fault)) => {
            let fault = metrics.texts.logged(fault);
            tracing::warn!(target: LOG_TARGET, command, id, correlation_id, duration_ms, %fault, "failed");
        }
    }
}
