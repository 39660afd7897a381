//! One running attempt at a call, or at a command without a `Tx`.

use std::task::{Context, Poll};
use std::time::Duration;

use catga_core::saga::StepResult;
use catga_core::{Fault, FaultCode};
use catga_host::BoxFuture;
use tracing::Span;

use crate::base::job_error::JobError;
use crate::base::supervisor::{self, Interrupted};
use crate::base::telemetry::job_span;
use crate::command::catalog::{AttemptResult, Handler};
use crate::sagas::records::instance::Instance;
use crate::scheduler::Scheduler;
use crate::scheduler::time::Time;

pub(super) struct Attempt {
    /// None if the step has a `within` limit.
    pub(super) timeout: Option<Time>,
    /// None for a call, which runs within the function.
    pub(super) handler: Option<BoxFuture<'static, AttemptResult>>,
    /// What a call waits for before it starts; see [`lagging_views`].
    pub(super) views: Option<BoxFuture<'static, ()>>,
    pub(super) span: Span,
    /// The start time on the host's clock; none without telemetry.
    pub(super) started: Option<Duration>,
    /// None unless the saga waits for it.
    pub(super) watched: Option<supervisor::Attempt>,
}

impl Attempt {
    /// Ready once, when a call that has waited for its views may start. Its time limit begins then.
    #[inline]
    pub(super) fn poll_views(&mut self, scheduler: &Scheduler, cx: &mut Context<'_>) -> Poll<()> {
        if self.views.take_if(|views| views.as_mut().poll(cx).is_ready()).is_none() {
            return Poll::Pending;
        }
        let limit = scheduler.node.limits.attempt_timeout;
        self.timeout = self.timeout.map(|_| scheduler.now().after(limit));
        Poll::Ready(())
    }

    /// The error at its time limit. Lagging views are an outage, for which no step is given up.
    pub(super) fn why_late(&self, scheduler: &Scheduler) -> JobError {
        match self.views {
            Some(_) => {
                let why =
                    "the step waits for a projection or a table of its service; see `/health`";
                JobError::transient(Fault::new(FaultCode::PositionNotReached, why))
            }
            None => Interrupted::TimedOut(scheduler.node.limits.attempt_timeout).into(),
        }
    }

    /// Exports the span of the finished attempt at `step`, if sampled. A command with a `Tx` has its own spans.
    pub(super) fn export(
        &self,
        scheduler: &Scheduler,
        (saga, step): (&Instance, u32),
        attempted: &Result<StepResult, JobError>,
    ) {
        let (Some(tracer), Some(started)) = (&scheduler.node.tracer, self.started) else {
            return;
        };
        let error = match attempted {
            Ok(StepResult::Fault(fault)) => Some(fault.message().to_owned()),
            Ok(_) => None,
            Err(error) => Some(error.to_string()),
        };
        let history = &saga.history;
        let failures = saga.failures.get(step);
        let label = history.step(step).plan.label();
        let trace = history.began.context.to_context().trace;
        if let Some(mut span) = job_span(tracer, label, (trace, started), error.as_deref()) {
            if history.outcome.is_some() {
                span.name = format!("compensate {label}").into();
            }
            span.set_number("catga.step", step);
            span.set_number("catga.attempt", failures.map_or(0, |it| it.attempts) + 1);
            tracer.export(vec![span]);
        }
    }
}

/// Waits until the views of the saga's service have all that the node has applied, and so the earlier steps of `saga`.
/// None if they have it already.
pub(super) fn lagging_views(
    scheduler: &Scheduler,
    saga: &Instance,
) -> Option<BoxFuture<'static, ()>> {
    let applied = scheduler.node.journal.applied().get();
    match &scheduler.catalog.get(&saga.history.began.input.name).ok()?.handler {
        Handler::Saga(handler) if !handler.views.are_at(applied) => {
            let views = handler.views.clone();
            Some(Box::pin(async move { views.reach(applied).await }))
        }
        _ => None,
    }
}
