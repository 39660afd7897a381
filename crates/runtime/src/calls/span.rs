//! The tracing spans at both ends of a call. A trace collector uses them to draw which applications call each other.

use std::time::Duration;

use catga_calls::{CallRequest, header};
use catga_telemetry::{NodeTracer, OpenSpan, SpanKind, Work};
use catga_vocabulary::{Context, Fault, FaultCode, TraceContext};

use crate::base::context::NodeContext;

/// An open span. It ends on drop, so even a cancelled call exports the span that its child spans name as their parent.
pub(crate) struct CallSpan<'a> {
    tracer: &'a NodeTracer,
    open: OpenSpan,
    name: String,
    kind: SpanKind,
    /// The application at the other end.
    peer: &'a str,
    started: Duration,
    /// The code of the error. The text of a fault is left out, since it may contain personal data.
    error: Option<&'static str>,
}

impl<'a> CallSpan<'a> {
    /// Opens the caller's span, and names it in `request` as the parent for all attempts. `None` if no traces are
    /// exported.
    pub(super) fn of_caller(
        node: &'a NodeContext,
        callee: &'a str,
        request: &mut CallRequest,
    ) -> Option<Self> {
        let tracer = node.tracer.as_deref()?;
        let parent = request.headers.get(header::TRACE).and_then(TraceContext::parse);
        let span = Self::open(tracer, parent, SpanKind::Client, &request.name, callee)?;
        request.headers.set(header::TRACE, span.open.trace().to_traceparent());
        Some(span)
    }

    /// Opens the callee's span, and makes it the parent in `context`. `None` if no traces are exported.
    pub(crate) fn of_callee(
        node: &'a NodeContext,
        caller: &'a str,
        message: &str,
        context: &mut Context,
    ) -> Option<Self> {
        let tracer = node.tracer.as_deref()?;
        let span = Self::open(tracer, context.trace, SpanKind::Server, message, caller)?;
        context.trace = Some(span.open.trace());
        tracer.carry_state(context);
        Some(span)
    }

    /// Ends the span of a call that has an answer.
    pub(crate) fn end(mut self, fault: Option<&Fault>) {
        let code = fault.map(Fault::code).filter(|code| *code != FaultCode::SagaRunning);
        self.error = code.map(|code| code.as_str());
    }

    fn open(
        tracer: &'a NodeTracer,
        parent: Option<TraceContext>,
        kind: SpanKind,
        message: &str,
        peer: &'a str,
    ) -> Option<Self> {
        let started = tracer.host().now();
        let open = match parent {
            Some(_) => tracer.open_child(parent)?,
            None => tracer.open_entry(None, started)?,
        };
        let verb = if kind == SpanKind::Client { "call" } else { "serve" };
        let name = [verb, message].join(" ");
        Some(Self { tracer, open, name, kind, peer, started, error: Some("unanswered") })
    }
}

impl Drop for CallSpan<'_> {
    fn drop(&mut self) {
        let took = self.tracer.host().now().saturating_sub(self.started);
        let is_slow = self.tracer.keeps_slow(Work::Job, took);
        if self.tracer.keeps(Work::Job, self.open, is_slow, self.error.is_some()) {
            let mut span = self.open.end(std::mem::take(&mut self.name), self.started, took);
            span.kind = self.kind;
            span.set_text("peer.service", self.peer);
            if let Some(code) = self.error {
                span.set_error(code);
            }
            self.tracer.export(vec![span]);
        }
    }
}
