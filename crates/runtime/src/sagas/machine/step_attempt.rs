//! One running attempt at a `saga.run` call or at a command without a `Tx`, with its time limit and its telemetry.
//!
//! A call may read the views of its service, and must then see what the saga's earlier steps have written. So the
//! attempt at a call first waits until those views have caught up.

use std::task::{Context, Poll};
use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Fault, FaultCode};
use tracing::Span;

use crate::base::attempt_failure::AttemptFailure;
use crate::base::supervisor::{self, Interrupted};
use crate::base::telemetry::work_span;
use crate::command::catalog::{AttemptResult, Handler};
use crate::sagas::records::instance::Instance;
use crate::scheduler::Scheduler;
use crate::scheduler::time::Time;

/// The pause before a node without a quorum asks for a leader again.
const LEADER_WAIT: Duration = Duration::from_millis(100);

/// A running attempt at a step or at its compensation.
pub(super) struct StepAttempt {
    /// When the attempt times out. `None` if the step has its own time limit (`.within(…)`), which applies instead.
    pub(super) timeout: Option<Time>,
    /// The running handler. `None` once it has returned, and for a call, which runs within the saga's function.
    pub(super) handler: Option<BoxFuture<'static, AttemptResult>>,
    /// Set while a call has not started because it waits for its [lagging views](lagging_views).
    pub(super) views: Option<BoxFuture<'static, ()>>,
    /// The span for the log lines of the handler.
    pub(super) span: Span,
    /// The start time on the host's clock. `None` without telemetry.
    pub(super) started: Option<Duration>,
    /// Lets the supervisor report this attempt as stalled. Set only while the saga waits for the attempt's result.
    pub(super) watched: Option<supervisor::Attempt>,
}

impl StepAttempt {
    /// Polls the wait for lagging views. Ready exactly once, when the views have caught up and the call may start.
    #[inline]
    pub(super) fn poll_views(&mut self, scheduler: &Scheduler, cx: &mut Context<'_>) -> Poll<()> {
        if self.views.take_if(|views| views.as_mut().poll(cx).is_ready()).is_none() {
            return Poll::Pending;
        }

        // The call gets its full time, however long it has waited.
        if let Some(timeout) = &mut self.timeout {
            *timeout = scheduler.now().after(scheduler.node.limits.attempt_timeout);
        }
        Poll::Ready(())
    }

    /// The error with which this attempt fails when it times out.
    pub(super) fn timeout_error(&self, scheduler: &Scheduler) -> AttemptFailure {
        if self.views.is_some() {
            // Use a fault code that means "the node is unavailable", so that a retry policy does not count this
            // attempt.
            let why = "the step waits for a projection or a table of its service; see `/health`";
            AttemptFailure::transient(Fault::new(FaultCode::PositionNotReached, why))
        } else {
            Interrupted::TimedOut(scheduler.node.limits.attempt_timeout).into()
        }
    }

    /// Exports a trace span for this attempt, which has ended with `result`, if the saga's trace is sampled.
    ///
    /// A command with a `Tx` does not come here, since the command path exports its spans.
    pub(super) fn export_span(
        &self,
        scheduler: &Scheduler,
        saga: &Instance,
        step: u32,
        result: &AttemptResult,
    ) {
        let Some(tracer) = &scheduler.node.tracer else { return };
        let Some(started) = self.started else { return };

        let error = match result {
            Ok(StepResult::Fault(fault)) => Some(fault.message().to_owned()),
            Ok(_) => None,
            Err(error) => Some(error.to_string()),
        };
        let history = &saga.history;
        let label = history.step(step).plan.label();
        let trace = history.began.context.to_context().trace;

        if let Some(mut span) = work_span(tracer, label, trace, started, error.as_deref()) {
            if history.outcome.is_some() {
                span.name = format!("compensate {label}").into();
            }
            span.set_number("catga.step", step);
            span.set_number("catga.attempt", saga.failures.attempts(step) + 1);
            tracer.export(vec![span]);
        }
    }
}

/// Returns a future that waits until the views of the saga's service have reached the offset that the node has applied.
/// They then include the earlier steps of `saga`. `None` if the views are there already.
pub(super) fn lagging_views(
    scheduler: &Scheduler,
    saga: &Instance,
    step: u32,
) -> Option<BoxFuture<'static, ()>> {
    let applied = scheduler.node.journal.applied().get();
    let entry = scheduler.catalog.get(&saga.history.began.input.name).ok()?;
    match &entry.handler {
        // The first attempt follows the commit of its plan, and so each earlier write. A retry must ask the leader.
        Handler::Saga(handler)
            if handler.views.has_projection
                && scheduler.node.peers.is_some()
                && saga.failures.attempts(step) > 0 =>
        {
            let views = handler.views.clone();
            let node = scheduler.node.clone();
            Some(Box::pin(async move {
                while node.linearizable_head().await.is_err() {
                    node.host.sleep(LEADER_WAIT).await;
                }
                views.reach(node.journal.applied().get()).await;
            }))
        }
        Handler::Saga(handler) if !handler.views.are_at(applied) => {
            let views = handler.views.clone();
            Some(Box::pin(async move { views.reach(applied).await }))
        }
        _ => None,
    }
}
