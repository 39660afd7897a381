//! Times, counts and logs each call of a command that the program makes on this node.
//!
//! A dispatcher creates an [`ObservedCall`] when the call begins, and passes the answer to it at the end. Slow and
//! failed calls also go into the list of slow commands that operators can read.
//!
//! `layer_panicked` builds the answer of a call whose edge layer has panicked.

use std::time::Duration;

use catga_vocabulary::{
    Answer, DomainError, Envelope, Failure, Fault, FaultCode, NO_CONTEXT, Outcome, Report, Request,
};

use crate::base::context::NodeContext;
use crate::base::error_texts::ErrorWatch;
use crate::base::metrics::HandlerMetrics;
use crate::base::telemetry::{
    AnsweredCommand, CommandOrigin, CommandResult, SlowCommands, Stopwatch,
};
use crate::command::admission::is_overload_rejection;

/// The measurements of a call that has begun. Besides commands with a `Tx`, it is used for calls that start a saga, and
/// for commands whose handler is on another node or in another application.
pub(crate) struct ObservedCall {
    /// Measures the stages of the call; `None` without telemetry.
    pub(crate) stopwatch: Option<Box<Stopwatch>>,
    /// When the call began, on the host's clock.
    started: Duration,
    /// The point in the journal at which the call began. The list of slow commands hides the text of the call's fault
    /// if a person is erased after this point.
    watch: ErrorWatch,
}

/// How a call has ended, without the types of its reply and its rejection.
struct EndedCall<'a> {
    command: &'static str,
    result: CommandResult<'a>,
    /// The fault that the caller gets. It is also set for `saga-running`, although `result` counts such a call as done.
    fault: Option<&'a Fault>,
}

impl ObservedCall {
    /// Starts the measurements. With telemetry, the stopwatch may add the call's span to the context in `envelope`.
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

    /// Counts and logs the call, and passes `report` to a caller that has asked for it. `report` is `None` if the call
    /// was never admitted.
    #[inline]
    pub(crate) fn finish<M: Request>(
        &self,
        metrics: &HandlerMetrics,
        node: &NodeContext,
        answer: &Answer<M::Reply, M::Error>,
        report: Option<Report>,
        envelope: Option<&Envelope>,
    ) {
        let fault = if let Err(Failure::Fault(fault)) = answer { Some(fault) } else { None };
        let result = CommandResult::of(answer, DomainError::code);
        let ended = EndedCall { command: M::NAME, result, fault };
        self.record(metrics, node, &ended, report, envelope);
    }

    /// The part of [`finish`](Self::finish) that is compiled once for all commands.
    fn record(
        &self,
        metrics: &HandlerMetrics,
        node: &NodeContext,
        ended: &EndedCall<'_>,
        report: Option<Report>,
        envelope: Option<&Envelope>,
    ) {
        let now = node.host.now();
        let took = now.saturating_sub(self.started);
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

        log(metrics, ended, report.as_ref(), envelope, took, now);
        if let Some(stopwatch) = &self.stopwatch {
            stopwatch.finish(result, report.map(|report| report.message_id));
        }

        if let Some(report) = report
            && let Some(cell) = envelope.and_then(|envelope| envelope.report.as_ref())
        {
            // This cannot fail: a call is dispatched only once, so the cell is still empty.
            let _ = cell.set(report);
        }
    }
}

/// The answer of a call if an edge layer (middleware around the whole call) has panicked. The outcome is unknown if the
/// command was admitted, since its effect may have been recorded.
#[cold]
pub(crate) fn layer_panicked<M: Request>(
    panic: &str,
    is_admitted: bool,
) -> Answer<M::Reply, M::Error> {
    Err(Failure::Fault(panic_of_layer(M::NAME, panic, is_admitted)))
}

/// The part of [`layer_panicked`] that is compiled once for all commands.
fn panic_of_layer(command: &str, panic: &str, is_admitted: bool) -> Fault {
    let fault =
        Fault::new(FaultCode::Panicked, format!("a layer of `{command}` panicked: {panic}"));
    fault.with_outcome(if is_admitted { Outcome::Unknown } else { Outcome::NotExecuted })
}

/// Writes the one log line of a call: a warning for a fault, and a debug line for anything else.
///
/// Of the retryable faults of a command, one a second is a warning. Its field `skipped` counts those since the last.
fn log(
    metrics: &HandlerMetrics,
    ended: &EndedCall<'_>,
    report: Option<&Report>,
    envelope: Option<&Envelope>,
    took: Duration,
    now: Duration,
) {
    let correlation_id = envelope.and_then(|envelope| envelope.context.correlation.as_deref());
    let id = report.map(|report| tracing::field::display(report.message_id));
    let command = ended.command;
    let duration_ms = took.as_secs_f64() * 1e3;

    match (ended.result, ended.fault) {
        (CommandResult::Rejected(code), _) => {
            tracing::debug!(command, id, correlation_id, duration_ms, code, "rejected");
        }
        (_, None) => {
            tracing::debug!(command, id, correlation_id, duration_ms, "done")
        }
        // The call has started a saga, which is still running.
        (CommandResult::Done, Some(_)) => {
            tracing::debug!(command, id, correlation_id, duration_ms, "running")
        }
        // The node has shed the command. A warning for each such command would add to the overload, and the overload
        // has a log line of its own.
        (_, Some(fault)) if is_overload_rejection(fault) => {
            tracing::debug!(command, id, correlation_id, duration_ms, %fault, "failed");
        }
        (_, Some(fault)) => {
            // Under overload or in an outage, each of thousands of commands fails with such a fault.
            let admitted =
                if fault.is_retryable() { metrics.retryable_warnings.admit(now) } else { Some(0) };
            let fault = metrics.texts.logged(fault);
            if let Some(count) = admitted {
                let skipped = (count > 0).then_some(count);
                tracing::warn!(command, id, correlation_id, duration_ms, skipped, %fault, "failed");
            } else {
                tracing::debug!(command, id, correlation_id, duration_ms, %fault, "failed");
            }
        }
    }
}
